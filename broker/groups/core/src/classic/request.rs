//! Version-independent requests and replies of JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use crate::context::Token;
use bytes::Bytes;
use ottla_types::{ErrorCode, Uuid};
use std::sync::Arc;

/// The sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Client<'a> {
    /// The `client.id`, which may be empty.
    pub id: &'a str,
    /// The peer address in Kafka's format, such as `/10.1.2.3`.
    pub host: &'a str,
}

/// A JoinGroup, versions 0 to 9.
#[derive(Debug, Clone)]
pub struct JoinRequest<'a> {
    /// Identifies the request if its reply is deferred.
    pub token: Token,
    pub group_id: &'a str,
    /// Empty for a member that has no id yet.
    pub member_id: &'a str,
    /// Set by static members, from version 5 on.
    pub group_instance_id: Option<&'a str>,
    pub client: Client<'a>,
    /// For example `consumer` or `connect`.
    pub protocol_type: &'a str,
    /// Protocols in the order the member prefers them, with its metadata for each.
    pub protocols: Vec<(&'a str, Bytes)>,
    pub session_timeout_ms: i32,
    /// Negative in version 0, where the session timeout applies instead.
    pub rebalance_timeout_ms: i32,
    /// From version 4 on, a new member must rejoin with its assigned id before it is added (KIP-394).
    pub requires_known_member_id: bool,
    /// From version 9 on, the coordinator can ask the leader to skip the assignment (KIP-814).
    pub supports_skipping_assignment: bool,
    /// A random value, used if a member id has to be generated.
    pub fresh_id: Uuid,
}

impl JoinRequest<'_> {
    pub(crate) const fn rebalance_timeout_ms(&self) -> i32 {
        if self.rebalance_timeout_ms < 0 { self.session_timeout_ms } else { self.rebalance_timeout_ms }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinReply {
    pub error: ErrorCode,
    /// The id that the member must use in its next request.
    pub member_id: Arc<str>,
    /// Set to -1 on error.
    pub generation_id: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol_name: Option<Arc<str>>,
    /// The leader's member id; empty on error.
    pub leader: Arc<str>,
    /// True if the leader must keep the existing assignment (KIP-814).
    pub skip_assignment: bool,
    /// Empty except in the leader's reply.
    pub members: Vec<JoinedMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: Arc<str>,
    pub group_instance_id: Option<Arc<str>>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
}

impl JoinReply {
    /// Builds an error reply. The client adopts `member_id` as its id.
    #[must_use]
    pub fn refused(error: ErrorCode, member_id: impl Into<Arc<str>>) -> Self {
        Self {
            error,
            member_id: member_id.into(),
            generation_id: -1,
            protocol_type: None,
            protocol_name: None,
            leader: Arc::from(""),
            skip_assignment: false,
            members: Vec::new(),
        }
    }
}

/// A SyncGroup, versions 0 to 5.
#[derive(Debug, Clone)]
pub struct SyncRequest<'a> {
    /// Identifies the request if its reply is deferred.
    pub token: Token,
    pub group_id: &'a str,
    pub member_id: &'a str,
    pub group_instance_id: Option<&'a str>,
    pub generation_id: i32,
    /// Must match the group's protocol type if set (from version 5).
    pub protocol_type: Option<&'a str>,
    /// Must match the selected protocol if set (from version 5).
    pub protocol_name: Option<&'a str>,
    /// Assignments by member id, which only the leader sends.
    pub assignments: Vec<(&'a str, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncReply {
    pub error: ErrorCode,
    pub protocol_type: Option<Arc<str>>,
    pub protocol_name: Option<Arc<str>>,
    pub assignment: Bytes,
}

impl SyncReply {
    #[must_use]
    pub const fn refused(error: ErrorCode) -> Self {
        Self { error, protocol_type: None, protocol_name: None, assignment: Bytes::new() }
    }
}

/// A Heartbeat, versions 0 to 4.
#[derive(Debug, Clone, Copy)]
pub struct HeartbeatRequest<'a> {
    pub group_id: &'a str,
    pub member_id: &'a str,
    pub group_instance_id: Option<&'a str>,
    pub generation_id: i32,
}

#[derive(Debug, Clone, Copy)]
pub struct LeavingMember<'a> {
    /// Empty if an administrator removes a static member by its instance id.
    pub member_id: &'a str,
    pub group_instance_id: Option<&'a str>,
}

impl LeavingMember<'_> {
    pub(crate) fn result(&self, error: ErrorCode) -> LeaveResult {
        LeaveResult {
            member_id: Arc::from(self.member_id),
            group_instance_id: self.group_instance_id.map(Arc::from),
            error,
        }
    }
}

/// A LeaveGroup, versions 0 to 5.
#[derive(Debug, Clone)]
pub struct LeaveRequest<'a> {
    pub group_id: &'a str,
    /// One member up to version 2, any number after.
    pub members: Vec<LeavingMember<'a>>,
}

/// The result for one member of a LeaveGroup request. The ids echo those in the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveResult {
    pub member_id: Arc<str>,
    pub group_instance_id: Option<Arc<str>>,
    pub error: ErrorCode,
}
