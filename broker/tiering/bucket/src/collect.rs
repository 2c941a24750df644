//! Garbage collection, which also finds the objects that have disappeared.
//!
//! It needs no clock. A later manifest can name only objects of the writer's manifest, and those of later authors.
//! Every other object is garbage for good, provided that the writer has no upload in progress.

use crate::manifest::{Author, Entry, Manifest, Pages};
use crate::writer::Writer;
use crate::{Bucket, TierError, names};
use futures::{StreamExt, TryStreamExt};
use ottla_types::{Offset, fail_point};
use std::collections::BTreeMap;

/// The most names that one pass returns, and that S3 deletes in one request.
pub const MAX_NAMES: usize = 1_000;
pub const MAX_REPAIRS: usize = 64;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// At most [`MAX_NAMES`] objects and manifests that may be deleted. There are none after a loss.
    pub garbage: Vec<String>,
    pub loss: Loss,
}

/// The objects and pages of a manifest that the bucket lacks, and the pages that cannot be read.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Describes the first of them.
    pub damage: Option<TierError>,
    /// The end of the last of them, or 0.
    pub end_offset: Offset,
    /// The first of them of which the leader still has records, in order. There are at most [`MAX_REPAIRS`].
    pub repairable: Vec<Entry>,
}

/// Which objects of a manifest the bucket has. This takes nine bytes of memory for each object.
struct Census {
    /// In ascending order.
    ids: Vec<u64>,
    is_present: Vec<bool>,
    /// By their ids. The objects of these pages are unknown.
    unreadable_pages: BTreeMap<u64, TierError>,
}

impl Census {
    /// Passes the other objects of the folder to `note_unlisted`.
    async fn take(
        manifest: &Manifest,
        pages: Pages<'_>,
        mut note_unlisted: impl FnMut(Author, String),
    ) -> Result<Self, TierError> {
        let mut ids = Vec::new();
        let mut unreadable_pages = BTreeMap::new();
        let mut remaining = manifest.entries.clone();
        while let Some(entry) = remaining.pop() {
            ids.push(entry.id);
            if entry.level > 0 {
                match pages.children(&entry).await {
                    Err(damage @ TierError::Damaged(_)) => _ = unreadable_pages.insert(entry.id, damage),
                    children => remaining.extend_from_slice(&children?),
                }
            }
        }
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
        Ok(Self { ids, is_present, unreadable_pages })
    }

    fn lacks(&self, entry: &Entry) -> bool {
        self.ids.binary_search(&entry.id).is_ok_and(|index| !self.is_present[index])
    }

    /// The leader has the records from `local_offset` on.
    async fn loss(
        &self,
        local_offset: Offset,
        manifest: &Manifest,
        pages: Pages<'_>,
    ) -> Result<Loss, TierError> {
        let missing_count = self.is_present.iter().filter(|is_present| !**is_present).count();
        let mut loss = Loss::default();
        if missing_count == 0 && self.unreadable_pages.is_empty() {
            return Ok(loss);
        }
        let defect = format!("is missing (missing objects: {missing_count})");
        let missing = |entry: &Entry| entry.explain(TierError::damaged(&pages.folder.object(entry), &defect));
        let note = |entry: &Entry| {
            let unreadable = self.unreadable_pages.get(&entry.id);
            if unreadable.is_none() && !self.lacks(entry) {
                return entry.level > 0;
            }
            loss.damage.get_or_insert_with(|| unreadable.cloned().unwrap_or_else(|| missing(entry)));
            loss.end_offset = entry.end_offset;
            if entry.end_offset > local_offset && loss.repairable.len() < MAX_REPAIRS {
                loss.repairable.push(*entry);
            }
            false
        };
        pages.find(manifest, note).await?;
        Ok(loss)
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
    let loss = census.loss(local_offset, manifest, pages).await?;
    // The objects of a lost page would pass for garbage.
    if loss.damage.is_some() {
        garbage.clear();
    }
    Ok(Inventory { garbage, loss })
}

/// Fails with [`TierError::Damaged`] if the bucket lacks an object of `manifest`.
pub async fn check_presence(manifest: &Manifest, pages: Pages<'_>) -> Result<(), TierError> {
    if manifest.entries.is_empty() {
        return Ok(());
    }
    let census = Census::take(manifest, pages, |_, _| {}).await?;
    census.loss(Offset::MAX, manifest, pages).await?.damage.map_or(Ok(()), Err)
}

/// The next names to delete from a folder that is to become empty.
pub async fn some_names(bucket: &dyn Bucket, folder: &str) -> Result<Vec<String>, TierError> {
    Ok(bucket.list(folder).take(MAX_NAMES).try_collect().await?)
}
