use super::*;
use crate::presence::find_missing;
use crate::writer::Writer;
use crate::{Bucket, BucketError, Pieces};
use bytes::Bytes;
use futures::{StreamExt, stream};
use std::ops::Range;

/// Writes one manifest for each of `count` objects with ten offsets, and returns the names of the objects.
fn upload(place: &Place, count: u64) -> (Writer, Vec<String>) {
    let author = Author { owner: 1, leader_epoch: 0 };
    let mut writer = run(Writer::claim(&place.folder, &place.latest(), author, || 0)).unwrap();
    let mut names = Vec::new();
    for id in 0..count {
        let mut manifest = Manifest::clone(writer.manifest());
        let entry = extend(&mut manifest, id);
        run(place.folder.create_object(&entry, vec![Bytes::from_static(&[0; 100])])).unwrap();
        writer = run(writer.commit(manifest, || 0)).unwrap();
        names.push(place.folder.object(&entry));
    }
    (writer, names)
}

fn last_missing(place: &Place, offsets: Range<Offset>) -> Option<Offset> {
    run(find_missing(place.pages(), offsets)).unwrap().map(|missing| missing.last_offset)
}

#[test]
fn only_the_newest_missing_object_within_the_offsets_is_reported() {
    let place = Place::new();
    let (_, names) = upload(&place, 20);
    assert_eq!(last_missing(&place, 0..200), None);
    run(place.bucket.delete(vec![names[1].clone(), names[7].clone()])).unwrap();
    assert_eq!(last_missing(&place, 0..200), Some(79));
    assert_eq!(last_missing(&place, 0..71), Some(79));
    assert_eq!(last_missing(&place, 19..70), Some(19));
    assert_eq!(last_missing(&place, 20..70), None);
    assert_eq!(last_missing(&place, 80..200), None);
    assert_eq!(last_missing(&place, 75..75), None);
}

#[test]
fn an_object_that_was_cut_short_is_missing() {
    let place = Place::new();
    let (_, names) = upload(&place, 3);
    for kept_bytes in [99, 1, 0] {
        place.bucket.objects.lock().get_mut(&names[1]).unwrap().truncate(kept_bytes);
        assert_eq!(last_missing(&place, 0..30), Some(19));
    }
}

#[test]
fn an_object_counts_only_if_the_latest_manifest_lists_it() {
    let place = Place::new();
    assert_eq!(last_missing(&place, 0..10), Some(9));
    let (writer, _) = upload(&place, 3);
    let latest = place.folder.manifest(writer.manifest().number);
    place.bucket.objects.lock().insert(latest.clone(), Bytes::from_static(b"damaged"));
    assert_eq!(last_missing(&place, 0..10), Some(9));
    run(place.bucket.delete(vec![latest])).unwrap();
    assert_eq!(last_missing(&place, 0..20), None);
    assert_eq!(last_missing(&place, 0..25), Some(24));
}

#[test]
fn deleted_records_are_not_missing() {
    let place = Place::new();
    let (writer, names) = upload(&place, 3);
    let mut manifest = Manifest::clone(writer.manifest());
    run(manifest.trim_to(20, place.pages())).unwrap();
    run(writer.commit(manifest, || 0)).unwrap();
    run(place.bucket.delete(names[..2].to_vec())).unwrap();
    assert_eq!(last_missing(&place, 0..30), None);
}

/// Serves only the manifests of another bucket.
#[derive(Debug)]
struct WithoutObjects(Arc<MemoryBucket>, BucketError);

#[async_trait::async_trait]
impl Bucket for WithoutObjects {
    async fn create(&self, _: &str, _: Vec<Bytes>) -> Result<(), BucketError> {
        unreachable!()
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pieces<Bytes> {
        if name.contains("/objects/") {
            stream::iter([Err(self.1.clone())]).boxed()
        } else {
            self.0.read(name, range)
        }
    }

    fn list(&self, folder: &str) -> Pieces<String> {
        self.0.list(folder)
    }

    async fn folders(&self, _: &str) -> Result<Vec<String>, BucketError> {
        unreachable!()
    }

    async fn delete(&self, _: Vec<String>) -> Result<(), BucketError> {
        unreachable!()
    }
}

#[test]
fn a_failed_read_shows_neither_presence_nor_loss() {
    let place = Place::new();
    upload(&place, 1);
    for error in [BucketError::Failed("slow down".to_owned()), BucketError::NoBucket] {
        let mut folder = place.folder.clone();
        folder.bucket = Arc::new(WithoutObjects(place.bucket.clone(), error.clone()));
        let pages = Pages { folder: &folder, cache: &place.cache };
        assert_eq!(run(find_missing(pages, 0..10)), Err(error.into()));
    }
}
