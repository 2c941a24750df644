//! Converts a classic group to and from its record, and handles loading and unloading.

use super::member::Member;
use super::request::{JoinReply, SyncReply};
use super::state::{Group, State};
use crate::consumer_protocol;
use crate::context::HandlerContext;
use crate::records::{ClassicGroupValue, Record};
use bytes::Bytes;
use ottla_types::{ErrorCode, TimestampMs};
use std::sync::Arc;

impl Group {
    /// Restores a group from its record. The result is either stable or empty.
    #[must_use]
    pub(crate) fn from_record(id: Arc<str>, value: &ClassicGroupValue) -> Self {
        let mut group = Self::new(id, value.state_timestamp_ms);
        group.state_timestamp_ms = Some(value.state_timestamp_ms).filter(|at| *at != -1);
        group.generation_id = value.generation_id;
        let protocol = value.protocol.clone().unwrap_or_default();
        for member in &value.members {
            group.add(Member::from_record(member, &protocol), &value.protocol_type);
        }
        group.protocol_type = Some(Arc::clone(&value.protocol_type)).filter(|kind| !kind.is_empty());
        group.protocol_name.clone_from(&value.protocol);
        let leader = value.leader.clone().filter(|leader| group.members.contains_key(leader));
        group.leader = leader.or(group.leader);
        if !group.members.is_empty() {
            group.state = State::Stable;
            group.previous_state = State::Stable;
        }
        group.read_subscriptions();
        group
    }

    pub(crate) fn to_record(&self, assignment: impl Fn(&Member) -> Bytes) -> Record {
        let protocol = self.protocol_name.as_deref().unwrap_or_default();
        let members = self.members.values().map(|member| member.to_record(protocol, assignment(member)));
        let value = ClassicGroupValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation_id: self.generation_id,
            protocol: self.protocol_name.clone(),
            leader: self.leader.clone(),
            state_timestamp_ms: self.state_timestamp_ms.unwrap_or(-1),
            members: members.collect(),
        };
        Record::ClassicGroup(Arc::clone(&self.id), Some(value))
    }

    /// Builds the record of a newly created group, before its first generation.
    pub(crate) fn to_empty_record(&self) -> Record {
        let value = ClassicGroupValue {
            protocol_type: Arc::from(""),
            generation_id: 0,
            protocol: None,
            leader: None,
            state_timestamp_ms: self.state_timestamp_ms.unwrap_or(-1),
            members: Vec::new(),
        };
        Record::ClassicGroup(Arc::clone(&self.id), Some(value))
    }

    /// Starts the session timers, and rebalances the group if it exceeds `group.max.size`.
    pub(crate) fn loaded(&mut self, ctx: &mut HandlerContext<'_>) {
        for member_id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.extend_session(ctx, &member_id);
        }
        if self.members.len() > ctx.settings.broker.group_max_size {
            self.prepare_rebalance(ctx);
        }
    }

    /// Fails all deferred JoinGroup and SyncGroup requests, on unload or on a protocol upgrade.
    pub(crate) fn fail_all_deferred(&mut self, ctx: &mut HandlerContext<'_>, error: ErrorCode) {
        for member in self.members.values_mut() {
            if let Some(token) = member.awaiting_join.take() {
                ctx.join_reply(token, JoinReply::refused(error, Arc::clone(&member.id)));
            }
            if let Some(token) = member.awaiting_sync.take() {
                ctx.sync_reply(token, SyncReply::refused(error));
            }
        }
        self.joining = 0;
    }

    /// Returns a member's metadata for the selected protocol, or for its preferred one if none is selected.
    pub(crate) fn metadata_of(&self, member: &Member) -> Bytes {
        let first = member.protocols.first().map(|(name, _)| Arc::clone(name));
        let protocol = self.protocol_name.clone().or(first).unwrap_or_default();
        member.metadata(&protocol)
    }

    /// Adds a member of the consumer group that is being downgraded.
    pub(crate) fn add_downgraded(&mut self, member: Member) {
        self.add(member, consumer_protocol::PROTOCOL_TYPE);
    }

    /// Marks a downgraded group stable, with the consumer group's epoch as its generation.
    pub(crate) fn complete_downgrade(&mut self, generation_id: i32, at: TimestampMs) {
        self.generation_id = generation_id;
        self.protocol_name = self.select_protocol();
        self.transition_to(State::Stable, at);
        self.read_subscriptions();
    }
}
