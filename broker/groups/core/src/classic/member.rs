//! A member of a classic group.

use crate::context::Token;
use crate::footprint::{MEMBER_BYTES, protocol_bytes};
use crate::records::{ClassicMemberValue, ClassicMetadata, MemberValue};
use bytes::Bytes;
use ottla_metadata::diagnostics::MemberName;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct Member {
    pub id: Arc<str>,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// Supported protocols with their metadata, in order of preference. A reload keeps only the selected one.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// The opaque assignment from the group leader.
    pub assignment: Bytes,
    /// The member's deferred JoinGroup request.
    pub(super) awaiting_join: Option<Token>,
    /// The member's deferred SyncGroup request.
    pub(super) awaiting_sync: Option<Token>,
    /// True until the member's first generation. A new member can expire while its JoinGroup is deferred,
    /// because the client may have disconnected.
    pub(super) is_new: bool,
}

impl Member {
    pub(super) fn name(&self) -> MemberName {
        MemberName {
            id: self.id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let protocols: usize =
            self.protocols.iter().map(|(name, metadata)| protocol_bytes(name, metadata)).sum();
        MEMBER_BYTES
            + self.id.len()
            + self.client_id.len()
            + self.instance_id.as_deref().map_or(0, str::len)
            + self.assignment.len()
            + protocols
    }

    pub(super) fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|(name, _)| **name == *protocol);
        found.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    /// True if the protocols and their metadata are unchanged.
    pub(super) fn matches(&self, protocols: &[(&str, Bytes)]) -> bool {
        self.protocols.len() == protocols.len()
            && self.protocols.iter().zip(protocols).all(|(own, other)| *own.0 == *other.0 && own.1 == other.1)
    }

    /// A member cannot send heartbeats while it waits for a response, so the wait keeps it alive.
    pub(super) const fn satisfies_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    pub(super) fn from_record(value: &ClassicMemberValue, protocol: &Arc<str>) -> Self {
        let rebalance_timeout_ms = match value.rebalance_timeout_ms {
            -1 => value.session_timeout_ms,
            timeout_ms => timeout_ms,
        };
        Self {
            id: Arc::clone(&value.member_id),
            instance_id: value.group_instance_id.clone(),
            client_id: Arc::clone(&value.client_id),
            client_host: Arc::clone(&value.client_host),
            rebalance_timeout_ms,
            session_timeout_ms: value.session_timeout_ms,
            protocols: vec![(Arc::clone(protocol), value.subscription.clone())],
            assignment: value.assignment.clone(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        }
    }

    pub(crate) fn from_consumer(
        id: &Arc<str>,
        metadata: &MemberValue,
        classic: &ClassicMetadata,
        assignment: Bytes,
    ) -> Self {
        Self {
            id: Arc::clone(id),
            instance_id: metadata.instance_id.clone(),
            client_id: Arc::clone(&metadata.client_id),
            client_host: Arc::clone(&metadata.client_host),
            rebalance_timeout_ms: metadata.rebalance_timeout_ms,
            session_timeout_ms: classic.session_timeout_ms,
            protocols: classic.protocols.clone(),
            assignment,
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        }
    }

    pub(super) fn to_record(&self, protocol: &str, assignment: Bytes) -> ClassicMemberValue {
        ClassicMemberValue {
            member_id: Arc::clone(&self.id),
            group_instance_id: self.instance_id.clone(),
            client_id: Arc::clone(&self.client_id),
            client_host: Arc::clone(&self.client_host),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: self.metadata(protocol),
            assignment,
        }
    }
}
