//! The DescribeGroups view and the memory estimate of a classic group.

use super::state::{Group, State};
use crate::footprint::{FIRST_MEMBER_BYTES, MEMBER_BYTES, NAME_BYTES};
use bytes::Bytes;
use std::sync::Arc;

/// One group of a DescribeGroups response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// Kafka's name of the state, or `Dead` for an unknown group.
    pub state: &'static str,
    /// Empty for a group that only commits offsets.
    pub protocol_type: Arc<str>,
    /// The selected assignor; empty unless the group is stable.
    pub protocol: Arc<str>,
    pub members: Vec<DescribedMember>,
}

/// A member in a DescribeGroups response. Metadata and assignment are empty unless the group is stable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    pub member_id: Arc<str>,
    pub group_instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

impl GroupDescription {
    /// The description of a group that does not exist.
    #[must_use]
    pub fn dead() -> Self {
        Self { state: "Dead", protocol_type: Arc::from(""), protocol: Arc::from(""), members: Vec::new() }
    }
}

impl Group {
    /// Estimates the memory of all members, including pending ones.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.members.len().min(1) * FIRST_MEMBER_BYTES
            + self.members.values().map(super::Member::memory_bytes).sum::<usize>()
            + self.pending_join.len() * MEMBER_BYTES
            + self.subscribed_topics.as_ref().map_or(0, |topics| topics.len() * NAME_BYTES)
            + self.protocol_type().map_or(0, str::len)
    }

    #[must_use]
    pub fn describe(&self) -> GroupDescription {
        let stable = self.state == State::Stable;
        let protocol = self.protocol_name.clone().filter(|_| stable).unwrap_or_default();
        let members = self.members.values().map(|member| DescribedMember {
            member_id: Arc::clone(&member.id),
            group_instance_id: member.instance_id.clone(),
            client_id: Arc::clone(&member.client_id),
            client_host: Arc::clone(&member.client_host),
            metadata: if stable { member.metadata(&protocol) } else { Bytes::new() },
            assignment: if stable { member.assignment.clone() } else { Bytes::new() },
        });
        GroupDescription {
            state: self.state.name(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            members: members.collect(),
            protocol,
        }
    }
}
