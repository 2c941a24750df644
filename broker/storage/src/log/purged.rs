//! The purged offset: below it, a log may lack tombstones and transaction markers that it once had, or that the
//! log from which it was copied had. Another replica that ends below it cannot catch up from this one.

use super::Log;
use crate::checkpoint::{Durability, replace_file};
use crate::error::{DiskError, LogError};
use crate::names;
use crate::stored::read_text;
use ottla_types::Offset;

impl Log {
    /// Above the log end offset while the log is being copied from a compacted one; 0 without compaction.
    #[must_use]
    pub fn purged_offset(&self) -> Offset {
        self.purged_offset
    }

    /// Stores the purged offset durably.
    pub fn set_purged_offset(&mut self, offset: Offset) -> Result<(), LogError> {
        if offset == self.purged_offset {
            return Ok(());
        }
        self.check_online()?;
        let (path, text) = (self.dir.join(names::PURGED_OFFSET), format!("{offset}\n"));
        let written = replace_file(&**self.log_dir.disk(), &path, text.as_bytes(), Durability::Synced);
        self.report_disk_error(written)?;
        self.purged_offset = offset;
        Ok(())
    }

    /// Must precede the removal of a tombstone or marker below `offset`.
    pub(crate) fn raise_purged_offset(&mut self, offset: Offset) -> Result<(), LogError> {
        self.set_purged_offset(self.purged_offset.max(offset))
    }

    /// Must precede the reuse of offsets above the log end for other records.
    pub fn limit_purged_offset(&mut self) -> Result<(), LogError> {
        self.set_purged_offset(self.purged_offset.min(self.offsets.end()))
    }

    /// If the file is malformed, everything that has been compacted counts as purged.
    pub(super) fn load_purged_offset(&mut self) -> Result<(), DiskError> {
        if let Some(text) = read_text(&**self.log_dir.disk(), &self.dir.join(names::PURGED_OFFSET))? {
            let stored = text.strip_suffix('\n').and_then(|text| text.parse().ok());
            self.purged_offset = stored.or_else(|| self.log_dir.cleaned_to(&self.partition)).unwrap_or(0);
        }
        Ok(())
    }
}
