//! Refuses metadata and replicas for which a broker has no memory, now or at any later start.

use super::{ApiError, Controller};
use crate::memory::{Claimant, Room, Use};
use crate::metadata::Image;
use crate::metadata::footprint::REPLICA_BYTES;
use ottla_types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;

/// The number of replicas that each broker gains, or loses if it is negative.
#[derive(Debug, Default)]
pub(super) struct ReplicaGrowth(BTreeMap<BrokerId, isize>);

impl ReplicaGrowth {
    pub(super) fn replace(&mut self, old: &[BrokerId], new: &[BrokerId]) {
        for broker in old {
            *self.0.entry(*broker).or_default() -= 1;
        }
        for broker in new {
            *self.0.entry(*broker).or_default() += 1;
        }
    }

    fn bytes_on(&self, broker: BrokerId) -> usize {
        self.0.get(&broker).map_or(0, |replicas| usize::try_from(*replicas).unwrap_or(0) * REPLICA_BYTES)
    }
}

impl Controller {
    /// Checks metadata of which every broker holds `bytes`.
    pub(super) fn check_memory(
        &self,
        image: &Image,
        of: Use,
        claimant: Claimant,
        bytes: usize,
    ) -> Result<(), ApiError> {
        self.check_each_broker(image, of, |_| (claimant, bytes))
    }

    /// Checks new partitions, whose metadata takes `common_bytes` on every broker.
    pub(super) fn check_new_replicas(
        &self,
        image: &Image,
        growth: &ReplicaGrowth,
        common_bytes: usize,
    ) -> Result<(), ApiError> {
        self.check_each_broker(image, Use::Topics, |broker| match growth.bytes_on(broker) {
            // A full broker must not keep topics from being created on others.
            0 => (Claimant::Existing, common_bytes),
            local_bytes => (Claimant::New, common_bytes + local_bytes),
        })
    }

    pub(super) fn check_moved_replicas(&self, image: &Image, growth: &ReplicaGrowth) -> Result<(), ApiError> {
        self.check_each_broker(image, Use::Topics, |broker| (Claimant::Existing, growth.bytes_on(broker)))
    }

    fn check_each_broker(
        &self,
        image: &Image,
        of: Use,
        growth_on: impl Fn(BrokerId) -> (Claimant, usize),
    ) -> Result<(), ApiError> {
        let own = self.config.memory.room_for(&Use::METADATA);
        // A broker that is down or runs an older version is assumed to be like the largest one, because this node may
        // be a small dedicated controller.
        let reported = self.sessions.iter().filter_map(|(_, session)| session.metadata_room);
        let assumed = reported.fold(own, |a, b| std::cmp::max_by_key(a, b, |room| room.limit_bytes));
        for (broker, session) in self.sessions.iter() {
            let room =
                if broker == self.config.node { own } else { session.metadata_room.unwrap_or(assumed) };
            let (claimant, bytes) = growth_on(broker);
            let free_bytes = free_bytes(image, broker, room, of, claimant);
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

fn free_bytes(image: &Image, broker: BrokerId, mut room: Room, of: Use, claimant: Claimant) -> usize {
    let mut used_bytes = 0;
    for (other, bytes) in image.memory_on(broker) {
        if other == of {
            used_bytes = bytes;
        } else {
            room.claim(other, bytes);
        }
    }
    room.limit_of(of, claimant).saturating_sub(used_bytes)
}
