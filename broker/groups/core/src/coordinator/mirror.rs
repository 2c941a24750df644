//! Stores the offsets that a mirror copies, without replacing those of a group that has moved here.

use super::{Group, RequestContext, Shard};
use crate::context::CoordinatorResult;
use crate::offsets::{CommitPartition, CommitRequest, CommitTopic, Committer};
use crate::records::{OffsetKey, OffsetValue, Record};
use ottla_metadata::{Image, Mirrored};
use ottla_types::{ErrorCode, Offset, TimestampMs, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The source's offsets with their metadata, already lowered to the ends of the copies.
pub type CopiedOffsets = BTreeMap<TopicIdPartition, (Offset, String)>;

/// An offset that a client has committed in a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalCommit {
    pub id: TopicIdPartition,
    pub offset: Offset,
    pub at: TimestampMs,
}

/// The relation of a group to the topics of one mirror.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirroredGroup {
    Unknown,
    /// All its offsets are the source's.
    Copied,
    /// The group has members here, has committed here, or all its topics have failed over or are mirrored back.
    Moved,
}

fn is_local(value: &OffsetValue, mirrored: &Mirrored) -> bool {
    ottla_types::fail_point!("mirror-overwrites-commits", return false);
    !value.is_mirrored && value.mirror_era >= mirrored.partition.first_era
}

/// The value that replaces `stored`. A copy from before `renew_before` is written again, so that it does not expire.
fn decide(
    mirrored: &Mirrored,
    stored: Option<&OffsetValue>,
    source: Option<(Offset, &str)>,
    renew_before: TimestampMs,
    now: TimestampMs,
) -> Option<OffsetValue> {
    let value = |offset, metadata: &str, is_mirrored| OffsetValue {
        offset,
        leader_epoch: -1,
        metadata: Some(metadata).filter(|text| !text.is_empty()).map(Arc::from),
        commit_timestamp_ms: now,
        mirror_era: mirrored.partition.era,
        expire_timestamp_ms: None,
        topic_id: mirrored.topic.id(),
        is_mirrored,
    };
    let Some(stored) = stored else { return source.map(|(offset, metadata)| value(offset, metadata, true)) };
    let (is_local, limit) = (is_local(stored, mirrored), mirrored.partition.diverged_offset);
    if stored.mirror_era < mirrored.partition.era && stored.offset > limit {
        let copied = source.filter(|(offset, _)| !is_local && *offset <= limit);
        let (offset, metadata) = copied.unwrap_or((limit, stored.metadata()));
        return Some(value(offset, metadata, !is_local));
    }
    let (offset, metadata) = source.filter(|_| !is_local)?;
    let is_current = (offset, metadata) == (stored.offset, stored.metadata())
        && stored.commit_timestamp_ms >= renew_before;
    (!is_current).then(|| value(offset, metadata, true))
}

impl Shard {
    fn offsets_in_mirror(
        &self,
        image: &Image,
        mirror: &str,
        group: &str,
    ) -> impl Iterator<Item = (Mirrored, &OffsetValue)> {
        let stored = self.offsets.group(group).into_iter().flatten();
        let stored = stored
            .flat_map(|(topic, partitions)| partitions.iter().map(move |it| (topic, it.0, &it.1.value)));
        stored.filter_map(move |(topic, partition, value)| {
            let topic_id =
                image.topic_id(topic).filter(|id| value.topic_id.is_zero() || value.topic_id == *id)?;
            Some((
                image
                    .mirrored(TopicIdPartition { topic_id, partition })
                    .filter(|it| it.topic.mirror == mirror)?,
                value,
            ))
        })
    }

    /// The groups that have offsets in a mirror's topics.
    #[must_use]
    pub fn groups_in_mirror(&self, image: &Image, mirror: &str) -> BTreeSet<Arc<str>> {
        let topics = image.topics_of_mirror(mirror);
        self.offsets.groups_with_topics(&topics.iter().map(|(topic, _)| (&*topic.name, topic.id)).collect())
    }

    pub fn mirrored_group(
        &self,
        image: &Image,
        mirror: &str,
        group: &str,
    ) -> Result<MirroredGroup, ErrorCode> {
        self.check_active()?;
        let offsets = || self.offsets_in_mirror(image, mirror, group);
        let has_members = self.groups.get(group).is_some_and(|it| it.member_count() > 0);
        let has_committed = offsets().any(|(mirrored, value)| is_local(value, &mirrored));
        let has_left_source =
            offsets().next().is_some() && offsets().all(|(mirrored, _)| mirrored.topic.has_left_source());
        Ok(if has_members || has_committed || has_left_source {
            MirroredGroup::Moved
        } else if offsets().next().is_some() {
            MirroredGroup::Copied
        } else {
            MirroredGroup::Unknown
        })
    }

    /// The offsets that an idle group has committed here in topics that are still copied.
    #[must_use]
    pub fn local_commits(&self, image: &Image, mirror: &str, group: &str) -> Vec<LocalCommit> {
        let is_idle = self.groups.get(group).is_none_or(|it| it.member_count() == 0);
        self.offsets_in_mirror(image, mirror, group)
            .filter(|(mirrored, value)| is_idle && is_local(value, mirrored) && !mirrored.topic.has_ended())
            .map(|(mirrored, value)| LocalCommit {
                id: mirrored.partition.id(),
                offset: value.offset,
                at: value.commit_timestamp_ms,
            })
            .collect()
    }

    /// `source` is `None` if it could not be read, which keeps the stored copies from expiring.
    pub fn copy_offsets(
        &mut self,
        request_ctx: RequestContext<'_>,
        image: &Image,
        mirror: &str,
        group: &str,
        source: Option<&CopiedOffsets>,
    ) -> Result<CoordinatorResult<()>, ErrorCode> {
        self.check_active()?;
        if matches!(self.groups.get(group), Some(Group::Share(_))) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let (now, name) = (request_ctx.at.wall_ms, Arc::<str>::from(group));
        let renew_before = now - self.settings.broker.offsets_retention_ms / 2;
        let stored: BTreeMap<_, _> =
            self.offsets_in_mirror(image, mirror, group).map(|it| (it.0.partition.id(), it.1)).collect();
        let ids: BTreeSet<_> = stored.keys().chain(source.into_iter().flat_map(BTreeMap::keys)).collect();
        let change = |id: &TopicIdPartition| {
            let (topic, stored) = (&image.topic(id.topic_id)?.name, stored.get(id).copied());
            let wanted = match source {
                Some(source) => source.get(id).map(|(offset, metadata)| (*offset, metadata.as_str())),
                None => stored.map(|it| (it.offset, it.metadata())),
            };
            let value = decide(&image.mirrored(*id)?, stored, wanted, renew_before, now)?;
            let key = OffsetKey { group: name.clone(), topic: topic.clone(), partition: id.partition };
            (!self.offsets.is_pending(group, topic, id.partition)).then_some((key, value))
        };
        let changes: Vec<_> = ids.into_iter().filter_map(change).collect();
        if changes.is_empty() {
            return Ok(CoordinatorResult::without_records(()));
        }
        self.reserve_commit(&as_commit(group, &changes))?;
        let (_, mut ctx) = self.begin(request_ctx);
        ctx.atomic = false;
        ctx.records.extend(changes.into_iter().map(|(key, value)| Record::Offset(key, Some(value))));
        Ok(ctx.finish(()).checked(self, Some(group)))
    }
}

/// The commit that would need as much memory as `changes`.
fn as_commit<'a>(group_id: &'a str, changes: &'a [(OffsetKey, OffsetValue)]) -> CommitRequest<'a> {
    let partition = |(key, value): &'a (OffsetKey, OffsetValue)| CommitPartition {
        partition: key.partition,
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: value.metadata(),
    };
    let topics = changes.chunk_by(|a, b| a.1.topic_id == b.1.topic_id).map(|topic| CommitTopic {
        name: &topic[0].0.topic,
        topic_id: topic[0].1.topic_id,
        partitions: topic.iter().map(partition).collect(),
    });
    let from = Committer {
        member_id: "",
        group_instance_id: None,
        generation_id_or_member_epoch: -1,
        transactional: false,
        knows_member_epochs: true,
    };
    CommitRequest { group_id, from, retention_ms: None, topics: topics.collect() }
}
