//! Decides what a manifest means for a log, when a replica begins to lead.

use crate::TierError;
use crate::history::History;
use crate::manifest::{Manifest, Pages};
use ottla_types::{Offset, fail_point};
use std::ops::Range;

/// A replica's log at one moment.
#[derive(Debug, Clone)]
pub struct LocalLog {
    pub history: History,
    pub start_offset: Offset,
    pub local_start_offset: Offset,
    /// The log has recorded that it is tiered. Otherwise it cannot know of records below its first segment.
    pub is_attached: bool,
}

/// The offset up to which the leader epochs allow the manifest to describe this log.
#[must_use]
pub fn common_end(manifest: &Manifest, log: &LocalLog) -> Offset {
    let end = manifest.history().common_end(&log.history);
    if !manifest.entries.is_empty() {
        return end;
    }
    // An empty manifest has no epochs, but its author cannot have deleted the records of a later leader.
    let later = log.history.epochs.iter().find(|(epoch, _)| epoch.0 > manifest.author.leader_epoch);
    later.map_or(end, |(_, start)| end.min(*start))
}

/// The records in the bucket that the log neither has nor has deleted.
#[must_use]
pub fn foreign_offsets(manifest: &Manifest, log: &LocalLog, matching_end: Offset) -> Option<Range<Offset>> {
    let deleted_end = if log.is_attached { log.start_offset } else { 0 };
    let offsets = matching_end.max(manifest.start_offset).max(deleted_end)..manifest.end_offset;
    (!offsets.is_empty()).then_some(offsets)
}

/// Reduces `manifest` to the records below `matching_end`, and returns the log start offset. A later start in the
/// manifest deletes no local records if it stems from the retention of another cluster, or of another history.
pub async fn fit(
    manifest: &mut Manifest,
    log: &LocalLog,
    matching_end: Offset,
    is_same_owner: bool,
    pages: Pages<'_>,
) -> Result<Offset, TierError> {
    let is_unrelated = matching_end < manifest.end_offset && matching_end <= manifest.start_offset;
    manifest.truncate_to(matching_end, pages).await?;
    if manifest.number == 0 {
        manifest.restart_at(log.start_offset);
    }
    if manifest.start_offset > log.local_start_offset && (is_unrelated || !is_same_owner) {
        manifest.restart_at(log.local_start_offset);
    }
    fail_point!("tier-starts-at-local-start", return Ok(log.local_start_offset));
    let knows_start = log.is_attached || manifest.entries.is_empty();
    Ok(if knows_start { manifest.start_offset.max(log.start_offset) } else { manifest.start_offset })
}

/// Fails if some records of `start_offset..local_start_offset` are in neither tier.
pub fn check_coverage(
    manifest: &Manifest,
    start_offset: Offset,
    local_start_offset: Offset,
) -> Result<(), TierError> {
    let first_missing = manifest.end_offset.max(start_offset);
    if first_missing >= local_start_offset {
        return Ok(());
    }
    let last = local_start_offset - 1;
    Err(TierError::Damaged(format!(
        "offsets {first_missing} to {last} cannot be read: no manifest in the bucket lists them"
    )))
}
