//! Resets and deletes the offsets of a consumer group or a share group.
//!
//! A coordinator accepts or refuses each partition on its own. So the user's rights are checked first, and after
//! any other failure the offsets are read again to tell which of them have changed.

use crate::change::{ChangeError, Outcome, one_by_one};
use crate::rights;
use crate::text::abbreviate;
use ottla_client::{Admin, ApiError, Batches, ClientError, Isolation, OffsetSpec};
use ottla_types::acl::Operation;
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub type Offsets = BTreeMap<TopicPartition, i64>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    Time(i64),
    Shift(i64),
}

/// The committed offsets, or the start offsets in the partitions that a share group has fetched.
pub async fn current(admin: &Admin, group: &str, is_share_group: bool) -> Result<Offsets, ClientError> {
    if !is_share_group {
        return Ok(admin
            .group_offsets(group)
            .await?
            .into_iter()
            .map(|(at, committed)| (at, committed.offset))
            .collect());
    }
    let mut starts = Offsets::new();
    for (at, offset) in admin.share_group_offsets(group).await? {
        let offset =
            offset.map_err(|error| ClientError::refused(format!("the start offset of {at}"), error))?;
        starts.extend(offset.start_offset.map(|start| (at, start)));
    }
    Ok(starts)
}

/// The partitions of a reset that names no topic: all of each topic in which the group has an offset. A target that
/// counts from the offset leaves out those without one.
pub async fn all_partitions(
    admin: &Admin,
    group: &str,
    current: &Offsets,
    target: Target,
) -> Result<Vec<TopicPartition>, ClientError> {
    if !current.is_empty() && admin.group_progress(group).await?.is_some_and(|it| it.has_hidden_topics) {
        let reason = "the group has a topic that this user may not describe; name the topics to reset";
        return Err(ClientError::Misuse(reason.to_owned()));
    }
    let mut all: BTreeSet<_> = current.keys().cloned().collect();
    let topics: BTreeSet<_> = current.keys().map(|at| at.topic.clone()).collect();
    if !matches!(target, Target::Current | Target::Shift(_)) && !topics.is_empty() {
        for (name, described) in admin.describe_topics(&Vec::from_iter(topics)).await? {
            let topic = described.map_err(|error| ClientError::refused(&name, error))?;
            all.extend(topic.partitions.iter().map(|partition| TopicPartition::new(&name, partition.index)));
        }
    }
    Ok(Vec::from_iter(all))
}

/// Resolves each target to an offset, clamped to the partition's available range.
pub async fn plan(
    admin: &Admin,
    wanted: Vec<(TopicPartition, Target)>,
    current: &Offsets,
) -> Result<Offsets, ClientError> {
    let partitions: Vec<_> = wanted.iter().map(|(at, _)| at.clone()).collect();
    let logs = admin.log_ranges(&partitions, Isolation::ReadUncommitted).await?;
    let mut by_time: BTreeMap<i64, Vec<TopicPartition>> = BTreeMap::new();
    for (at, target) in &wanted {
        if let Target::Time(time) = target {
            by_time.entry(*time).or_default().push(at.clone());
        }
    }
    let mut at_time = BTreeMap::new();
    for (time, partitions) in by_time {
        // Negative times have other meanings in the protocol.
        let found = admin
            .offsets(&partitions, OffsetSpec::Timestamp(time.max(0)), Isolation::ReadUncommitted)
            .await?;
        at_time.insert(time, found);
    }
    let mut planned = Offsets::new();
    for (at, target) in wanted {
        let Range { start, end } = logs[&at];
        let committed = current.get(&at).copied();
        let offset = match target {
            Target::Earliest => start,
            Target::Latest => end,
            Target::Offset(offset) => offset,
            // Kafka's tool also uses the end offset if none is committed.
            Target::Current => committed.unwrap_or(end),
            Target::Shift(records) => committed.ok_or_else(|| cannot_shift(&at))?.saturating_add(records),
            Target::Time(time) => match at_time[&time][&at] {
                -1 => end,
                found => found,
            },
        };
        planned.insert(at, offset.max(start).min(end));
    }
    Ok(planned)
}

fn cannot_shift(at: &TopicPartition) -> ClientError {
    ClientError::Misuse(format!("cannot shift {at}: the group has no committed offset"))
}

/// Fails if the group has members. `before` has the [`current`] offsets.
pub async fn apply(
    admin: &Admin,
    group: &str,
    is_share_group: bool,
    before: &Offsets,
    planned: &Offsets,
) -> Result<(), ChangeError> {
    check_rights(admin, planned.keys().map(|at| at.topic.as_str()).collect()).await?;
    let applied = match is_share_group {
        true => admin.alter_share_group_offsets(group, planned).await,
        false => admin.commit_group_offsets(group, planned).await,
    };
    let Err(cause) = applied else { return Ok(()) };
    // A queue forgets its acknowledgements even where the start offset stays, which the offsets do not show.
    let keeps_a_start = is_share_group && planned.iter().any(|(at, offset)| before.get(at) == Some(offset));
    if keeps_a_start && !refuses_all_partitions(&cause) {
        return Err(ChangeError { cause, outcome: Outcome::Unknown });
    }
    let wanted = planned.iter().map(|(at, offset)| (at, Some(offset)));
    Err(ChangeError { cause, outcome: compare(before, wanted, current(admin, group, is_share_group).await) })
}

/// After [`check_rights`], a denied topic is the only one of the request.
fn refuses_all_partitions(cause: &ClientError) -> bool {
    use ErrorCode::{GroupAuthorizationFailed, GroupIdNotFound, NonEmptyGroup, TopicAuthorizationFailed};
    matches!(
        cause.code(),
        Some(GroupAuthorizationFailed | GroupIdNotFound | NonEmptyGroup | TopicAuthorizationFailed)
    )
}

/// Deletes those of a consumer group's [`current`] offsets that are in `chosen`.
pub async fn delete(admin: &Admin, group: &str, chosen: &Offsets) -> Result<(), ChangeError> {
    check_rights(admin, chosen.keys().map(|at| at.topic.as_str()).collect()).await?;
    let partitions: Vec<_> = chosen.keys().cloned().collect();
    let Err(cause) = admin.delete_group_offsets(group, &partitions).await else { return Ok(()) };
    let wanted = partitions.iter().map(|at| (at, None));
    Err(ChangeError { cause, outcome: compare(chosen, wanted, current(admin, group, false).await) })
}

/// Deletes a share group's offsets in one topic after the other.
pub async fn delete_of_queue(admin: &Admin, group: &str, topics: &[String]) -> Result<(), ChangeError> {
    check_rights(admin, topics.iter().map(String::as_str).collect()).await?;
    let delete =
        async |topic: &String| admin.delete_share_group_offsets(group, std::slice::from_ref(topic)).await;
    one_by_one(topics, String::clone, delete).await
}

/// With a single topic, the coordinator's own refusal covers the whole change.
async fn check_rights(admin: &Admin, topics: BTreeSet<&str>) -> Result<(), ChangeError> {
    if topics.len() <= 1 {
        return Ok(());
    }
    let mut denied = rights::on_topics(admin, topics).await.map_err(ChangeError::untouched)?;
    denied.retain(|_, rights| rights.lack(Operation::Read));
    let Some(first) = denied.keys().next() else { return Ok(()) };
    // A question about rights leaves no entry in the audit log, but a refused read does.
    let probed = TopicPartition::new(first, 0);
    let mut probe = Batches::new(admin, &probed, 0..0, Isolation::ReadUncommitted);
    _ = tokio::time::timeout(PROBE_TIMEOUT, probe.check_access()).await;
    let message = format!("not authorized to Read {}", abbreviate(&Vec::from_iter(denied.into_keys())));
    let error = ApiError { code: ErrorCode::TopicAuthorizationFailed, message: Some(message) };
    Err(ChangeError::untouched(ClientError::refused("changing offsets", error)))
}

/// `wanted` has no offset for a deletion.
fn compare<'a>(
    before: &Offsets,
    wanted: impl Iterator<Item = (&'a TopicPartition, Option<&'a i64>)>,
    after: Result<Offsets, ClientError>,
) -> Outcome {
    let Ok(after) = after else { return Outcome::Unknown };
    let mut done = Vec::new();
    let mut left = Vec::new();
    for (at, offset) in wanted.filter(|(at, offset)| before.get(at) != *offset) {
        let list = if after.get(at) == offset { &mut done } else { &mut left };
        list.push(at.to_string());
    }
    Outcome::of_parts(done, left)
}
