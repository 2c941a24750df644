//! Decides how far a recorded loss may shrink.
//!
//! A listing shows no damaged object, and a reader stops at the first one. A bucket that has lost one object may thus
//! have lost others, whose last copies are on the disks. When it finds the first loss, and after each repair, the
//! leader therefore downloads the objects from the newest to the oldest, until no replica has older records. The end of
//! the loss follows this *audit* down, so a replica deletes again once the audit has passed the start of its log.

use crate::TierError;
use crate::manifest::{Entry, Manifest, Pages};
use ottla_types::Offset;

/// A manifest remembers this many damaged objects: the last one, which limits the audit, and the first ones.
pub const MAX_DAMAGED: usize = 64;

/// What limits an audit.
#[derive(Debug, Clone, Copy)]
pub struct Scope {
    /// No replica has a record below this offset on its disk.
    pub first_local_offset: Offset,
    /// The end of the objects and pages that are known to be lost, or 0. The loss cannot shrink beyond it.
    pub known_end_offset: Offset,
}

impl Manifest {
    /// Records that the object which ends at `end_offset` is lost.
    pub fn note_loss(&mut self, end_offset: Offset) {
        self.note_doubt(end_offset);
        // The bucket has changed behind the audit, which has to begin again.
        self.audited_offset.take_if(|audited| *audited < end_offset);
    }

    /// Records a replica's report of a loss below `end_offset`, and the losses up to `known_end_offset` that the leader
    /// has found. A report stands for all lower ones too, so an intact object does not refute it.
    pub fn note_report(&mut self, end_offset: Offset, known_end_offset: Offset) {
        let end_offset = end_offset.min(self.end_offset);
        let explained_end_offset = known_end_offset.max(self.lost_end_offset).max(self.start_offset);
        // An earlier leader has found the object, and has been unable to write a manifest.
        self.audits_all |= explained_end_offset < end_offset;
        self.note_loss(known_end_offset);
        self.note_doubt(end_offset);
    }

    /// Records that the bucket may lack records below `end_offset`.
    pub(crate) fn note_doubt(&mut self, end_offset: Offset) {
        // Only the first loss casts doubt on all objects. A lifecycle rule that keeps removing old objects would
        // otherwise stop the local retention for good.
        let is_first_loss = self.lost_end_offset <= self.start_offset && self.start_offset < end_offset;
        if is_first_loss {
            self.lost_end_offset = self.end_offset;
            self.audited_offset = None;
        }
        self.lost_end_offset = self.lost_end_offset.max(end_offset);
    }

    /// Remembers that `object` cannot be read, so that every later leader checks it.
    pub fn note_damaged(&mut self, object: &Entry) {
        let Err(index) = self.damaged_offsets.binary_search(&object.base_offset) else { return };
        self.damaged_offsets.insert(index, object.base_offset);
        if self.damaged_offsets.len() > MAX_DAMAGED {
            self.damaged_offsets.remove(MAX_DAMAGED - 1);
        }
    }

    /// An offset in the last object that was damaged, or in the first object if those records have been deleted.
    #[must_use]
    pub fn last_damaged_offset(&self) -> Option<Offset> {
        self.damaged_offsets.last().map(|offset| self.start_offset.max(*offset))
    }

    /// Records that the object with the [`Self::last_damaged_offset`] is intact, or no longer part of the log.
    pub fn forget_last_damaged(&mut self) {
        let Some(last_offset) = self.last_damaged_offset() else { return };
        let start_offset = self.start_offset;
        self.damaged_offsets.retain(|offset| start_offset.max(*offset) < last_offset);
    }

    /// An offset of the next object to download, or `None` if the audit is complete.
    #[must_use]
    pub fn next_to_audit(&self, scope: Scope) -> Option<Offset> {
        let audited = self.audited_offset.map_or(self.end_offset, |audited| audited.min(self.end_offset));
        let first_wanted_offset = if self.audits_all { 0 } else { scope.first_local_offset };
        let lowest_offset = first_wanted_offset.max(scope.known_end_offset).max(self.start_offset);
        (lowest_offset < audited.min(self.lost_end_offset)).then(|| audited - 1)
    }

    /// Records that `object`, which [`Self::next_to_audit`] has named, is intact.
    pub fn pass_audit(&mut self, object: &Entry) {
        self.audited_offset = Some(object.base_offset);
        self.lost_end_offset = self.lost_end_offset.min(object.base_offset);
    }

    /// Records that `object`, which [`Self::next_to_audit`] has named, is lost. The audit continues with its repair.
    pub fn fail_audit(&mut self, object: &Entry) {
        self.note_damaged(object);
        self.audited_offset = Some(object.end_offset);
        self.lost_end_offset = object.end_offset;
    }

    /// Ends a complete audit.
    pub fn end_audit(&mut self, scope: Scope) {
        self.audited_offset = None;
        self.lost_end_offset = self.lost_end_offset.min(scope.known_end_offset);
        // The objects before a known loss are checked after its repair.
        self.audits_all &= self.start_offset < scope.known_end_offset;
    }
}

/// Fails with [`TierError::Damaged`] if one of the damaged objects that `manifest` remembers is still damaged.
pub async fn check_recorded_damage(manifest: &Manifest, pages: Pages<'_>) -> Result<(), TierError> {
    for offset in &manifest.damaged_offsets {
        if let Some(object) = pages.object_at(manifest, manifest.start_offset.max(*offset)).await? {
            pages.folder.download(&object).finish().await?;
        }
    }
    Ok(())
}
