//! The mirrors of an image, and the topics that they copy or once copied.

use super::record::{Mirror, MirrorHandover, MirrorItem, MirrorPartition, MirrorPhase, MirrorTopic};
use super::{ConfigResource, Image, MetadataRecord, ReplayError, TopicImage};
use imbl::{OrdMap, OrdSet};
use ottla_types::acl::Acl;
use ottla_types::mirror::settings::READ_ONLY;
use ottla_types::mirror::{Failure, FailureCause, Handover, MirrorState, StopPoint, StopReason, TopicOrigin};
use ottla_types::{LeaderEpoch, Offset, TopicId, TopicIdPartition, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct MirrorImage {
    pub record: Arc<Mirror>,
    /// The ACLs that the mirror has created, and so may delete.
    pub acls: OrdSet<Acl>,
    /// The ACLs that clients have deleted here, and that the source may still have. The mirror does not restore them.
    pub revoked: OrdSet<Acl>,
    /// This cluster's own ACLs that the source has had too. The mirror reports their revocation there.
    pub shared: OrdSet<Acl>,
    /// The topics that were deleted after they had stopped, and must not be copied again.
    pub retired: OrdSet<String>,
    pub handovers: OrdMap<u32, Arc<Handover>>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct MirrorTopicImage {
    pub record: Arc<MirrorTopic>,
    /// Lacks the partitions that were added after the stop.
    pub partitions: OrdMap<i32, Arc<MirrorPartition>>,
}

/// Everything that the metadata says about mirroring one partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Mirrored {
    pub topic: Arc<MirrorTopic>,
    pub partition: Arc<MirrorPartition>,
}

/// A malformed id reads as zero, which no topic has.
fn topic_id(bytes: &[u8]) -> TopicId {
    TopicId(Uuid::from_slice(bytes).unwrap_or_default())
}

impl MirrorTopic {
    #[must_use]
    pub fn id(&self) -> TopicId {
        topic_id(&self.topic_id)
    }

    #[must_use]
    pub fn source_id(&self) -> TopicId {
        topic_id(&self.source_topic_id)
    }

    /// False if `id` proves that the source's topic is another one.
    #[must_use]
    pub fn may_have_source(&self, id: TopicId) -> bool {
        id.is_zero() || self.source_id().is_zero() || id == self.source_id()
    }

    /// True from the request to stop, before the partitions are writable.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.phase() == MirrorPhase::Stopped
    }

    #[must_use]
    pub fn has_failed_over(&self) -> bool {
        self.has_ended() && self.promotion.is_none()
    }

    /// `None` before the stop, and for a stop below metadata version 8.
    #[must_use]
    pub fn stop_reason(&self) -> Option<StopReason> {
        if self.has_ended() && self.promotion.is_some() {
            return Some(StopReason::Promotion);
        }
        StopReason::ALL.into_iter().find(|reason| *reason as i32 == self.stop_reason_code)
    }

    /// A source that copies the topic back has taken the stop for a failover.
    #[must_use]
    pub fn is_in_drill(&self) -> bool {
        self.stop_reason().is_some_and(StopReason::is_drill) && !self.is_reversed
    }

    /// True once no application is expected to move here from the source, whose commits then do not count.
    #[must_use]
    pub fn has_left_source(&self) -> bool {
        self.has_failed_over() || self.is_reversed
    }
}

impl MirrorPartition {
    #[must_use]
    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition { topic_id: topic_id(&self.topic_id), partition: self.partition }
    }

    /// The source's leader epoch of the record before `end`.
    #[must_use]
    pub fn source_epoch_before(&self, end: Offset) -> LeaderEpoch {
        self.source_epochs
            .iter()
            .rfind(|it| it.offset < end)
            .map_or(LeaderEpoch::NONE, |it| LeaderEpoch(it.epoch))
    }

    /// The offset at which a log must end whose last leader epoch is `latest`.
    #[must_use]
    pub fn alignment_for(&self, latest: LeaderEpoch) -> Option<Offset> {
        ottla_types::fail_point!("mirror-skips-alignment", return None);
        self.alignments.iter().filter(|it| latest.0 < it.epoch).map(|it| it.offset).min()
    }

    /// The offset below which the log has the source's records. A log that awaits its alignment has local ones.
    #[must_use]
    pub fn copied_end_offset(&self) -> Offset {
        if self.shared_end.is_some() { 0 } else { self.stop_offset.unwrap_or(Offset::MAX) }
    }

    #[must_use]
    pub fn to_failure(&self) -> Option<Failure> {
        self.failure.as_ref().map(|it| Failure {
            cause: FailureCause::from_code(it.cause),
            message: it.message.clone(),
            truncate_to: it.truncate_to,
        })
    }
}

impl Mirrored {
    /// The cleaner must neither replace a copied record by one that may be discarded, nor remove a tombstone that a
    /// comparison with the source needs.
    #[must_use]
    pub fn holds_compaction(&self) -> bool {
        let is_doubted = self.partition.doubted_below > 0 && !self.topic.has_ended();
        self.topic.is_compaction_held || self.partition.shared_end.is_some() || is_doubted
    }

    #[must_use]
    pub fn state(&self) -> MirrorState {
        match self.topic.phase() {
            MirrorPhase::Stopped if self.partition.stop_offset.is_some() => MirrorState::Stopped,
            MirrorPhase::Stopped => MirrorState::Stopping,
            _ if self.partition.failure.is_some() => MirrorState::Failed,
            _ if self.partition.shared_end.is_some() => MirrorState::LogAlignment,
            MirrorPhase::Paused => MirrorState::Paused,
            MirrorPhase::Mirroring => MirrorState::Mirroring,
            MirrorPhase::Draining => MirrorState::Draining,
        }
    }
}

impl MirrorTopicImage {
    pub fn mirrored(&self) -> impl Iterator<Item = Mirrored> {
        self.partitions
            .values()
            .map(|partition| Mirrored { topic: self.record.clone(), partition: partition.clone() })
    }

    #[must_use]
    pub fn is_writable(&self) -> bool {
        self.mirrored().all(|it| it.state() == MirrorState::Stopped)
    }

    #[must_use]
    pub fn origin(&self, name: &str) -> TopicOrigin {
        let stop = |partition: &Arc<MirrorPartition>| {
            let offset = partition.stop_offset?;
            Some(StopPoint { offset, source_epoch: partition.source_epoch_before(offset).0 })
        };
        TopicOrigin {
            name: name.to_owned(),
            source_cluster_id: self.record.source_cluster_id.clone(),
            source_topic_id: self.record.source_id(),
            generation: self.record.generation,
            stopped_ms: self.record.stopped_ms,
            stops: self.partitions.values().map(stop).collect(),
            stop_reason: self.record.stop_reason(),
            pinned: if self.record.has_ended() { self.record.inherited.clone() } else { BTreeMap::new() },
        }
    }
}

impl Image {
    #[must_use]
    pub const fn mirrors(&self) -> &OrdMap<String, MirrorImage> {
        &self.mirrors
    }

    #[must_use]
    pub fn mirror_topic(&self, id: TopicId) -> Option<&MirrorTopicImage> {
        self.mirror_topics.get(&id)
    }

    #[must_use]
    pub fn mirror_topic_by_name(&self, name: &str) -> Option<&MirrorTopicImage> {
        self.mirror_topic(self.topic_id(name)?)
    }

    /// True for a topic that was made read-only after its stop, as by `copy-back` or by the fence of a handover.
    #[must_use]
    pub fn has_left_after_stop(&self, name: &str, copy: &MirrorTopicImage) -> bool {
        let read_only =
            self.config(&ConfigResource::topic(name)).and_then(|overrides| overrides.get(READ_ONLY));
        copy.record.has_ended() && read_only.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The origin as another cluster must see it. A failover that was left again no longer gives up the source.
    #[must_use]
    pub fn topic_origin(&self, name: &str, copy: &MirrorTopicImage) -> TopicOrigin {
        let mut origin = copy.origin(name);
        if self.has_left_after_stop(name, copy) {
            origin.stop_reason = Some(StopReason::Kept);
        }
        origin
    }

    /// Every topic that has an origin.
    pub fn mirror_topics(&self) -> impl Iterator<Item = (&Arc<TopicImage>, &MirrorTopicImage)> {
        self.mirror_topics.iter().filter_map(|(id, mirrored)| Some((self.topic(*id)?, mirrored)))
    }

    #[must_use]
    pub fn topics_of_mirror(&self, mirror: &str) -> Vec<(&Arc<TopicImage>, &MirrorTopicImage)> {
        self.mirror_topics().filter(|(_, it)| it.record.mirror == mirror).collect()
    }

    /// True if the mirror has topics, and copies none of them any more.
    #[must_use]
    pub fn has_mirror_ended(&self, mirror: &str) -> bool {
        let topics = self.topics_of_mirror(mirror);
        !topics.is_empty() && topics.iter().all(|it| it.1.record.has_ended())
    }

    /// True if a failover or a switch has ended the mirror, so that its source is no longer the cluster in use.
    #[must_use]
    pub fn is_mirror_dormant(&self, mirror: &str) -> bool {
        let last = self.topics_of_mirror(mirror).into_iter().max_by_key(|it| it.1.record.stopped_ms);
        last.is_some_and(|it| it.1.record.has_left_source()) && self.has_mirror_ended(mirror)
    }

    #[must_use]
    pub fn mirrored(&self, id: TopicIdPartition) -> Option<Mirrored> {
        let topic = self.mirror_topics.get(&id.topic_id)?;
        Some(Mirrored {
            topic: topic.record.clone(),
            partition: topic.partitions.get(&id.partition)?.clone(),
        })
    }

    /// The same image without the settings of mirrors for which `is_secret` holds.
    #[must_use]
    pub fn without_mirror_secrets(&self, is_secret: impl Fn(&str, &str) -> bool) -> Self {
        let mut image = self.clone();
        for mirror in self.mirrors.values() {
            let mut record = Mirror::clone(&mirror.record);
            record.config.retain(|key, value| !is_secret(key, value));
            image.set_mirror(&record);
        }
        image
    }

    pub(super) fn set_mirror(&mut self, record: &Mirror) {
        self.mirrors.entry(record.name.clone()).or_default().record = Arc::new(record.clone());
    }

    pub(super) fn remove_mirror(&mut self, name: &str) {
        self.mirrors.remove(name);
        let ids: Vec<_> = self.topics_of_mirror(name).iter().map(|(topic, _)| topic.id).collect();
        for id in ids {
            Arc::make_mut(&mut self.mirror_topics[&id].record).mirror.clear();
        }
    }

    pub(super) fn set_mirror_item(&mut self, item: &MirrorItem) -> Result<(), ReplayError> {
        let Some(mirror) = self.mirrors.get_mut(&item.mirror) else { return Ok(()) };
        if let Some(acl) = &item.revoked_acl {
            mirror.acls.remove(&acl.parse()?);
        }
        for (entry, set) in [
            (&item.acl, &mut mirror.acls),
            (&item.revoked_acl, &mut mirror.revoked),
            (&item.shared_acl, &mut mirror.shared),
        ] {
            if let Some(acl) = entry {
                _ = if item.is_removed { set.remove(&acl.parse()?) } else { set.insert(acl.parse()?) };
            }
        }
        if let Some(name) = &item.retired_topic {
            _ = if item.is_removed {
                mirror.retired.remove(name)
            } else {
                mirror.retired.insert(name.clone())
            };
        }
        Ok(())
    }

    pub(super) fn set_mirror_topic(&mut self, record: &MirrorTopic) -> Result<(), ReplayError> {
        self.topic(record.id()).ok_or(ReplayError::UnknownTopic(record.id()))?;
        self.mirror_topics.entry(record.id()).or_default().record = Arc::new(record.clone());
        Ok(())
    }

    pub(super) fn set_mirror_partition(&mut self, record: &MirrorPartition) -> Result<(), ReplayError> {
        let id = record.id();
        self.partition(id).ok_or(ReplayError::InvalidPartition(id.topic_id, id.partition))?;
        let topic = self.mirror_topics.get_mut(&id.topic_id).ok_or(ReplayError::UnknownTopic(id.topic_id))?;
        topic.partitions.insert(id.partition, Arc::new(record.clone()));
        Ok(())
    }

    pub(super) fn remove_mirror_topic(&mut self, topic: &TopicImage) {
        let Some(removed) = self.mirror_topics.remove(&topic.id) else { return };
        let Some(mirror) = self.mirrors.get_mut(&removed.record.mirror) else { return };
        mirror.leave_handovers(&[topic.name.to_string()].into());
        if removed.record.has_ended() {
            mirror.retired.insert(topic.name.to_string());
        }
    }

    pub(super) fn mirror_records(&self, records: &mut Vec<MetadataRecord>) {
        for (name, mirror) in &self.mirrors {
            let item = || MirrorItem { mirror: name.clone(), ..MirrorItem::default() };
            records.push(Mirror::clone(&mirror.record).into());
            records
                .extend(mirror.acls.iter().map(|acl| MirrorItem { acl: Some(acl.into()), ..item() }.into()));
            records.extend(
                mirror
                    .revoked
                    .iter()
                    .map(|acl| MirrorItem { revoked_acl: Some(acl.into()), ..item() }.into()),
            );
            records.extend(
                mirror.shared.iter().map(|acl| MirrorItem { shared_acl: Some(acl.into()), ..item() }.into()),
            );
            let retired = mirror.retired.iter().cloned().map(Some);
            records.extend(retired.map(|retired_topic| MirrorItem { retired_topic, ..item() }.into()));
            for handover in mirror.handovers.values() {
                records.push(MirrorHandover::new(name, Handover::clone(handover)).into());
            }
        }
        for topic in self.mirror_topics.values() {
            records.push(MirrorTopic::clone(&topic.record).into());
            records
                .extend(topic.partitions.values().map(|partition| MirrorPartition::clone(partition).into()));
        }
    }
}
