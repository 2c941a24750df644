//! The traffic, sizes and lag that one broker knows. A client adds up the reports of all brokers.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of values in a [`Series`].
pub const POINTS: usize = 120;
/// A broker forgets a declaration of managed names unless it is repeated within this time.
pub const MANAGED_LIFETIME_MS: u64 = 3_600_000;

/// Means over equal intervals, the latest last. `None` stands for an interval without a measurement.
pub type Series = Vec<Option<u64>>;
/// The `namespace/name` of a Kubernetes resource, by the name of the topic or user that it manages.
pub type ManagedResources = BTreeMap<String, String>;

/// Selects the part of an [`Activity`] that is filled in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    /// Reports one topic with the sizes of its partitions, or all topics without.
    Topics {
        name: Option<String>,
    },
    /// Reports the groups, or the first of very many: those with members, and then those with the most lag.
    Groups {},
    /// Like [`Self::Groups`], for the groups that match. Brokers up to 0.5.0 do not know this query.
    MatchingGroups {
        /// The groups must read this topic, and only their lag there is reported.
        topic: Option<String>,
        /// Their id, type or state must contain this text, in any case.
        text: String,
    },
    /// Reports the history of one topic, or of all that the client may describe.
    Traffic {
        topic: Option<String>,
        period: Period,
    },
    Lag {
        group: String,
        period: Period,
    },
    /// Reports what a client cannot derive from the offsets of a consumer group.
    Progress {
        group: String,
    },
    /// Reports where a topic's partitions would start under this `retention.ms` and `retention.bytes`. Brokers up to
    /// 0.5.0 do not know this query.
    Retention {
        topic: String,
        ms: i64,
        bytes: i64,
    },
    Managed {
        kind: ManagedKind,
        names: Vec<String>,
    },
}

/// The time that a [`Series`] covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Period {
    TenMinutes,
    TwoHours,
    Day,
}

impl Period {
    pub const ALL: [Self; 3] = [Self::TenMinutes, Self::TwoHours, Self::Day];

    /// The interval of one value.
    #[must_use]
    pub const fn step_ms(self) -> u64 {
        match self {
            Self::TenMinutes => 5_000,
            Self::TwoHours => 60_000,
            Self::Day => 720_000,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ManagedKind {
    Topic,
    User,
}

/// The response to a [`Query`]. It covers only the topics and groups that the client may describe.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    pub topics: Vec<TopicActivity>,
    pub groups: Vec<GroupActivity>,
    /// The number of further groups, for which the broker's memory limit leaves no room in a response.
    pub groups_left_out: usize,
    /// The number of `groups` whose lag was not measured, for the same reason.
    pub groups_unmeasured: usize,
    /// Bytes per second from producers.
    pub bytes_in: Series,
    /// Bytes per second to consumers.
    pub bytes_out: Series,
    /// The latency of all Produce requests. It needs Describe on the cluster.
    pub produce_p50_us: Series,
    pub produce_p99_us: Series,
    pub lag: Series,
    pub progress: GroupProgress,
    /// The first retained offset of each partition that the broker leads, unless some of its records are in a bucket.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub retained_from: BTreeMap<i32, i64>,
    pub managed: ManagedResources,
    /// The time since the managed names were declared; `None` if the broker has no declaration.
    pub managed_age_ms: Option<u64>,
}

/// The partitions of a topic that one broker leads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicActivity {
    pub name: String,
    pub bytes: u64,
    /// The readable offsets, which include markers and the gaps of compaction.
    pub offsets: u64,
    /// Bytes per second in and out; `None` for a topic beyond `ottla.metrics.topics.max`.
    pub traffic: Option<[u64; 2]>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub partition_bytes: BTreeMap<i32, u64>,
    /// These three are reported only for a query of one topic.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_mirrored: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_read_only: bool,
    /// Its `cleanup.policy` lacks `delete`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub refuses_deletion: bool,
}

/// A group that one broker coordinates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupActivity {
    pub id: String,
    pub kind: String,
    pub state: String,
    pub members: usize,
    /// The unread or unfinished records of each topic that it reads; `None` if unknown.
    pub lags: Vec<(String, Option<u64>)>,
    /// The topics whose lag leaves out a partition that has records, but no valid offset of the group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics_lacking_offsets: Vec<String>,
    /// The group also reads topics that the client may not describe.
    pub has_hidden_topics: bool,
}

/// The facts about a group's lag that its coordinator knows, besides the committed offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupProgress {
    /// Topic, partition and high watermark, where the group has no record left to process.
    pub finished: Vec<(String, i32, i64)>,
    /// The partitions of its subscription in which it has no offset.
    pub uncommitted: Vec<(String, i32)>,
    /// The topics in which it has offsets, although its members subscribe only to others.
    pub left_topics: Vec<String>,
    /// The group also reads topics that the client may not describe.
    pub has_hidden_topics: bool,
}

/// Merges `other` into `series`. A value that only one of them has is kept.
pub fn merge(series: &mut Series, other: &Series, combine: fn(u64, u64) -> u64) {
    series.resize(POINTS, None);
    for (value, other) in series.iter_mut().zip(other) {
        *value = value.iter().chain(other).copied().reduce(combine);
    }
}
