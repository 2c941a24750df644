use super::*;
use crate::confirmation::{Fate, fate};
use crate::manifest::PAGE_ENTRIES;
use crate::object::Builder;
use crate::writer::Writer;
use crate::{Bucket, BucketError, Pieces};
use bytes::Bytes;
use futures::{StreamExt, stream};
use ottla_records::{BatchHeader, BuilderOptions, RecordBatchBuilder};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const AUTHOR: Author = Author { owner: 1, leader_epoch: 0 };

/// Stores an object with ten offsets.
fn store(place: &Place, id: u64, base_offset: Offset) -> Entry {
    let mut batch = RecordBatchBuilder::new(BuilderOptions { base_offset, ..BuilderOptions::default() });
    batch.append(0, None, Some(b"value"), &[]).unwrap().cover_to(base_offset + 9);
    let batch = batch.build();
    let mut object = Builder::new(base_offset);
    object.add_header(&BatchHeader::parse(&batch).unwrap());
    object.add_bytes(batch);
    let object = object.finish(id, AUTHOR, Vec::new(), Vec::new(), 0);
    let entry = object.entry;
    run(place.folder.upload(object)).unwrap();
    entry
}

/// Writes one manifest for each of `count` objects, and returns the names of the objects.
fn upload(place: &Place, count: u64) -> (Writer, Vec<String>) {
    let mut writer = run(Writer::claim(&place.folder, &place.latest(), AUTHOR, || 0)).unwrap();
    let mut names = Vec::new();
    for id in 0..count {
        let mut manifest = Manifest::clone(writer.manifest());
        let entry = store(place, id, manifest.end_offset);
        manifest.push(entry, &history(&[(0, 0)], entry.end_offset));
        run(place.pages().fold(&mut manifest, || count + id)).unwrap();
        writer = run(writer.commit(manifest, || 0)).unwrap();
        names.push(place.folder.object(&entry));
    }
    (writer, names)
}

fn fate_in(folder: &Folder, offsets: Range<Offset>) -> Fate {
    run(fate(folder, run(Manifest::load(folder)), &history(&[(0, 0)], Offset::MAX), offsets))
}

fn last_missing_of(fate: Fate) -> Option<Offset> {
    match fate {
        Fate::Delete => None,
        Fate::Keep(missing) => Some(missing.last_offset),
        Fate::Wait(error) => panic!("the bucket has answered, but {error}"),
    }
}

fn last_missing(place: &Place, offsets: Range<Offset>) -> Option<Offset> {
    last_missing_of(fate_in(&place.folder, offsets))
}

#[derive(Debug, Clone, Copy)]
enum Harm {
    Remove,
    Shorten(prop::sample::Index),
    Lengthen,
    FlipBit(prop::sample::Index),
    /// An intact object with other records takes its place.
    Swap,
}

impl Harm {
    fn any() -> impl Strategy<Value = Self> {
        let position = any::<prop::sample::Index>;
        prop_oneof![
            Just(Self::Remove),
            position().prop_map(Self::Shorten),
            Just(Self::Lengthen),
            position().prop_map(Self::FlipBit),
            Just(Self::Swap),
        ]
    }

    fn strike(self, place: &Place, name: &str) {
        let elsewhere = Place::new();
        let mut objects = place.bucket.objects.lock();
        let mut bytes = objects.remove(name).unwrap().to_vec();
        let size = bytes.len();
        match self {
            Self::Remove => return,
            Self::Shorten(position) => bytes.truncate(position.index(size)),
            Self::Lengthen => bytes.push(0),
            Self::FlipBit(position) => bytes[position.index(size)] ^= 1,
            Self::Swap => {
                let other = elsewhere.folder.object(&store(&elsewhere, 0, 1_000));
                bytes = elsewhere.bucket.objects.lock()[&other].to_vec();
            }
        }
        objects.insert(name.to_owned(), bytes.into());
    }
}

proptest! {
    #[test]
    fn records_are_kept_exactly_if_one_of_their_objects_is_harmed(
        harms in prop::collection::btree_map(0..12_i64, Harm::any(), 0..4),
        start in 0..120_i64,
        end in 0..=120_i64,
    ) {
        let place = Place::new();
        let (_, names) = upload(&place, 12);
        harms.iter().for_each(|(index, harm)| harm.strike(&place, &names[*index as usize]));
        let needed: BTreeSet<i64> = (start..end).map(|offset| offset / 10).collect();
        let newest_harmed = harms.keys().rfind(|index| needed.contains(index));
        prop_assert_eq!(last_missing(&place, start..end), newest_harmed.map(|index| 10 * index + 9));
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
    assert_eq!(last_missing(&place, 10..10), None);
    run(place.bucket.delete(vec![latest])).unwrap();
    assert_eq!(last_missing(&place, 0..20), None);
    assert_eq!(last_missing(&place, 0..25), Some(24));
    place.bucket.objects.lock().retain(|name, _| !name.contains("/manifests/"));
    assert_eq!(last_missing(&place, 0..20), Some(19));
}

#[test]
fn the_objects_of_a_lost_page_do_not_count() {
    let place = Place::new();
    let (writer, _) = upload(&place, 2 * PAGE_ENTRIES as u64);
    let page = *writer.manifest().entries.iter().find(|entry| entry.level > 0).unwrap();
    assert_eq!(last_missing(&place, 0..page.end_offset), None);
    run(place.bucket.delete(vec![place.folder.object(&page)])).unwrap();
    assert_eq!(last_missing(&place, 0..page.base_offset + 1), Some(page.base_offset));
    assert_eq!(last_missing(&place, 0..page.base_offset), None);
}

#[test]
fn other_records_at_the_same_offsets_do_not_count() {
    let place = Place::new();
    upload(&place, 3);
    let diverged = history(&[(0, 0), (1, 20)], 30);
    let ask = |offsets| last_missing_of(run(fate(&place.folder, Ok(place.latest()), &diverged, offsets)));
    assert_eq!([ask(0..20), ask(0..21)], [None, Some(20)]);
}

#[test]
fn deleted_records_are_not_missing_even_for_a_reader_of_the_earlier_manifest() {
    let place = Place::new();
    let (writer, names) = upload(&place, 3);
    let earlier = place.latest();
    let mut manifest = earlier.clone();
    run(manifest.trim_to(20, place.pages())).unwrap();
    run(writer.commit(manifest, || 0)).unwrap();
    run(place.bucket.delete(names[..2].to_vec())).unwrap();
    let outdated = run(fate(&place.folder, Ok(earlier), &history(&[], 30), 0..30));
    assert!(matches!(outdated, Fate::Wait(_)), "{outdated:?}");
    assert_eq!([last_missing(&place, 0..30), last_missing(&place, 0..10)], [None, None]);
}

#[test]
fn a_repaired_object_counts_although_the_manifest_remembers_its_damage() {
    let place = Place::new();
    let (writer, names) = upload(&place, 3);
    let mut manifest = place.latest();
    let lost = manifest.entries[1];
    Harm::Remove.strike(&place, &names[1]);
    manifest.note_damaged(lost.base_offset);
    run(manifest.replace(&lost, vec![store(&place, 7, 10)], place.pages())).unwrap();
    assert_eq!(last_missing(&place, 0..30), Some(19));
    run(writer.commit(manifest, || 0)).unwrap();
    assert_eq!(last_missing(&place, 0..30), None);
}

/// Fails the first reads whose name contains `part`.
#[derive(Debug)]
struct Failing {
    content: Arc<MemoryBucket>,
    part: &'static str,
    error: BucketError,
    failures: AtomicUsize,
}

#[async_trait::async_trait]
impl Bucket for Failing {
    async fn create(&self, _: &str, _: Vec<Bytes>) -> Result<(), BucketError> {
        unreachable!()
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pieces<Bytes> {
        if name.contains(self.part)
            && self.failures.try_update(Relaxed, Relaxed, |it| it.checked_sub(1)).is_ok()
        {
            stream::iter([Err(self.error.clone())]).boxed()
        } else {
            self.content.read(name, range)
        }
    }

    fn list(&self, folder: &str) -> Pieces<String> {
        self.content.list(folder)
    }

    async fn folders(&self, _: &str) -> Result<Vec<String>, BucketError> {
        unreachable!()
    }

    async fn delete(&self, _: Vec<String>) -> Result<(), BucketError> {
        unreachable!()
    }
}

fn fate_after_failures(part: &'static str, error: BucketError, failures: usize) -> Fate {
    let place = Place::new();
    upload(&place, 1);
    let mut folder = place.folder;
    folder.bucket = Arc::new(Failing { content: place.bucket, part, error, failures: failures.into() });
    fate_in(&folder, 0..10)
}

#[test]
fn a_failed_read_shows_neither_presence_nor_loss() {
    for part in ["/objects/", "/manifests/"] {
        for error in [BucketError::Failed("slow down".to_owned()), BucketError::NoBucket] {
            assert_eq!(fate_after_failures(part, error.clone(), usize::MAX), Fate::Wait(error.into()));
        }
    }
}

#[test]
fn a_download_that_fails_once_is_repeated() {
    assert_eq!(fate_after_failures("/objects/", BucketError::Failed("reset".to_owned()), 1), Fate::Delete);
}
