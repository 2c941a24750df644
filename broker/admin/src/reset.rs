//! Plans and applies an offset reset of a consumer group or a share group.

use ottla_client::{Admin, ClientError, Isolation, OffsetSpec};
use ottla_types::TopicPartition;
use std::collections::BTreeMap;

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

pub async fn plan(
    admin: &Admin,
    wanted: Vec<(TopicPartition, Target)>,
    current: &Offsets,
) -> Result<Offsets, ClientError> {
    let mut planned = Offsets::new();
    for (at, target) in wanted {
        let offset = resolve(admin, &at, target, current.get(&at).copied()).await?;
        planned.insert(at, offset);
    }
    Ok(planned)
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

/// Resolves a target to an offset, clamped to the partition's available range.
async fn resolve(
    admin: &Admin,
    at: &TopicPartition,
    target: Target,
    current: Option<i64>,
) -> Result<i64, ClientError> {
    let ask = async |spec| {
        let found = admin.offset(&at.topic, at.partition, spec, Isolation::ReadUncommitted).await?;
        Ok::<i64, ClientError>(found.offset)
    };
    let (first, end) = (ask(OffsetSpec::Earliest).await?, ask(OffsetSpec::Latest).await?);
    let from_here = || {
        current.ok_or_else(|| {
            ClientError::Misuse(format!("cannot shift {at}: the group has no committed offset"))
        })
    };
    let offset = match target {
        Target::Earliest => first,
        Target::Latest => end,
        Target::Offset(offset) => offset,
        // Kafka's tool also uses the end offset if none is committed.
        Target::Current => current.unwrap_or(end),
        Target::Shift(records) => from_here()?.saturating_add(records),
        Target::Time(time) => match ask(OffsetSpec::Timestamp(time)).await? {
            -1 => end,
            found => found,
        },
    };
    Ok(offset.max(first).min(end))
}
