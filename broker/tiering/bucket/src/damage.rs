//! The damaged objects that a manifest remembers.
//!
//! No listing shows that an object's content has changed, so the report of such damage would end with its leader.

use crate::TierError;
use crate::manifest::{Manifest, Pages};
use ottla_types::Offset;

/// A manifest remembers this many damaged objects: the last one, which is repaired next, and the first ones.
pub const MAX_DAMAGED: usize = 64;

impl Manifest {
    /// Remembers that the object at `offset` cannot be read, so that every later leader checks it.
    pub fn note_damaged(&mut self, offset: Offset) {
        let Err(index) = self.damaged_offsets.binary_search(&offset) else { return };
        self.damaged_offsets.insert(index, offset);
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
