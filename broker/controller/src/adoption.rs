//! Brings the metadata up to date with logs that are newer, which a broker reports before it registers.
//!
//! Invariants:
//! - No leader is elected here. An adopted log becomes a candidate of unclean recovery.
//! - Repeating a report changes nothing.

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply, is_valid_topic_name, moves, sweep};
use ottla_metadata::StaticSettings;
use ottla_metadata::record::{self, PartitionChange, brokers, directory_bytes, topic_id_bytes};
use ottla_metadata::record::{FolderKind, TierStage, TopicTier};
use ottla_metadata::recovery::Generation;
use ottla_metadata::{ConfigResource, Image, LOST_DIRECTORY, PartitionImage};
use ottla_types::{
    ApiError, BrokerId, DirectoryId, ErrorCode, INTERNAL_TOPICS, LeaderEpoch, ProducerId, TopicId,
    TopicIdPartition, TopicPartition, Uuid, is_internal_topic,
};
use std::collections::BTreeSet;

/// Bounds the partitions that one report creates plus the steps by which it raises leader epochs.
const MAX_CHANGES: i32 = 200_000;
/// Recovered metadata does not show the brokers that had no replica.
const MIN_ASSUMED_BROKERS: usize = 3;

/// Some of the logs of a starting broker.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LogReport {
    pub broker: BrokerId,
    /// The broker has not registered since a recovery, so all of its logs are adopted.
    pub follows_recovery: bool,
    /// Lower producer ids may be in use.
    pub next_producer_id: ProducerId,
    pub logs: Vec<ReportedLog>,
}

/// A partition directory on the reporting broker.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ReportedLog {
    pub partition: TopicPartition,
    pub topic_id: Option<TopicId>,
    pub directory: DirectoryId,
    pub latest_epoch: LeaderEpoch,
    pub is_intact: bool,
    /// An administrator has adopted or cut this log, and wants it served.
    pub is_repaired: bool,
    /// The log may have earlier records in this folder of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier_id: Option<u64>,
    /// The log has a folder, but needs none of its records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_whole: bool,
}

/// The result of a [`LogReport`].
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Adoption {
    /// Repaired logs whose partition is served from another log. The broker must set them aside.
    pub refused: Vec<TopicPartition>,
    /// A partition may have logs on brokers that the metadata does not name, and no election would wait for those.
    #[serde(rename = "has_new_partitions", alias = "may_miss_logs")]
    pub may_miss_logs: bool,
}

struct Adopter {
    draft: Draft,
    broker: BrokerId,
    changes_left: i32,
    salt: u64,
    result: Adoption,
}

impl Controller {
    pub(super) fn report_logs(&mut self, report: &LogReport) -> ControllerResult {
        let mut adopter = Adopter {
            draft: self.draft(),
            broker: report.broker,
            changes_left: MAX_CHANGES,
            salt: self.random.next_u64(),
            result: Adoption::default(),
        };
        for log in &report.logs {
            let adopts = log.is_repaired || report.follows_recovery;
            let adopted = if adopts { self.adopt(&mut adopter, log) } else { Ok(()) };
            if let Err(error) = adopted.and_then(|()| adopter.raise_leader_epoch(log)) {
                return ControllerResult::reply(Reply::ReportLogs(Err(error)));
            }
        }
        if report.next_producer_id > self.image.next_producer_id() {
            let next_producer_id = report.next_producer_id.0;
            adopter.draft.push(record::ProducerIds { broker_id: -1, broker_epoch: -1, next_producer_id });
        }
        adopter.result.may_miss_logs = report.follows_recovery && may_miss_logs(&adopter.draft.image);
        self.finish(adopter.draft, Reply::ReportLogs(Ok(adopter.result)))
    }

    fn adopt(&mut self, adopter: &mut Adopter, log: &ReportedLog) -> Result<(), ApiError> {
        let name = &log.partition.topic;
        if adopter.can_create_topic(log) {
            // The leading zero bit keeps the text of the id from starting with a dash.
            let new_id = || TopicId(Uuid::from_u64_pair(self.random.next_u64() >> 1, self.random.next_u64()));
            adopter.create_topic(name, log.topic_id.unwrap_or_else(new_id));
        }
        let Some(key) = adopter.key_of(log) else {
            adopter.result.refused.extend(log.is_repaired.then(|| log.partition.clone()));
            return Ok(());
        };
        adopter.adopt_tier(key.topic_id, log);
        if adopter.draft.image.partition(key).is_none() {
            adopter.create_partitions(key.topic_id, self.min_partitions(name).max(key.partition + 1), log)?;
        }
        let Some(partition) = adopter.draft.image.partition(key).cloned() else { return Ok(()) };
        if log.is_repaired && partition.isr.iter().any(|id| *id != adopter.broker) {
            let policy = self.config.topic_policy(&adopter.draft.image, name);
            let mut update = sweep::update(&adopter.draft, &partition, key, policy);
            update.lost = Some(adopter.broker);
            let change = update.build();
            sweep::apply(&mut adopter.draft, key, change);
            adopter.result.refused.push(log.partition.clone());
        } else {
            adopter.add_replica(key, &partition, log);
        }
        Ok(())
    }

    /// Coordinators are found by hashing, so an internal topic must have all of its partitions from the start.
    fn min_partitions(&self, topic: &str) -> i32 {
        let configured = INTERNAL_TOPICS.iter().find(|(name, _)| *name == topic).and_then(|(_, prefix)| {
            let key = format!("{prefix}.num.partitions");
            self.image.broker_value(&key, BrokerId::NONE, &self.config.file)?.trim().parse().ok()
        });
        configured.unwrap_or(1)
    }
}

/// A partition that is not on every broker may have been moved since the metadata was written.
fn may_miss_logs(image: &Image) -> bool {
    let waiting = || image.leaderless().iter().filter_map(|key| image.partition(*key));
    let brokers: BTreeSet<_> =
        waiting().flat_map(|it| &it.replicas).chain(image.data_brokers().map(|it| &it.id)).collect();
    waiting().any(|partition| partition.replicas.len() < brokers.len().max(MIN_ASSUMED_BROKERS))
}

impl ReportedLog {
    fn has_valid_name(&self) -> bool {
        is_valid_topic_name(&self.partition.topic) && (0..MAX_CHANGES).contains(&self.partition.partition)
    }
}

impl Adopter {
    fn key_of(&self, log: &ReportedLog) -> Option<TopicIdPartition> {
        let topic_id = self.draft.image.topic_id(&log.partition.topic)?;
        let is_same = log.has_valid_name() && log.topic_id.is_none_or(|id| id == topic_id);
        is_same.then_some(TopicIdPartition { topic_id, partition: log.partition.partition })
    }

    fn spend(&mut self, changes: i32, log: &ReportedLog) -> Result<(), ApiError> {
        self.changes_left -= changes;
        if self.changes_left >= 0 {
            return Ok(());
        }
        let message = format!(
            "The log of {} is too far ahead of the cluster's metadata. Stop all brokers and run `ottla recover` on \
             this one (see docs/troubleshoot/recovery.md).",
            log.partition
        );
        Err(ApiError::new(ErrorCode::InvalidRegistration, message))
    }

    fn can_create_topic(&self, log: &ReportedLog) -> bool {
        let image = &self.draft.image;
        let is_free = |id| image.topic(id).is_none() && (log.is_repaired || !image.was_deleted(id));
        log.has_valid_name()
            && image.topic_id(&log.partition.topic).is_none()
            && log.topic_id.is_none_or(is_free)
    }

    /// The topic's settings are unknown, so it gets those under which no record expires.
    fn create_topic(&mut self, name: &str, id: TopicId) {
        self.draft.push(record::Topic { name: name.to_owned(), topic_id: topic_id_bytes(id) });
        let settings: &[_] = if is_internal_topic(name) {
            &[("cleanup.policy", "compact")]
        } else {
            &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]
        };
        for &(key, value) in settings {
            self.draft.push(record::Config {
                resource_type: ConfigResource::topic(name).kind.id(),
                resource_name: name.to_owned(),
                key: key.to_owned(),
                value: Some(value.to_owned()),
            });
        }
    }

    /// A topic that got its folder after the metadata was written keeps it. If the log lacks some of the folder's
    /// records, the topic is tiered.
    fn adopt_tier(&mut self, topic: TopicId, log: &ReportedLog) {
        let Some(tier_id) = log.tier_id else { return };
        let known = self.draft.image.latest_tier(topic).cloned();
        let is_new = known.as_ref().is_none_or(|known| known.tier_id < tier_id);
        let is_backed_up = self.draft.image.wants_backup(&log.partition.topic, &StaticSettings::new());
        let tier = match known.filter(|known| known.tier_id == tier_id) {
            Some(known) if known.kind() == FolderKind::Copy && !log.is_whole => TopicTier::clone(&known),
            _ if is_new => TopicTier::new(topic, tier_id, TierStage::Enabled),
            _ => return,
        };
        if log.is_whole && is_backed_up {
            return self.draft.push(TopicTier { kind: FolderKind::Copy as i32, ..tier });
        }
        let resource = ConfigResource::topic(&*log.partition.topic);
        self.draft.push(record::Config {
            resource_type: resource.kind.id(),
            resource_name: resource.name,
            key: ottla_types::tier::ENABLE.to_owned(),
            value: Some(true.to_string()),
        });
        self.draft.push(TopicTier { kind: FolderKind::Tiered as i32, ..tier });
    }

    /// Extends the topic to `count` partitions with placeholders, which stay offline until a log is reported.
    fn create_partitions(&mut self, id: TopicId, count: i32, log: &ReportedLog) -> Result<(), ApiError> {
        let existing = self.draft.image.topic(id).map_or(0, |topic| topic.partitions.len() as i32);
        self.spend(count - existing, log)?;
        let epoch = Generation::of_offset(self.draft.image.offset())
            .starting_leader_epoch(self.salt)
            .max(log.latest_epoch);
        let placeholder = |partition| record::Partition {
            partition,
            replicas: vec![self.broker.0],
            directories: directory_bytes(&[LOST_DIRECTORY]),
            leader: BrokerId::NONE.0,
            leader_epoch: epoch.0,
            ..record::Partition::default()
        };
        let partitions = (existing..count).map(placeholder).collect();
        self.draft.push(record::Partitions { topic_id: topic_id_bytes(id), partitions });
        Ok(())
    }

    fn add_replica(&mut self, key: TopicIdPartition, old: &PartitionImage, log: &ReportedLog) {
        let mut new = old.clone();
        let is_placeholder = old.partition_epoch.0 == 0 && *old.directories == [LOST_DIRECTORY];
        if is_placeholder {
            new.replicas = vec![self.broker].into();
        }
        match new.replicas.iter().position(|id| *id == self.broker) {
            Some(at) => std::sync::Arc::make_mut(&mut new.directories)[at] = log.directory,
            None => {
                new.replicas.edit(|replicas| replicas.push(self.broker));
                new.directories = [&old.directories[..], &[log.directory]].concat().into();
            }
        }
        let is_partial_copy = old.adding.contains(&self.broker) && !log.is_repaired;
        // The broker was killed as the only in-sync replica, and must not resume as if nothing were lost.
        let resigns = log.is_repaired && log.is_intact && old.leader == self.broker;
        if resigns {
            new.isr.edit(Vec::clear);
        }
        if (old.leader.is_none() || resigns) && log.is_intact && !is_partial_copy {
            let mut candidates = new.last_known_elr.to_vec();
            if log.is_repaired {
                // A clean election would truncate the repaired log without comparing it.
                new.elr.edit(|eligible| candidates.append(eligible));
                candidates.retain(|id| old.directory(*id) != LOST_DIRECTORY);
            }
            candidates.extend((!new.elr.contains(&self.broker)).then_some(self.broker));
            candidates.sort_unstable();
            candidates.dedup();
            new.last_known_elr = candidates.into();
        }
        if new.replicas != old.replicas {
            moves::release(&mut self.draft, key);
        }
        if new != *old {
            let change = PartitionChange {
                leader: resigns.then_some(BrokerId::NONE.0),
                isr: resigns.then(|| brokers(&new.isr)),
                replicas: Some(brokers(&new.replicas)),
                directories: Some(directory_bytes(&new.directories)),
                elr: Some(brokers(&new.elr)),
                last_known_elr: Some(brokers(&new.last_known_elr)),
                ..PartitionChange::epoch_bump(key.partition)
            };
            self.draft.change_partition(key, change);
        }
    }

    /// A record can only increment the epoch, so each step takes one.
    fn raise_leader_epoch(&mut self, log: &ReportedLog) -> Result<(), ApiError> {
        let Some(key) = self.key_of(log) else { return Ok(()) };
        let Some(partition) = self.draft.image.partition(key).cloned() else { return Ok(()) };
        // For a log that is not assigned, a higher epoch would count as proof that it may be deleted.
        if partition.replicas.contains(&self.broker) && log.latest_epoch > partition.leader_epoch {
            let steps = (log.latest_epoch.0 - partition.leader_epoch.0).saturating_add(1);
            self.spend(steps, log)?;
            let step = PartitionChange {
                leader: Some(partition.leader.0),
                ..PartitionChange::epoch_bump(key.partition)
            };
            let changes = vec![step; steps as usize];
            self.draft.push(record::PartitionChanges { topic_id: topic_id_bytes(key.topic_id), changes });
        }
        Ok(())
    }
}
