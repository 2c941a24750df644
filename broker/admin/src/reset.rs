//! Plans and applies an offset reset of a consumer group or a share group.

use ottla_client::{Admin, ClientError, Isolation, OffsetSpec};
use ottla_types::TopicPartition;
use std::collections::BTreeMap;
use std::ops::Range;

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
        let found =
            admin.offsets(&partitions, OffsetSpec::Timestamp(time), Isolation::ReadUncommitted).await?;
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

/// Fails if the group has members.
pub async fn apply(
    admin: &Admin,
    group: &str,
    is_share_group: bool,
    planned: &Offsets,
) -> Result<(), ClientError> {
    match is_share_group {
        true => admin.alter_share_group_offsets(group, planned).await,
        false => admin.commit_group_offsets(group, planned).await,
    }
}
