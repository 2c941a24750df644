//! The mirror operations of the ClusterAdmin API. Topics are named by regular expressions that match a whole name.

use super::{HandoverReport, HandoverRequest, MirrorStatus, TopicOrigin};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The settings of a mirror, including its credentials. `Debug` shows only the keys.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Properties(pub BTreeMap<String, String>);

impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRequest {
    /// Reports on one mirror, or on all.
    Describe {
        #[serde(default)]
        name: Option<String>,
    },
    /// Lists the topics that are or were mirrored into this cluster.
    DescribeOrigins {},
    Alter {
        name: String,
        action: MirrorAction,
        /// The token with which an earlier refusal has named the records that the action discards.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        consent: Option<String>,
    },
    HandOver {
        name: String,
        request: HandoverRequest,
    },
}

/// A change of a mirror. Repeating one has no further effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorAction {
    /// Connects to the source and stores the mirror. Nothing is copied before `Start`.
    Create {
        config: Properties,
    },
    /// Replaces all settings. The source must be reachable, and be the same cluster.
    Update {
        config: Properties,
    },
    /// Copies the matching topics, including those that the source creates later.
    Start {
        topics: Vec<String>,
        #[serde(default)]
        existing: ExistingTopics,
    },
    /// Without `topics`, this also suspends the copying of new topics, settings, offsets and ACLs.
    Pause {
        topics: Vec<String>,
    },
    /// Without `topics`, this resumes everything.
    Resume {
        topics: Vec<String>,
    },
    /// Retries the failed partitions. With `truncate`, they first discard what differs from the source.
    Recover {
        topics: Vec<String>,
        truncate: bool,
    },
    /// Makes the topics writable together, once they are complete and the source is quiet.
    Promote {
        topics: Vec<String>,
        quiet_period_ms: u64,
    },
    CancelPromotion {
        topics: Vec<String>,
    },
    /// Makes the topics writable without contacting the source.
    Stop {
        topics: Vec<String>,
    },
    /// Fails while a topic is not stopped.
    Delete {},
}

/// The treatment of a selected topic that is writable in this cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExistingTopics {
    /// The topic is left alone.
    #[default]
    Keep,
    /// A topic that the source has mirrored from this cluster and promoted becomes its mirror in turn. The request
    /// fails if that would discard records.
    Align,
    /// Like `Align`, and discards the records that exist only here. This also undoes a promotion in this cluster.
    /// Only the end of a drill, and the failback after a failover, discard records without a consent.
    Truncate,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorResponse {
    Mirrors(Vec<MirrorStatus>),
    Origins(Vec<TopicOrigin>),
    Handover(Box<HandoverReport>),
    /// The topics that an action matched, and what it had to leave out.
    Altered {
        topics: Vec<String>,
        warnings: Vec<String>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        left_out: Vec<String>,
    },
}
