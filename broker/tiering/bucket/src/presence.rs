//! Asks the bucket whether it still has the records that a replica is about to delete.
//!
//! The replica would otherwise rely on an upload that may be hours old. Since then, the store may have been restored
//! from an older copy, or someone may have deleted objects. An object that is too short counts as missing, but the
//! content of the objects is not checked.

use crate::TierError;
use crate::manifest::{Entry, Manifest, Pages};
use futures::future;
use ottla_types::Offset;
use std::ops::Range;

/// The objects that are asked for at a time.
const CONCURRENT_READS: usize = 4;

/// The newest of the records that the bucket lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    pub last_offset: Offset,
    pub damage: TierError,
}

/// Returns `None` if the latest manifest lists existing objects for all `offsets` from its start on.
pub async fn find_missing(pages: Pages<'_>, offsets: Range<Offset>) -> Result<Option<Missing>, TierError> {
    let Some(first) = search(pages, offsets.clone()).await? else { return Ok(None) };
    // A leader may have removed the object from the manifest, and then from the bucket, in the meantime.
    match search(pages, offsets).await? {
        Some(second) if second.last_offset != first.last_offset => {
            Err(TierError::unavailable("the objects have changed during their check"))
        }
        second => Ok(second),
    }
}

/// Begins with the newest object, because the end of a loss decides which replicas keep their logs.
async fn search(pages: Pages<'_>, offsets: Range<Offset>) -> Result<Option<Missing>, TierError> {
    if offsets.is_empty() {
        return Ok(None);
    }
    let manifest = match Manifest::load(pages.folder).await {
        Err(error) => return missing_before(offsets.end, error),
        Ok(manifest) => manifest,
    };
    let start_offset = offsets.start.max(manifest.start_offset);
    let mut present_from = offsets.end;
    while start_offset < present_from {
        let objects = match last_objects(pages, &manifest, start_offset..present_from).await {
            Err(error) => return missing_before(present_from, error),
            Ok(objects) => objects,
        };
        let reads = future::join_all(objects.iter().map(|object| read_last_byte(pages, object))).await;
        for (object, read) in objects.iter().zip(reads) {
            if let Err(error) = read {
                return missing_before(object.end_offset, error);
            }
            present_from = object.base_offset;
        }
    }
    Ok(None)
}

/// The newest objects with `offsets`, the newest first.
async fn last_objects(
    pages: Pages<'_>,
    manifest: &Manifest,
    mut offsets: Range<Offset>,
) -> Result<Vec<Entry>, TierError> {
    let mut objects = Vec::new();
    while !offsets.is_empty() && objects.len() < CONCURRENT_READS {
        let offset = offsets.end - 1;
        let unlisted = || TierError::Damaged(format!("no manifest in the bucket lists offset {offset}"));
        let object = pages.object_at(manifest, offset).await?.ok_or_else(unlisted)?;
        offsets.end = object.base_offset;
        objects.push(object);
    }
    Ok(objects)
}

async fn read_last_byte(pages: Pages<'_>, object: &Entry) -> Result<(), TierError> {
    let size_bytes = object.data_bytes.saturating_add(object.footer_bytes.into());
    let last = size_bytes.saturating_sub(1)..size_bytes.max(1);
    match pages.folder.bucket.get(&pages.folder.object(object), Some(last), 1).await {
        Ok(byte) if !byte.is_empty() => Ok(()),
        // A range beyond the end fails like an outage. Only the whole object shows which it was.
        _ => pages.folder.download(object).finish().await.map(drop),
    }
}

/// Only damage shows that records are missing. Any other `error` leaves that unknown.
fn missing_before(end_offset: Offset, error: TierError) -> Result<Option<Missing>, TierError> {
    match error {
        damage @ TierError::Damaged(_) => Ok(Some(Missing { last_offset: end_offset - 1, damage })),
        other => Err(other),
    }
}
