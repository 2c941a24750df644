//! Decides what a manifest means for a log, when a replica begins to lead.

use crate::TierError;
use crate::history::History;
use crate::manifest::{Author, Entry, Manifest, Pages};
use ottla_types::{Offset, TimestampMs, fail_point};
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

/// The offsets of `start_offset..local_start_offset` that are in neither tier.
#[must_use]
pub fn gap(manifest: &Manifest, start_offset: Offset, local_start_offset: Offset) -> Option<Range<Offset>> {
    Some(manifest.end_offset.max(start_offset)..local_start_offset).filter(|offsets| !offsets.is_empty())
}

/// Fails if there is a [`gap`].
pub fn check_coverage(
    manifest: &Manifest,
    start_offset: Offset,
    local_start_offset: Offset,
) -> Result<(), TierError> {
    let Some(missing) = gap(manifest, start_offset, local_start_offset) else { return Ok(()) };
    Err(TierError::Damaged(format!(
        "offsets {} to {} cannot be read: no manifest in the bucket lists them",
        missing.start,
        missing.end - 1
    )))
}

/// Lets uploads continue after a [`gap`], by listing an object that does not exist. Readers meet it as damage until
/// retention removes it. `timestamp` stands for that of the lost records.
pub fn bridge_gap(manifest: &mut Manifest, log: &LocalLog, author: Author, id: u64, timestamp: TimestampMs) {
    let entry = Entry {
        id,
        author,
        base_offset: manifest.end_offset,
        end_offset: log.local_start_offset,
        max_timestamp: timestamp,
        retained_since: timestamp,
        // A store cannot be asked for an empty range.
        footer_bytes: 1,
        ..Entry::default()
    };
    manifest.push(entry, &log.history);
    manifest.note_damaged(entry.base_offset);
}

/// Describes what a new owner with this log would remove from the bucket, or could not read.
#[must_use]
pub fn loss(
    manifest: &Manifest,
    log: &LocalLog,
    matching_end: Offset,
    is_owner: bool,
) -> Vec<(&'static str, Range<Offset>)> {
    let foreign = foreign_offsets(manifest, log, matching_end).unwrap_or_default();
    let has_own_start = log.is_attached && !is_owner;
    let deleted_end = if has_own_start { log.start_offset.min(manifest.end_offset) } else { 0 };
    let first_missing = matching_end.max(log.start_offset).max(manifest.start_offset);
    let mut losses = vec![
        ("the bucket has records that this cluster lacks", foreign),
        ("the bucket has records that this cluster has deleted", manifest.start_offset..deleted_end),
        ("some of this cluster's records are in neither tier", first_missing..log.local_start_offset),
    ];
    losses.retain(|(_, offsets)| !offsets.is_empty());
    losses
}
