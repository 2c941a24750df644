//! Bounds the memory of the groups on one broker.
//!
//! A request reserves an estimate of what it adds before it is handled, and the shard's real size replaces
//! the reservations shortly afterwards. New groups are refused first. A request that adds nothing is never
//! refused, and neither is a load, so that working groups keep working.
//!
//! A load can overfill a pool, after a failover or with a lower memory limit. Rebalances and restarted consumers
//! need room then too, so the limit of existing groups follows what was loaded.
//!
//! Pending offsets have a pool of their own, whose size is always exact. Every transactional commit adds to it
//! for a short time, so it must have room even if the pool of committed offsets is full.

use super::{Group, Shard};
use crate::group::classic::{JoinRequest, SyncRequest};
use crate::group::consumer::HeartbeatRequest;
use crate::group::footprint::{
    GROUP_BYTES, MEMBER_BYTES, NAME_BYTES, OFFSET_BYTES, OFFSET_TOPIC_BYTES, PARTITION_BYTES,
    TRANSACTION_BYTES, protocol_bytes,
};
use crate::group::offsets::{CommitRequest, CommitTopic};
use crate::group::records::Record;
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The pools have separate limits, because offsets are retained for days and must not crowd out members.
#[derive(Debug, Clone, Copy)]
enum Pool {
    Members,
    Offsets,
    PendingOffsets,
}

const POOLS: usize = 3;
/// The limit of pending offsets is this fraction of the limit of committed ones.
const PENDING_DIVISOR: usize = 4;
/// Loads raise a limit by this factor at most, because each one may include the growth since the previous one.
const MAX_LOADED_FACTOR: usize = 4;

/// The percentage of a limit that each kind of growth may fill.
#[derive(Debug, Clone, Copy)]
enum Claimant {
    NewGroup = 70,
    KnownGroup = 90,
    KnownMember = 100,
}

/// The limits that all shards of a broker share.
#[derive(Debug)]
pub struct MemoryQuota {
    limits: [usize; POOLS],
    used: [AtomicUsize; POOLS],
    /// The sum of the sizes that the present shards had when they were loaded.
    loaded: [AtomicUsize; POOLS],
    refusals: AtomicUsize,
}

impl MemoryQuota {
    /// Limits in bytes, for members with their subscriptions and assignments, and for committed offsets.
    #[must_use]
    pub fn new(member_bytes: usize, offset_bytes: usize) -> Self {
        let limits = [member_bytes, offset_bytes, offset_bytes / PENDING_DIVISOR];
        Self { limits, used: Default::default(), loaded: Default::default(), refusals: AtomicUsize::new(0) }
    }

    /// The size up to which `claimant` may fill `pool`.
    fn limit(&self, pool: Pool, claimant: Claimant) -> usize {
        let (mut limit, loaded) = (self.limits[pool as usize], self.loaded[pool as usize].load(Relaxed));
        let is_overfilled = loaded > limit / 100 * Claimant::KnownGroup as usize;
        if is_overfilled && !matches!(claimant, Claimant::NewGroup) {
            limit = (loaded + loaded / 4).min(limit.saturating_mul(MAX_LOADED_FACTOR));
        }
        limit / 100 * claimant as usize
    }

    /// The number of requests that were refused since the last call.
    pub fn take_refusals(&self) -> usize {
        self.refusals.swap(0, Relaxed)
    }
}

impl Default for MemoryQuota {
    fn default() -> Self {
        Self::new(usize::MAX, usize::MAX)
    }
}

/// One shard's part of the quota, which is returned when the shard is dropped.
#[derive(Debug, Default)]
pub(super) struct Account {
    quota: Arc<MemoryQuota>,
    charged: [usize; POOLS],
    loaded: [usize; POOLS],
    /// The shard has changed since it was last measured.
    pub(super) is_estimate: bool,
}

impl Account {
    fn set(&mut self, pool: Pool, bytes: usize) {
        let before = std::mem::replace(&mut self.charged[pool as usize], bytes);
        self.quota.used[pool as usize].fetch_add(bytes.wrapping_sub(before), Relaxed);
    }

    fn add(&mut self, pool: Pool, bytes: usize) {
        self.set(pool, self.charged[pool as usize] + bytes);
        self.is_estimate = true;
    }

    fn fits(&self, pool: Pool, claimant: Claimant, bytes: usize) -> bool {
        self.quota.used[pool as usize].load(Relaxed) + bytes <= self.quota.limit(pool, claimant)
    }

    /// Records the present size of the shard as the one with which it was loaded.
    pub(super) fn mark_loaded(&mut self) {
        let before = std::mem::replace(&mut self.loaded, self.charged);
        for (pool, total) in self.quota.loaded.iter().enumerate() {
            total.fetch_add(self.loaded[pool].wrapping_sub(before[pool]), Relaxed);
        }
    }

    pub(super) fn set_pending(&mut self, bytes: usize) {
        if self.charged[Pool::PendingOffsets as usize] != bytes {
            self.set(Pool::PendingOffsets, bytes);
        }
    }

    fn refuse(&self, pool: Pool) -> ErrorCode {
        self.quota.refusals.fetch_add(1, Relaxed);
        match pool {
            Pool::Members => ErrorCode::GroupMaxSizeReached,
            Pool::Offsets => ErrorCode::InvalidCommitOffsetSize,
            // Producers retry this error, and the pool empties as other transactions end.
            Pool::PendingOffsets => ErrorCode::CoordinatorNotAvailable,
        }
    }

    /// Accounts for what the coordinator itself derives from a subscription, which no request has reserved.
    pub(super) fn replayed(&mut self, record: &Record) {
        match record {
            Record::Offset(_, Some(_)) => {}
            Record::TargetMember(_, Some(topics)) => self.add(
                Pool::Members,
                topics.iter().map(|topic| topic.partitions.len() * PARTITION_BYTES).sum(),
            ),
            Record::Regex { value: Some(matched), .. } => {
                self.add(Pool::Members, matched.topics.len() * NAME_BYTES)
            }
            _ => self.is_estimate = true,
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(Pool::Members, 0);
        self.set(Pool::Offsets, 0);
        self.set(Pool::PendingOffsets, 0);
        self.mark_loaded();
    }
}

/// The most that a transactional commit adds to the pending offsets.
fn pending_bytes(request: &CommitRequest<'_>) -> usize {
    let topic_bytes = |topic: &CommitTopic<'_>| {
        let offsets = topic.partitions.iter().map(|partition| OFFSET_BYTES + partition.metadata.len());
        OFFSET_TOPIC_BYTES + topic.name.len() + offsets.sum::<usize>()
    };
    TRANSACTION_BYTES + request.group_id.len() + request.topics.iter().map(topic_bytes).sum::<usize>()
}

impl Shard {
    /// Attaches an empty shard to the quota of its broker.
    #[must_use]
    pub fn with_quota(mut self, quota: Arc<MemoryQuota>) -> Self {
        self.memory = Account { quota, charged: [0; POOLS], loaded: [0; POOLS], is_estimate: true };
        self
    }

    /// Replaces the reservations with the size of the state.
    pub(super) fn measure_memory(&mut self) {
        if !std::mem::take(&mut self.memory.is_estimate) {
            return;
        }
        let (mut members, mut offsets) = (0, 0);
        for (id, group) in &self.groups {
            match self.offsets.memory_bytes(id) {
                0 => members += GROUP_BYTES + id.len(),
                bytes => offsets += GROUP_BYTES + id.len() + bytes,
            }
            members += group.memory_bytes();
        }
        self.memory.set(Pool::Members, members);
        self.memory.set(Pool::Offsets, offsets);
    }

    /// Measures the shard before it denies the room, because reservations can exceed the real size.
    fn has_room(&mut self, pool: Pool, claimant: Claimant, bytes: usize) -> bool {
        if !self.memory.fits(pool, claimant, bytes) {
            self.measure_memory();
        }
        self.memory.fits(pool, claimant, bytes)
    }

    /// Reserves the growth from `before` to `after` bytes. `before` is `None` unless the member already
    /// exists.
    fn reserve(
        &mut self,
        pool: Pool,
        group_id: &str,
        before: Option<usize>,
        after: usize,
    ) -> Result<(), ErrorCode> {
        let (claimant, bytes) = match before {
            _ if after <= before.unwrap_or(0) => return Ok(()),
            Some(before) => (Claimant::KnownMember, after - before),
            None if self.groups.contains_key(group_id) => (Claimant::KnownGroup, after),
            None => (Claimant::NewGroup, GROUP_BYTES + group_id.len() + after),
        };
        if self.has_room(pool, claimant, bytes) {
            self.memory.add(pool, bytes);
            return Ok(());
        }
        Err(self.memory.refuse(pool))
    }

    pub(super) fn reserve_commit(&mut self, request: &CommitRequest<'_>) -> Result<(), ErrorCode> {
        let group = self.offsets.group(request.group_id);
        let mut growth = 0;
        for topic in &request.topics {
            let known = group.and_then(|topics| topics.get(topic.name));
            growth += if known.is_none() { OFFSET_TOPIC_BYTES } else { 0 };
            for partition in &topic.partitions {
                let before = known
                    .and_then(|known| known.get(&partition.partition))
                    .map_or(0, |known| known.memory_bytes());
                growth += (OFFSET_BYTES + partition.metadata.len()).saturating_sub(before);
            }
        }
        if request.from.transactional {
            let claimant = if growth == 0 { Claimant::KnownMember } else { Claimant::NewGroup };
            if !self.memory.fits(Pool::PendingOffsets, claimant, pending_bytes(request)) {
                return Err(self.memory.refuse(Pool::PendingOffsets));
            }
        }
        if growth > 0 && !self.groups.contains_key(request.group_id) {
            return self.reserve_first_commit(request.group_id, growth);
        }
        self.reserve(Pool::Offsets, request.group_id, None, growth)
    }

    /// A group outlives offsets that are aborted or deleted, and then counts towards the pool of members. A
    /// commit that creates a group therefore needs room in both pools.
    fn reserve_first_commit(&mut self, group_id: &str, offset_bytes: usize) -> Result<(), ErrorCode> {
        let group_bytes = GROUP_BYTES + group_id.len();
        if !self.has_room(Pool::Members, Claimant::NewGroup, group_bytes) {
            self.memory.quota.refusals.fetch_add(1, Relaxed);
            // Clients retry this error, and the next check of the retention deletes the empty groups.
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.reserve(Pool::Offsets, group_id, None, offset_bytes)?;
        self.memory.add(Pool::Members, group_bytes);
        Ok(())
    }

    fn member_bytes(&self, group_id: &str, member_id: &str) -> Option<usize> {
        match self.groups.get(group_id)? {
            Group::Classic(group) => Some(group.members().get(member_id)?.memory_bytes()),
            Group::Share(group) => Some(group.members.get(member_id)?.memory_bytes(member_id)),
            Group::Consumer(group) => {
                let member = group.members().get(member_id)?;
                Some(
                    member.memory_bytes()
                        + member
                            .metadata
                            .subscribed_topics
                            .iter()
                            .map(|name| NAME_BYTES + name.len())
                            .sum::<usize>(),
                )
            }
        }
    }

    pub(super) fn reserve_member(
        &mut self,
        group_id: &str,
        member_id: &str,
        bytes: usize,
    ) -> Result<(), ErrorCode> {
        self.reserve(Pool::Members, group_id, self.member_bytes(group_id, member_id), bytes)
    }

    pub(super) fn reserve_join(&mut self, request: &JoinRequest<'_>) -> Result<(), ErrorCode> {
        let protocols: usize =
            request.protocols.iter().map(|(name, metadata)| protocol_bytes(name, metadata)).sum();
        let names = request.member_id.len()
            + request.client.id.len()
            + request.protocol_type.len()
            + request.group_instance_id.map_or(0, str::len);
        self.reserve_member(request.group_id, request.member_id, MEMBER_BYTES + names + protocols)
    }

    pub(super) fn reserve_sync(&mut self, request: &SyncRequest<'_>) -> Result<(), ErrorCode> {
        self.reserve(
            Pool::Members,
            request.group_id,
            Some(0),
            request.assignments.iter().map(|(_, assignment)| assignment.len()).sum(),
        )
    }

    pub(super) fn reserve_heartbeat(&mut self, request: &HeartbeatRequest<'_>) -> Result<(), ErrorCode> {
        if request.subscribed_topics.is_none()
            && request.subscribed_regex.is_none()
            && request.rack_id.is_none()
        {
            return Ok(());
        }
        let topics: usize =
            request.subscribed_topics.iter().flatten().map(|name| NAME_BYTES + name.len()).sum();
        let names = [
            Some(request.member_id),
            Some(request.client.id),
            request.instance_id,
            request.rack_id,
            request.subscribed_regex,
        ];
        let after = MEMBER_BYTES + topics + names.into_iter().flatten().map(str::len).sum::<usize>();
        self.reserve_member(request.group_id, request.member_id, after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overfilling_load_raises_the_limit_of_existing_groups_while_its_shard_lives() {
        let quota = Arc::new(MemoryQuota::new(1_000, 1_000));
        let claimants = [Claimant::NewGroup, Claimant::KnownGroup, Claimant::KnownMember];
        for (loaded, limits) in
            [(9_000, [700, 3_600, 4_000]), (2_000, [700, 2_250, 2_500]), (900, [700, 900, 1_000])]
        {
            let mut shard = Shard::default().with_quota(quota.clone());
            shard.memory.set(Pool::Members, loaded);
            shard.memory.mark_loaded();
            assert_eq!(claimants.map(|claimant| quota.limit(Pool::Members, claimant)), limits);
        }
    }
}
