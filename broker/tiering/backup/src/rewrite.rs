//! Decides when a leader replaces objects that are intact.

use ottla_bucket::manifest::{Entry, Manifest, PAGE_ENTRIES};
use ottla_types::{Offset, TimestampMs};

/// Fewer than a page, so that most are merged before they are moved to one.
const MERGED_OBJECTS: usize = PAGE_ENTRIES / 2;

/// A leader's log, as far as compaction concerns the bucket.
#[derive(Debug, Clone, Copy)]
pub struct Compacted {
    pub cleaned_offset: Offset,
    /// The size of the records that are uploaded.
    pub uploaded_bytes: u64,
}

impl Compacted {
    /// True if the objects have records that compaction has removed, and are either twice as large as the log or have
    /// kept those records for `patience_ms`. All objects are then replaced in one step: if new ones without a
    /// tombstone followed old ones with its key, that key would return.
    #[must_use]
    pub fn calls_for_rewrite(self, manifest: &Manifest, now: TimestampMs, patience_ms: u64) -> bool {
        self.cleaned_offset > manifest.compacted_offset.max(manifest.start_offset)
            && (manifest.data_bytes() > 2 * self.uploaded_bytes
                || now.abs_diff(manifest.compacted_at) >= patience_ms)
    }
}

/// The last objects, if there are many and they fit into one. No record is merged twice, or it would never expire.
#[must_use]
pub fn small_objects(manifest: &Manifest, object_bytes: u64) -> Option<&[Entry]> {
    let run = manifest.entries.last_chunk::<MERGED_OBJECTS>()?;
    let is_plain = run.iter().all(|entry| entry.level == 0 && !entry.is_merged);
    let fits = run.iter().map(|entry| entry.data_bytes).sum::<u64>() <= object_bytes;
    (is_plain && fits && manifest.damaged_offsets.is_empty()).then_some(run)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_bucket::history::History;

    fn manifest(objects: i64) -> Manifest {
        let mut manifest = Manifest::default();
        for base_offset in 0..objects {
            let entry =
                Entry { base_offset, end_offset: base_offset + 1, data_bytes: 10, ..Entry::default() };
            manifest.push(entry, &History::default());
        }
        manifest
    }

    #[test]
    fn objects_are_rewritten_when_they_are_twice_the_log_or_have_kept_removed_records_for_long() {
        let mut stored = manifest(10);
        (stored.compacted_offset, stored.compacted_at) = (4, 1_000);
        for (cleaned_offset, uploaded_bytes, now, is_due) in
            [(4, 10, 9_000, false), (5, 50, 1_999, false), (5, 49, 1_999, true), (5, 100, 2_000, true)]
        {
            let log = Compacted { cleaned_offset, uploaded_bytes };
            assert_eq!(log.calls_for_rewrite(&stored, now, 1_000), is_due, "{log:?} at {now}");
        }
    }

    #[test]
    fn only_a_long_run_of_unmerged_objects_that_fits_is_merged() {
        assert_eq!(small_objects(&manifest(31), 1_000), None);
        let mut stored = manifest(40);
        assert_eq!(small_objects(&stored, 320).map(|run| run[0].base_offset), Some(8));
        assert_eq!(small_objects(&stored, 319), None);
        stored.entries[8].is_merged = true;
        assert_eq!(small_objects(&stored, 1_000), None);
    }
}
