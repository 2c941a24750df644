//! Decides whether the source's log still continues the copy.

use ottla_metadata::record::{MirrorPartition, MirrorTopic};
use ottla_records::BatchHeader;
use ottla_replication_core::EpochEnd;
use ottla_types::mirror::{Failure, FailureCause};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicId};

/// A reason not to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Objection {
    /// Names what the partition waits for.
    Wait(String),
    /// A failure if it persists. A broker with stale metadata, or a faulty network, looks the same.
    Suspect(Failure),
    Fail(Failure),
}

impl Objection {
    /// The time for which a suspicion must persist.
    pub const PATIENCE_MS: u64 = 10_000;
}

impl From<ErrorCode> for Objection {
    fn from(code: ErrorCode) -> Self {
        Self::Wait(format!("the source, which responds with {code}"))
    }
}

pub(super) fn diverged(message: String, offset: Offset) -> Failure {
    Failure::new(FailureCause::Diverged, message).truncating_to(offset.max(0))
}

#[must_use]
pub fn other_cluster(expected: &str, found: &str) -> Failure {
    let message = format!("the source's address leads to cluster {found:.64} instead of {expected}");
    Failure::new(FailureCause::OtherCluster, message)
}

/// `found` is the id and the partition count of the source's topic of that name.
pub fn check_topic(
    topic: &MirrorTopic,
    partitions: usize,
    found: Result<(TopicId, usize), ErrorCode>,
) -> Result<(), Objection> {
    let (cause, message) = match found {
        Err(ErrorCode::UnknownTopicOrPartition) => {
            (FailureCause::TopicDeleted, "the source has deleted the topic".to_owned())
        }
        Err(code) => return Err(code.into()),
        Ok((id, _)) if !topic.may_have_source(id) => {
            let message = format!(
                "the source has created the topic again: its id is {id}, and was {}",
                topic.source_id()
            );
            return Err(Objection::Fail(Failure::new(FailureCause::TopicRecreated, message)));
        }
        Ok((_, count)) if count < partitions => (
            FailureCause::TopicRecreated,
            format!("the source's topic has {count} partitions, and had {partitions}"),
        ),
        Ok(_) => return Ok(()),
    };
    Err(Objection::Suspect(Failure::new(cause, message)))
}

/// The source's response to a fetch at the end of the copy, and its offsets afterwards.
#[derive(Debug, Clone, Copy)]
pub struct EndProbe {
    pub error: ErrorCode,
    pub diverging: Option<EpochEnd>,
    pub leader_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
}

pub fn check_end(partition: &MirrorPartition, end: Offset, source: &EndProbe) -> Result<(), Objection> {
    ottla_types::fail_point!("mirror-skips-validation", return Ok(()));
    let (epoch, source_end) = (partition.source_epoch_before(end), source.high_watermark);
    if !source.leader_epoch.is_none() && source.leader_epoch < epoch {
        let message = format!("the source's leader epoch has fallen from {epoch} to {}", source.leader_epoch);
        return Err(Objection::Suspect(diverged(message, 0)));
    }
    match (source.error, source.diverging) {
        _ if !(0..=source_end).contains(&source.log_start_offset) => {
            Err(Objection::Wait("valid offsets from the source".to_owned()))
        }
        (ErrorCode::None, Some(shared)) => {
            let later = partition.source_epochs.iter().find(|it| it.epoch > shared.epoch.0);
            let offset = later.map_or(end, |it| it.offset).min(shared.end_offset).min(end);
            let message =
                format!("the source has truncated its log to offset {offset}, and the copy ends at {end}");
            Err(Objection::Fail(diverged(message, offset)))
        }
        (ErrorCode::None, None) if source_end < end => {
            Err(Objection::Wait(format!("the source to commit offset {end} again")))
        }
        (ErrorCode::None, None) => Ok(()),
        (ErrorCode::OffsetOutOfRange, _) if source.log_start_offset > end => Ok(()),
        (ErrorCode::OffsetOutOfRange, _) if source_end < end => {
            let message = format!("the source's log ends at offset {source_end}, and the copy at {end}");
            Err(Objection::Fail(diverged(message, source_end)))
        }
        (code, _) => Err(code.into()),
    }
}

/// Compares the last batch of the copy with the source's first batch at or after its last offset.
pub fn check_last_batch(
    ours: &BatchHeader,
    theirs: Option<&BatchHeader>,
    is_compacted: bool,
) -> Result<(), Objection> {
    ottla_types::fail_point!("mirror-skips-validation", return Ok(()));
    let is_original =
        |it: &BatchHeader| it.delete_horizon_ms().is_none() && it.record_count > it.last_offset_delta;
    let identity =
        |it: &BatchHeader| (it.last_offset(), it.producer_id, it.producer_epoch, it.last_sequence());
    let agrees = match theirs.filter(|it| it.base_offset <= ours.last_offset()) {
        // A source responds without records and without an error while its disk or remote storage is slow.
        None if theirs.is_none() && !is_compacted => {
            return Err(Objection::Wait(format!("the source to return offset {}", ours.last_offset())));
        }
        None => is_compacted,
        Some(theirs) if theirs.record_count == 0 => true,
        Some(theirs) if is_original(ours) && is_original(theirs) => {
            (ours.base_offset, ours.crc) == (theirs.base_offset, theirs.crc)
        }
        Some(theirs) => identity(ours) == identity(theirs),
    };
    let message = || format!("the source has other records than the copy at offset {}", ours.last_offset());
    if agrees { Ok(()) } else { Err(Objection::Fail(diverged(message(), 0))) }
}
