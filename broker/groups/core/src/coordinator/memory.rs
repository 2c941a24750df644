//! Bounds the memory of the groups on one broker.
//!
//! A request reserves an estimate of what it adds before it is handled, and the shard's real size replaces
//! the reservations shortly afterwards. New groups are refused first. A request that adds nothing is never
//! refused, and neither is a load, so that working groups keep working.
//!
//! Members, committed offsets and pending offsets are separate uses, so that offsets, which are retained for days,
//! cannot take the minimum of the other two. The size of the pending offsets is always exact. Groups that may give
//! way are a fourth use.

use super::{Group, Shard};
use crate::classic::{JoinRequest, SyncRequest};
use crate::consumer::HeartbeatRequest;
use crate::footprint::{
    GROUP_BYTES, MEMBER_BYTES, NAME_BYTES, OFFSET_BYTES, OFFSET_TOPIC_BYTES, PARTITION_BYTES,
    TRANSACTION_BYTES, protocol_bytes,
};
use crate::offsets::{CommitRequest, CommitTopic};
use crate::records::{OffsetValue, Record};
use ottla_metadata::memory::{Charge, Claimant, Ledger, Use, text_bytes};
use ottla_types::{ErrorCode, TimestampMs};
use std::sync::Arc;

/// One shard's part of the broker's memory, which is returned when the shard is dropped.
#[derive(Debug)]
pub(super) struct Account {
    pub(super) ledger: Arc<Ledger>,
    members: Charge,
    offsets: Charge,
    pending_offsets: Charge,
    abandoned_groups: Charge,
    /// The wall-clock time at which the next group may give way, as of the last measurement.
    pub(super) next_abandoned_ms: TimestampMs,
    /// An estimate of what a load has added since the last measurement.
    unmeasured_bytes: usize,
    /// The shard has changed since it was last measured.
    pub(super) is_estimate: bool,
}

impl Default for Account {
    fn default() -> Self {
        Self::new(Arc::default())
    }
}

impl Account {
    fn new(ledger: Arc<Ledger>) -> Self {
        Self {
            members: ledger.charge(Use::Members, 0),
            offsets: ledger.charge(Use::Offsets, 0),
            pending_offsets: ledger.charge(Use::PendingOffsets, 0),
            abandoned_groups: ledger.charge(Use::AbandonedGroups, 0),
            next_abandoned_ms: TimestampMs::MAX,
            unmeasured_bytes: 0,
            ledger,
            is_estimate: true,
        }
    }

    fn add(&mut self, of: Use, bytes: usize) {
        let charge = if of == Use::Members { &mut self.members } else { &mut self.offsets };
        charge.set(charge.bytes() + bytes);
        self.is_estimate = true;
    }

    pub(super) fn set_pending(&mut self, bytes: usize) {
        self.pending_offsets.set(bytes);
    }

    /// Accounts for what the coordinator itself derives from a subscription, which no request has reserved.
    pub(super) fn replayed(&mut self, record: &Record) {
        match record {
            Record::Offset(_, Some(_)) => {}
            Record::TargetMember(_, Some(topics)) => self
                .add(Use::Members, topics.iter().map(|topic| topic.partitions.len() * PARTITION_BYTES).sum()),
            Record::Regex { value: Some(matched), .. } => {
                self.add(Use::Members, matched.topics.len() * NAME_BYTES)
            }
            _ => self.is_estimate = true,
        }
    }
}

/// The most that a transactional commit adds to the pending offsets.
fn pending_bytes(request: &CommitRequest<'_>) -> usize {
    let topic_bytes = |topic: &CommitTopic<'_>| {
        let offsets = topic.partitions.iter().map(|partition| OFFSET_BYTES + text_bytes(partition.metadata));
        OFFSET_TOPIC_BYTES + topic.name.len() + offsets.sum::<usize>()
    };
    TRANSACTION_BYTES + request.group_id.len() + request.topics.iter().map(topic_bytes).sum::<usize>()
}

impl Shard {
    /// Attaches an empty shard to the memory of its broker.
    #[must_use]
    pub fn with_memory(mut self, ledger: Arc<Ledger>) -> Self {
        self.memory = Account::new(ledger);
        self
    }

    /// The memory of a group with its offsets; 0 if it has none.
    pub(super) fn stored_group_bytes(&self, id: &str) -> usize {
        match self.offsets.memory_bytes(id) {
            0 => 0,
            bytes => GROUP_BYTES + text_bytes(id) + bytes,
        }
    }

    /// Replaces the reservations with the size of the state.
    pub fn measure_memory(&mut self) {
        if !std::mem::take(&mut self.memory.is_estimate) {
            return;
        }
        let (mut members, mut offsets, mut abandoned) = (0, 0, 0);
        let mut next_abandoned_ms = TimestampMs::MAX;
        for (id, group) in &self.groups {
            let bytes = self.stored_group_bytes(id);
            let gives_way_from_ms = self.gives_way_from_ms(id, group).unwrap_or(TimestampMs::MAX);
            if gives_way_from_ms <= self.wall_ms {
                abandoned += bytes + group.memory_bytes();
                continue;
            }
            next_abandoned_ms = next_abandoned_ms.min(gives_way_from_ms);
            offsets += bytes;
            members += group.memory_bytes() + if bytes == 0 { GROUP_BYTES + text_bytes(id) } else { 0 };
        }
        // Other threads must never see a group in two uses, or more would give way than necessary.
        self.memory.abandoned_groups.set(abandoned.min(self.memory.abandoned_groups.bytes()));
        self.memory.members.set(members);
        self.memory.offsets.set(offsets);
        self.memory.abandoned_groups.set(abandoned);
        self.memory.next_abandoned_ms = next_abandoned_ms;
    }

    /// Measures a loading shard now and then, so that a broker notices in time that its state does not fit.
    pub(super) fn count_loaded_offset(&mut self, group_id: &str, value: &OffsetValue, is_new_group: bool) {
        const MEASUREMENTS_PER_LIMIT: usize = 64;
        let group_bytes = if is_new_group { GROUP_BYTES + text_bytes(group_id) } else { 0 };
        self.memory.unmeasured_bytes += group_bytes + OFFSET_BYTES + text_bytes(value.metadata());
        if self.memory.unmeasured_bytes > self.memory.ledger.limit_bytes() / MEASUREMENTS_PER_LIMIT {
            self.memory.unmeasured_bytes = 0;
            self.memory.is_estimate = true;
            self.measure_memory();
        }
    }

    /// Measures the shard before it denies the room, because reservations can exceed the real size.
    fn has_room(&mut self, of: Use, claimant: Claimant, bytes: usize) -> bool {
        if !self.memory.ledger.fits(of, claimant, bytes) {
            self.measure_memory();
        }
        self.memory.ledger.admit(of, claimant, bytes)
    }

    /// Reserves the growth from `before` to `after` bytes. `before` is `None` unless the member already
    /// exists.
    fn reserve(
        &mut self,
        of: Use,
        group_id: &str,
        before: Option<usize>,
        after: usize,
    ) -> Result<(), ErrorCode> {
        let (claimant, bytes) = match before {
            _ if after <= before.unwrap_or(0) => return Ok(()),
            Some(before) => (Claimant::Running, after - before),
            None if !self.groups.contains_key(group_id) => {
                (Claimant::New, GROUP_BYTES + text_bytes(group_id) + after)
            }
            None if of == Use::Members => (Claimant::Member, after),
            None => (Claimant::Existing, after),
        };
        if self.has_room(of, claimant, bytes) {
            self.memory.add(of, bytes);
            return Ok(());
        }
        self.memory.ledger.count_refusal(of);
        Err(if of == Use::Members {
            ErrorCode::GroupMaxSizeReached
        } else {
            ErrorCode::InvalidCommitOffsetSize
        })
    }

    pub(super) fn reserve_commit(&mut self, request: &CommitRequest<'_>) -> Result<(), ErrorCode> {
        let group = self.offsets.group(request.group_id);
        let mut growth = 0;
        for topic in &request.topics {
            let known = group.and_then(|topics| topics.get(topic.name));
            growth += if known.is_none() { OFFSET_TOPIC_BYTES + topic.name.len() } else { 0 };
            for partition in &topic.partitions {
                let before = known
                    .and_then(|known| known.get(&partition.partition))
                    .map_or(0, |known| known.memory_bytes());
                growth += (OFFSET_BYTES + text_bytes(partition.metadata)).saturating_sub(before);
            }
        }
        if request.from.transactional {
            // Large commits leave room for usual ones, which would otherwise wait until those transactions end.
            const USUAL_BYTES: usize = 16 << 10;
            let bytes = pending_bytes(request);
            let claimant =
                if growth == 0 && bytes <= USUAL_BYTES { Claimant::Running } else { Claimant::New };
            if !self.memory.ledger.admit(Use::PendingOffsets, claimant, bytes) {
                self.memory.ledger.count_refusal(Use::PendingOffsets);
                // Producers retry this error, and memory returns as other transactions end.
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
        }
        if growth > 0 && !self.groups.contains_key(request.group_id) {
            return self.reserve_first_commit(request.group_id, growth);
        }
        self.reserve(Use::Offsets, request.group_id, None, growth)
    }

    /// A group outlives offsets that are aborted or deleted, and then counts towards the members. A
    /// commit that creates a group therefore needs room in both uses.
    fn reserve_first_commit(&mut self, group_id: &str, offset_bytes: usize) -> Result<(), ErrorCode> {
        let group_bytes = GROUP_BYTES + text_bytes(group_id);
        let has_room_for_group = self.has_room(Use::Members, Claimant::Existing, group_bytes);
        // If both lack room, the client gets the error that it does not retry for ever.
        self.reserve(Use::Offsets, group_id, None, offset_bytes)?;
        if !has_room_for_group {
            self.memory.ledger.count_refusal(Use::Members);
            // Clients retry this error, and the next check of the retention deletes the empty groups.
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.memory.add(Use::Members, group_bytes);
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
        self.reserve(Use::Members, group_id, self.member_bytes(group_id, member_id), bytes)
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
            Use::Members,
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
