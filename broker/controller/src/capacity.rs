//! Refuses metadata and replicas for which a broker has no memory, now or at any later start.

use super::Controller;
use ottla_metadata::footprint::{REPLICA_BYTES, setting_bytes};
use ottla_metadata::memory::{Claimant, Use};
use ottla_metadata::{ConfigResource, ConfigResourceKind, Image, PartitionImage, TopicImage};
use ottla_types::{ApiError, BrokerId, ErrorCode, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use std::collections::BTreeMap;

/// A topic or broker can always have about five settings, because settings such as a retention end a shortage.
const GUARANTEED_SETTING_BYTES: usize = 3 << 10;

/// The bytes that each broker gains with its replicas, or loses if the number is negative.
#[derive(Debug, Clone, Default)]
pub(super) struct ReplicaGrowth(BTreeMap<BrokerId, isize>);

impl ReplicaGrowth {
    pub(super) fn replace(&mut self, old: &[BrokerId], new: &[BrokerId]) {
        self.transfer(old, new, REPLICA_BYTES);
    }

    /// Counts `bytes` for each replica.
    pub(super) fn transfer(&mut self, old: &[BrokerId], new: &[BrokerId], bytes: usize) {
        for broker in old {
            *self.0.entry(*broker).or_default() -= bytes.cast_signed();
        }
        for broker in new {
            *self.0.entry(*broker).or_default() += bytes.cast_signed();
        }
    }

    fn bytes_on(&self, broker: BrokerId) -> usize {
        self.0.get(&broker).map_or(0, |bytes| usize::try_from(*bytes).unwrap_or(0))
    }
}

impl Controller {
    /// The memory that a replica of `partition` keeps for the groups or transactional ids that the partition stores.
    pub(super) fn coordinator_bytes(&self, topic: &TopicImage, partition: &PartitionImage) -> usize {
        let report = self.sessions.get(partition.leader).and_then(|session| session.memory);
        let leader_bytes = match (&*topic.name, report) {
            (OFFSETS_TOPIC, Some(report)) => report.group_bytes,
            (TRANSACTIONS_TOPIC, Some(report)) => report.transaction_bytes,
            _ => return 0,
        };
        let led = topic.partitions.iter().filter(|other| other.leader == partition.leader).count();
        let bytes = leader_bytes / led.max(1);
        // See `takeover_percent`.
        if partition.replicas.len() > 1 { bytes / 3 * 2 } else { bytes }
    }

    /// Checks metadata of which every broker holds `bytes`.
    pub(super) fn check_memory(
        &self,
        image: &Image,
        of: Use,
        claimant: Claimant,
        bytes: usize,
    ) -> Result<(), ApiError> {
        if bytes == 0 {
            return Ok(());
        }
        let used_bytes = self.used_bytes(&image.memory_on(self.config.node), of);
        if self.check_each_broker(image, of, None, |_| (claimant, bytes)).is_ok() {
            self.allowances.note_growth(of, used_bytes + bytes);
            return Ok(());
        }
        let base_bytes = self.allowances.base_bytes(of, used_bytes);
        self.check_each_broker(image, of, Some(base_bytes), |_| (claimant, bytes))
    }

    pub(super) fn check_setting_memory(
        &self,
        image: &Image,
        resource: &ConfigResource,
        before: &BTreeMap<String, String>,
        after: &BTreeMap<String, String>,
    ) -> Result<(), ApiError> {
        let bytes = setting_bytes(resource, after);
        let must_exist = matches!(resource.kind, ConfigResourceKind::Topic | ConfigResourceKind::Broker);
        if must_exist && bytes <= GUARANTEED_SETTING_BYTES {
            return Ok(());
        }
        // Any name can have group settings, so the first ones count as something new.
        let claimant = if before.is_empty() && !must_exist { Claimant::New } else { Claimant::Existing };
        self.check_memory(
            image,
            Use::Settings,
            claimant,
            bytes.saturating_sub(setting_bytes(resource, before)),
        )
    }

    /// Checks new partitions, whose metadata takes `common_bytes` on every broker.
    pub(super) fn check_new_replicas(
        &self,
        image: &Image,
        growth: &ReplicaGrowth,
        common_bytes: usize,
    ) -> Result<(), ApiError> {
        self.check_each_broker(image, Use::Topics, None, |broker| match growth.bytes_on(broker) {
            // A full broker must not keep topics from being created on others.
            0 => (Claimant::Existing, common_bytes),
            local_bytes => (Claimant::New, common_bytes + local_bytes),
        })
    }

    pub(super) fn check_moved_replicas(&self, image: &Image, growth: &ReplicaGrowth) -> Result<(), ApiError> {
        self.check_each_broker(image, Use::Topics, None, |broker| {
            (Claimant::Existing, growth.bytes_on(broker))
        })
    }

    fn used_bytes(&self, memory: &[(Use, usize)], of: Use) -> usize {
        let stored = memory.iter().find(|(other, _)| *other == of);
        let (_, stored_bytes) = stored.expect("the controller admits only metadata");
        stored_bytes + if of == Use::Acls { self.revocation_bytes() } else { 0 }
    }

    /// With `allowance_base`, the growth may also use the allowance that begins at that size.
    fn check_each_broker(
        &self,
        image: &Image,
        of: Use,
        allowance_base: Option<usize>,
        growth_on: impl Fn(BrokerId) -> (Claimant, usize),
    ) -> Result<(), ApiError> {
        let own = self.config.memory.report().metadata_room;
        // A broker that is down is assumed to be like the largest one, because this node may
        // be a small dedicated controller.
        let reported = self.sessions.iter().filter_map(|(_, session)| Some(session.memory?.metadata_room));
        let assumed = reported.fold(own, |a, b| std::cmp::max_by_key(a, b, |room| room.limit_bytes));
        for (broker, session) in self.sessions.iter() {
            let mut room = if broker == self.config.node {
                own
            } else {
                session.memory.map_or(assumed, |report| report.metadata_room)
            };
            let (claimant, bytes) = growth_on(broker);
            let memory = image.memory_on(broker);
            for (other, used_bytes) in memory.into_iter().filter(|(other, _)| *other != of) {
                room.claim(other, used_bytes);
            }
            let end_of_allowance = allowance_base.map_or(0, |base| room.end_of_allowance(of, claimant, base));
            let limit_bytes = room.limit_of(of, claimant).max(end_of_allowance);
            let free_bytes = limit_bytes.saturating_sub(self.used_bytes(&memory, of));
            if bytes > free_bytes {
                let message = format!(
                    "Broker {broker} has {} KiB of memory left for {}, and this needs {} KiB; {}.",
                    free_bytes / 1024,
                    of.name(),
                    bytes.div_ceil(1024),
                    of.remedy()
                );
                return Err(ApiError::new(ErrorCode::PolicyViolation, message));
            }
        }
        Ok(())
    }
}
