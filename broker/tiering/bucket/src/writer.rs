//! The right to change a partition's manifest.
//!
//! Each change creates the manifest with the next number, which only one writer can do. A new leader first writes a
//! copy of the latest manifest under its own name: its *claim*. That takes the number which the previous leader would
//! write next, and so fences it.
//!
//! Old manifests are deleted, so a number can become free again. Three rules keep a writer from mistaking such a
//! number for the latest:
//! - Claims are not deleted until [`KEPT_CLAIMS`] later ones exist.
//! - A claim counts only if a listing afterwards shows that it is the latest manifest.
//! - So does a write that follows a long pause.

use crate::manifest::{Author, Manifest};
use crate::names::Folder;
use crate::{BucketError, TierError, frame};
use ottla_types::fail_point;
use std::sync::Arc;

const KEPT_CLAIMS: usize = 32;
/// Manifests are deleted in groups of this size, and as many of the latest are kept.
const PRUNED_TOGETHER: u64 = 32;
const LONG_PAUSE_MS: u64 = 600_000;
const WRITE_ATTEMPTS: usize = 3;

/// A leader whose manifest was the latest when it last wrote. A failed write consumes it, because the outcome is
/// unknown. The next claim finds out, and also fences the failed request if that is still on its way.
#[derive(Debug)]
pub struct Writer {
    folder: Folder,
    manifest: Arc<Manifest>,
    /// A time before the last write began.
    wrote_ms: u64,
}

impl Writer {
    /// Takes over from the author of `latest`. `clock_ms` must be monotonic.
    pub async fn claim(
        folder: &Folder,
        latest: &Manifest,
        author: Author,
        clock_ms: impl Fn() -> u64,
    ) -> Result<Self, TierError> {
        let is_deposed = latest.author > author;
        fail_point!("tier-ignores-fencing", let is_deposed = false);
        if is_deposed {
            return Err(TierError::Fenced);
        }
        // The garbage collection would take the objects of lost manifests for leftovers.
        latest.check_none_lost(folder).await?;
        let mut manifest = latest.clone();
        manifest.number += 1;
        manifest.author = author;
        if latest.author != author {
            manifest.claims.push(manifest.number);
            manifest.claims.drain(..manifest.claims.len().saturating_sub(KEPT_CLAIMS));
        }
        let writer = Self::write(folder.clone(), manifest, clock_ms()).await?;
        writer.confirm().await?;
        Ok(writer)
    }

    #[must_use]
    pub const fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// Stores a changed copy of [`Self::manifest`].
    pub async fn commit(self, mut changed: Manifest, clock_ms: impl Fn() -> u64) -> Result<Self, TierError> {
        assert_eq!(changed.number, self.manifest.number, "a change must be based on the writer's manifest");
        changed.number += 1;
        let writer = Self::write(self.folder, changed, clock_ms()).await?;
        if clock_ms() - self.wrote_ms > LONG_PAUSE_MS {
            writer.confirm().await?;
        }
        if writer.manifest.number.is_multiple_of(PRUNED_TOGETHER) {
            let end = writer.manifest.number - PRUNED_TOGETHER;
            let numbers = (end.saturating_sub(PRUNED_TOGETHER).max(1)..end)
                .filter(|number| writer.is_obsolete(*number));
            let names: Vec<String> = numbers.map(|number| writer.folder.manifest(number)).collect();
            if !names.is_empty() {
                // The garbage collection removes what this leaves, and reports its own failure.
                let _ = writer.folder.bucket.delete(names).await;
            }
        }
        Ok(writer)
    }

    pub(crate) fn is_obsolete(&self, number: u64) -> bool {
        number < self.manifest.number.saturating_sub(PRUNED_TOGETHER)
            && !self.manifest.claims.contains(&number)
    }

    /// Replicas delete records on the word of a manifest, so it is read back. A damaged one is superseded.
    async fn write(folder: Folder, mut manifest: Manifest, now_ms: u64) -> Result<Self, TierError> {
        assert!(manifest.is_consistent(), "an inconsistent manifest: {manifest:?}");
        for _ in 0..WRITE_ATTEMPTS {
            let name = folder.manifest(manifest.number);
            let framed = frame::encode(&manifest);
            match folder.bucket.create(&name, vec![framed.clone()]).await {
                Err(BucketError::Exists) => return Err(TierError::Fenced),
                created => created?,
            }
            if folder.bucket.get(&name, None, 2 * framed.len()).await? == framed {
                folder.note_manifest(manifest.number);
                return Ok(Self { folder, manifest: Arc::new(manifest), wrote_ms: now_ms });
            }
            manifest.number += 1;
        }
        Err(TierError::unavailable("the bucket does not return the manifests that it was given"))
    }

    /// True if the bucket has neither the writer's manifest nor a later one. No leader deletes the latest manifest.
    pub async fn is_lost(&self) -> Result<bool, TierError> {
        let latest = self.folder.latest_number().await?;
        Ok(latest < self.manifest.number)
    }

    /// Fails unless the writer's manifest is still the latest.
    pub async fn confirm(&self) -> Result<(), TierError> {
        let latest = self.folder.latest_number().await?;
        if latest == self.manifest.number { Ok(()) } else { Err(TierError::Fenced) }
    }
}
