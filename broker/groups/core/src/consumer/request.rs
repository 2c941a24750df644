//! Version-independent requests and replies of ConsumerGroupHeartbeat and ConsumerGroupDescribe.

use super::member::OwnedPartitions;
use crate::classic::Client;
use crate::records::TopicNames;
use ottla_types::{TopicId, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The epoch with which a member joins.
pub const JOIN_EPOCH: i32 = 0;
/// The epoch with which a member leaves permanently.
pub const LEAVE_EPOCH: i32 = -1;
/// The epoch with which a static member leaves temporarily.
pub const LEAVE_STATIC_EPOCH: i32 = -2;

pub type Partitions = BTreeMap<TopicId, BTreeSet<i32>>;

/// A predicate on topic names.
#[derive(Clone, Copy)]
pub struct TopicFilter<'a>(pub &'a (dyn Fn(&str) -> bool + Sync));

impl std::fmt::Debug for TopicFilter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TopicFilter")
    }
}

/// A ConsumerGroupHeartbeat, versions 0 and 1. A field that is `None` is unchanged since the last heartbeat.
#[derive(Debug, Clone)]
pub struct HeartbeatRequest<'a> {
    pub group_id: &'a str,
    /// Empty only in version 0, where the coordinator generates the id.
    pub member_id: &'a str,
    /// The current epoch, [`JOIN_EPOCH`], [`LEAVE_EPOCH`] or [`LEAVE_STATIC_EPOCH`].
    pub member_epoch: i32,
    pub instance_id: Option<&'a str>,
    pub rack_id: Option<&'a str>,
    /// The time allowed for revoking partitions; -1 if unchanged.
    pub rebalance_timeout_ms: i32,
    pub subscribed_topics: Option<Vec<&'a str>>,
    /// An RE2 expression that must match entire topic names. An empty string removes it (version 1).
    pub subscribed_regex: Option<&'a str>,
    /// The topics that the sender may describe. A regular expression matches no others.
    pub visible_topics: TopicFilter<'a>,
    pub server_assignor: Option<&'a str>,
    pub owned: Option<Partitions>,
    pub client: Client<'a>,
    /// A random value, used if a member id has to be generated.
    pub fresh_id: Uuid,
}

impl HeartbeatRequest<'_> {
    pub(super) const fn is_full(&self) -> bool {
        self.member_epoch == JOIN_EPOCH
            || (self.rebalance_timeout_ms != -1
                && (self.subscribed_topics.is_some() || self.subscribed_regex.is_some())
                && self.owned.is_some())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatReply {
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// The member's new assignment; `None` if unchanged.
    pub assignment: Option<Partitions>,
}

impl HeartbeatReply {
    /// True if the reply changes nothing for a member at `member_epoch`, and so depends on no new record.
    #[must_use]
    pub fn only_confirms(&self, member_epoch: i32) -> bool {
        member_epoch > JOIN_EPOCH && self.member_epoch == member_epoch && self.assignment.is_none()
    }
}

/// One group of a ConsumerGroupDescribe response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub state: &'static str,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<DescribedMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    pub member_id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub member_epoch: i32,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub subscribed_topics: TopicNames,
    pub subscribed_regex: Option<Arc<str>>,
    pub assignment: Partitions,
    pub target: Partitions,
    /// Version 1 encodes this as member type 0 (classic) or 1 (consumer).
    pub is_classic: bool,
}

pub(super) fn without_epochs(owned: &OwnedPartitions) -> Partitions {
    owned.iter().map(|(topic, partitions)| (*topic, partitions.keys().copied().collect())).collect()
}
