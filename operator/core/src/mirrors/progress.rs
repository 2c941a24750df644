//! Summarizes the brokers' description of a mirror, in a size that does not grow with its topics.

use super::status::{self, CAUGHT_UP, Reason, Verdict};
use super::{Described, has_stopped};
use crate::mirror::{MirrorStatus, PartitionFailure};
use ottla_types::mirror::{MirrorState, PartitionStatus, TopicStatus};

/// The most failures, warnings, or topics with late records in a status.
const MAX_LISTED: usize = 10;

pub(super) fn report(status: &mut MirrorStatus, described: &Described) {
    let topics = &described.topics;
    status.source_cluster_id = Some(described.source_cluster_id.clone());
    for topic in topics {
        *status.topics.entry(topic.state().to_string()).or_default() += 1;
    }
    let copied = || topics.iter().flat_map(|topic| &topic.partitions).filter(|it| !has_ended(it));
    let lag = copied().try_fold(0, |sum, it| Some(it.lag()?.saturating_add(sum)));
    // An unreachable source may have grown since it has reported its ends.
    status.lag_records = lag.filter(|_| described.source_error.is_none()).map(signed);
    status.lag_seconds =
        copied().try_fold(0, |max, it| Some(it.lag_ms?.max(max))).map(|ms| signed(ms / 1000));
    status.late_records = topics.iter().filter_map(late_records).take(MAX_LISTED).collect();
    status.failures = topics.iter().filter_map(|it| failure(&described.name, it)).take(MAX_LISTED).collect();
    status.warnings = described.warnings.iter().take(MAX_LISTED).cloned().collect();
    let (reason, message) =
        match topics.iter().filter(|topic| !topic.is_deleted_at_source()).find_map(TopicStatus::delay) {
            Some(why) => ("Behind", why),
            None if topics.is_empty() => ("NoTopics", "no topic is mirrored".to_owned()),
            None => (CAUGHT_UP, String::new()),
        };
    status::set(status, CAUGHT_UP, reason == CAUGHT_UP, reason, &message);
}

/// The condition Ready of a mirror that matches its spec.
pub(super) fn health(described: &Described) -> Verdict {
    let mut existing = described.topics.iter().filter(|topic| !topic.is_deleted_at_source());
    match (existing.find_map(|topic| failure(&described.name, topic)), &described.source_error) {
        _ if has_stopped(described) => Reason::Stopped.because("all topics are writable"),
        (Some(PartitionFailure { topic, partition, message, remedy }), _) => {
            Reason::PartitionsFailed.because(format!("{topic}-{partition}: {message}; {remedy}"))
        }
        (None, Some(error)) => Reason::SourceUnreachable.because(error),
        (None, None) => Reason::Mirroring.because(""),
    }
}

fn has_ended(partition: &PartitionStatus) -> bool {
    partition.state >= MirrorState::Stopping
}

fn late_records(topic: &TopicStatus) -> Option<(String, i64)> {
    let count = topic.late_offsets();
    (count > 0).then(|| (topic.name.clone(), signed(count)))
}

fn failure(mirror: &str, topic: &TopicStatus) -> Option<PartitionFailure> {
    let failed = topic.partitions.iter().find(|it| it.state == MirrorState::Failed)?;
    failed.failure.as_ref().map(|failure| PartitionFailure {
        topic: topic.name.clone(),
        partition: failed.partition,
        message: failure.message.clone(),
        remedy: failure.remedy(mirror, &topic.name),
    })
}

fn signed(number: u64) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
