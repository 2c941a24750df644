//! The one rule by which a replica gives up uploaded records: the bucket has just returned them intact.
//!
//! An upload may be hours old. Since then, the store may have been restored from an older copy, and objects may have been
//! deleted or changed. Each replica therefore asks for itself, and relies on nothing that it has seen or heard before.

use crate::TierError;
use crate::history::History;
use crate::manifest::{Entry, Manifest, PageCache, Pages};
use crate::names::Folder;
use futures::future;
use ottla_types::{Offset, fail_point};
use std::ops::Range;

const CONCURRENT_DOWNLOADS: usize = 4;
/// One failed request would otherwise make a long confirmation begin again.
const DOWNLOAD_ATTEMPTS: usize = 3;

/// What becomes of the records in question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    Delete,
    /// The bucket lacks some of them, so these may be the last copies.
    Keep(Missing),
    /// The bucket has not shown whether it has them.
    Wait(TierError),
}

/// The newest of the records that the bucket lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    pub last_offset: Offset,
    pub damage: TierError,
}

impl Fate {
    /// The fate that follows from a failed read of what the bucket has before `end_offset`.
    fn after(error: TierError, end_offset: Offset) -> Self {
        match error {
            damage @ TierError::Damaged(_) => Self::Keep(Missing { last_offset: end_offset - 1, damage }),
            other => Self::Wait(other),
        }
    }
}

/// Decides about the `offsets` of a log with the given `history`. The caller has just tried to read the `latest`
/// manifest of `folder`.
pub async fn fate(
    folder: &Folder,
    latest: Result<Manifest, TierError>,
    history: &History,
    offsets: Range<Offset>,
) -> Fate {
    if offsets.is_empty() {
        return Fate::Delete;
    }
    let manifest = match latest {
        Ok(manifest) => manifest,
        Err(error) => return Fate::after(error, offsets.end),
    };
    // The earlier records have been deleted from both tiers.
    let retained = offsets.start.max(manifest.start_offset)..offsets.end;
    if !retained.is_empty() && manifest.history().common_end(history) < retained.end {
        return Fate::after(unlisted(retained.end - 1), retained.end);
    }
    fail_point!("tier-trusts-the-manifest", return Fate::Delete);
    // A cached page would not show that the bucket still has it.
    let pages = Pages { folder, cache: &PageCache::default() };
    match download_all(pages, &manifest, retained).await {
        Fate::Keep(missing) => unless_removed(folder, &manifest, missing).await,
        other => other,
    }
}

fn unlisted(offset: Offset) -> TierError {
    TierError::Damaged(format!("no manifest in the bucket lists the record at offset {offset}"))
}

/// Begins with the newest object, which the leader is the most likely to be able to repair.
async fn download_all(pages: Pages<'_>, manifest: &Manifest, mut offsets: Range<Offset>) -> Fate {
    while !offsets.is_empty() {
        let mut objects = Vec::new();
        while !offsets.is_empty() && objects.len() < CONCURRENT_DOWNLOADS {
            let offset = offsets.end - 1;
            let found = pages.object_at(manifest, offset).await;
            match found.and_then(|object| object.ok_or_else(|| unlisted(offset))) {
                Ok(object) => offsets.end = objects.push_mut(object).base_offset,
                Err(error) => return Fate::after(error, offsets.end),
            }
        }
        let results = future::join_all(objects.iter().map(|object| download(pages.folder, object))).await;
        for (object, result) in objects.iter().zip(results) {
            if let Err(error) = result {
                return Fate::after(error, object.end_offset);
            }
        }
    }
    Fate::Delete
}

async fn download(folder: &Folder, object: &Entry) -> Result<(), TierError> {
    fail_point!("tier-confirms-without-checksum", return folder.footer(object).await.map(drop));
    let mut attempts = 1;
    loop {
        match folder.download(object).finish().await {
            Err(TierError::Unavailable(_)) if attempts < DOWNLOAD_ATTEMPTS => attempts += 1,
            result => return result.map(drop),
        }
    }
}

/// A leader may have removed the object from the manifest, and then from the bucket, since `manifest` was read.
async fn unless_removed(folder: &Folder, manifest: &Manifest, missing: Missing) -> Fate {
    match Manifest::load(folder).await {
        Ok(latest) if latest.id_at(missing.last_offset) == manifest.id_at(missing.last_offset) => {
            Fate::Keep(missing)
        }
        Ok(_) => Fate::Wait(TierError::unavailable("the objects have changed during their check")),
        Err(error) => Fate::Wait(error),
    }
}
