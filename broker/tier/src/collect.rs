//! Garbage collection, which also finds the objects that have disappeared.
//!
//! It needs no clock. A later manifest can name only objects of the writer's manifest, and those of later authors.
//! Every other object is garbage for good, provided that the writer has no upload in progress.

use crate::manifest::{Author, Entry, Manifest, Pages};
use crate::writer::Writer;
use crate::{Bucket, TierError, names};
use futures::{StreamExt, TryStreamExt};
use ottla_types::{Offset, fail_point};

/// The most names that one pass returns, and that S3 deletes in one request.
pub const MAX_NAMES: usize = 1_000;
pub const MAX_REPAIRS: usize = 64;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// At most [`MAX_NAMES`] objects and manifests that may be deleted.
    pub garbage: Vec<String>,
    /// Describes the first object that the manifest names and the bucket lacks.
    pub damage: Option<TierError>,
    /// The first missing objects whose records the leader still has, in order. There are at most [`MAX_REPAIRS`].
    pub repairable: Vec<Entry>,
}

/// Which objects of a manifest the bucket has. This takes nine bytes of memory for each object.
struct Census {
    /// In ascending order.
    ids: Vec<u64>,
    is_present: Vec<bool>,
}

impl Census {
    /// Passes the other objects of the folder to `note_unlisted`.
    async fn take(
        manifest: &Manifest,
        pages: Pages<'_>,
        mut note_unlisted: impl FnMut(Author, String),
    ) -> Result<Self, TierError> {
        let mut ids = Vec::new();
        let note = |entry: &Entry| {
            ids.push(entry.id);
            entry.level > 0
        };
        pages.find(manifest, note).await?;
        ids.sort_unstable();

        let mut is_present = vec![false; ids.len()];
        let mut listed = pages.folder.bucket.list(&pages.folder.objects());
        while let Some(name) = listed.try_next().await? {
            let Some((author, id)) = names::parse_object(&name) else { continue };
            match ids.binary_search(&id) {
                Ok(index) => is_present[index] = true,
                Err(_) => note_unlisted(author, name),
            }
        }
        Ok(Self { ids, is_present })
    }

    fn lacks(&self, entry: &Entry) -> bool {
        self.ids.binary_search(&entry.id).is_ok_and(|index| !self.is_present[index])
    }

    /// The first missing objects with records that begin at or after `offset`.
    async fn missing_from(
        &self,
        offset: Offset,
        manifest: &Manifest,
        pages: Pages<'_>,
    ) -> Result<Vec<Entry>, TierError> {
        let mut missing = Vec::new();
        let note = |entry: &Entry| {
            let has_room = missing.len() < MAX_REPAIRS;
            if has_room && entry.level == 0 && entry.base_offset >= offset && self.lacks(entry) {
                missing.push(*entry);
            }
            has_room && entry.level > 0 && entry.end_offset > offset
        };
        pages.find(manifest, note).await?;
        Ok(missing)
    }

    /// Describes the first missing object.
    async fn damage(&self, manifest: &Manifest, pages: Pages<'_>) -> Result<Option<TierError>, TierError> {
        let missing_count = self.is_present.iter().filter(|is_present| !**is_present).count();
        let mut first_missing = None;
        if missing_count > 0 {
            let note = |entry: &Entry| {
                if self.lacks(entry) {
                    first_missing.get_or_insert(*entry);
                }
                entry.level > 0 && first_missing.is_none()
            };
            pages.find(manifest, note).await?;
        }
        let defect = format!("is missing (missing objects: {missing_count})");
        Ok(first_missing
            .map(|entry| entry.explain(TierError::damaged(&pages.folder.object(&entry), &defect))))
    }
}

/// Compares the bucket with the writer's manifest. The leader has the records from `local_offset` on.
pub async fn inventory(
    writer: &Writer,
    local_offset: Offset,
    pages: Pages<'_>,
) -> Result<Inventory, TierError> {
    let folder = pages.folder;
    let manifest = writer.manifest();
    let mut garbage = Vec::new();
    let note_garbage = |author: Author, name: String| {
        let is_fenced = author <= manifest.author;
        fail_point!("tier-collects-own-objects-only", let is_fenced = author == manifest.author);
        if is_fenced && garbage.len() < MAX_NAMES {
            garbage.push(name);
        }
    };
    let census = Census::take(manifest, pages, note_garbage).await?;
    let mut listed = folder.bucket.list(&folder.manifests());
    while garbage.len() < MAX_NAMES
        && let Some(name) = listed.try_next().await?
    {
        if names::parse_number(&name).is_some_and(|number| writer.is_obsolete(number)) {
            garbage.push(name);
        }
    }
    // A later leader may have deleted what seems to be missing.
    writer.confirm().await?;
    let damage = census.damage(manifest, pages).await?;
    let repairable =
        if damage.is_some() { census.missing_from(local_offset, manifest, pages).await? } else { Vec::new() };
    Ok(Inventory { garbage, damage, repairable })
}

/// Fails with [`TierError::Damaged`] if the bucket lacks an object of `manifest`.
pub async fn check_presence(manifest: &Manifest, pages: Pages<'_>) -> Result<(), TierError> {
    if manifest.entries.is_empty() {
        return Ok(());
    }
    let census = Census::take(manifest, pages, |_, _| {}).await?;
    census.damage(manifest, pages).await?.map_or(Ok(()), Err)
}

/// The next names to delete from a folder that is to become empty.
pub async fn some_names(bucket: &dyn Bucket, folder: &str) -> Result<Vec<String>, TierError> {
    Ok(bucket.list(folder).take(MAX_NAMES).try_collect().await?)
}
