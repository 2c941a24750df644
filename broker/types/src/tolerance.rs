//! Describes what the loss of a zone, a broker or a disk would stop. `ottla_metadata::tolerance` computes it.
//!
//! The serde names are part of the ClusterAdmin API, and of the output of `ottla cluster health`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The answer for a whole cluster. The loss of a domain that has no risk stops nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tolerance {
    /// The racks of the brokers and controllers. Without any, the effect of a zone's loss is unknown.
    pub zones: Vec<String>,
    /// The nodes without a rack. If others have one, these are assumed to share a zone.
    pub without_rack: Vec<i32>,
    /// Sorted by cause, and then by domain.
    pub risks: Vec<Risk>,
}

/// The things that the loss of one domain would stop for one cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Risk {
    pub domain: Domain,
    pub cause: Cause,
    /// The metadata quorum would lose its majority.
    pub stops_quorum: bool,
    /// The partitions of internal topics that would fall below their minimum ISR, which stops their coordinators.
    pub coordinators: usize,
    /// The other partitions that would fall below their minimum ISR.
    pub partitions: usize,
    /// Those of `partitions` that would have no in-sync replica left, and so no leader.
    #[serde(default)]
    pub offline: usize,
    /// Some of those other partitions, in the form `a-0, a-1, b-0 and 7 more`.
    pub examples: String,
}

/// Something that fails as a whole.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Domain {
    /// All nodes of a rack, or all that have none.
    Zone {
        rack: Option<String>,
    },
    Broker {
        broker: i32,
    },
    /// One of a broker's several log directories. The loss of an only directory is the loss of the broker.
    Disk {
        broker: i32,
        directory: String,
    },
}

impl Domain {
    #[must_use]
    pub const fn is_zone(&self) -> bool {
        matches!(self, Self::Zone { .. })
    }

    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Zone { .. } => "zone",
            Self::Broker { .. } => "broker",
            Self::Disk { .. } => "disk",
        }
    }

    /// Tells the domain from others of its kind.
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            Self::Zone { rack } => rack.clone().unwrap_or_else(|| "(no rack)".to_owned()),
            Self::Broker { broker } => broker.to_string(),
            Self::Disk { broker, directory } => format!("{directory} of broker {broker}"),
        }
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}

/// The reason why a loss would stop something, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The controller can choose better voters.
    Voters,
    /// An outage forced replicas into too few zones, and they have not been moved back.
    Displaced,
    /// A user or an earlier release assigned replicas to too few zones.
    Assignment,
    /// The layout tolerates the loss, but replicas or voters that it relies on are down or out of sync.
    Degraded,
    /// The cluster has too few zones for any layout to tolerate the loss.
    TooFewZones,
    /// The cluster has too few brokers for any layout to tolerate the loss.
    TooFewBrokers,
    /// A topic has no more replicas than its minimum ISR.
    ReplicationFactor,
    /// A topic is restricted to too few racks.
    AllowedRacks,
    /// An administrator has chosen the voters.
    ChosenVoters,
    /// A cause that a newer version introduced.
    #[serde(other)]
    Other,
}

impl Cause {
    /// The same text as in JSON, for use as a label.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Voters => "voters",
            Self::Displaced => "displaced",
            Self::Assignment => "assignment",
            Self::Degraded => "degraded",
            Self::TooFewZones => "too_few_zones",
            Self::TooFewBrokers => "too_few_brokers",
            Self::ReplicationFactor => "replication_factor",
            Self::AllowedRacks => "allowed_racks",
            Self::ChosenVoters => "chosen_voters",
            Self::Other => "other",
        }
    }

    /// True if the cluster's own choice falls short of what it can do. Only such a cause fails the health check.
    #[must_use]
    pub const fn is_fault(self) -> bool {
        matches!(self, Self::Voters | Self::Displaced)
    }

    /// True if other voters or another assignment remove the risk, with the same brokers and settings.
    #[must_use]
    pub const fn is_repairable(self) -> bool {
        self.is_fault() || matches!(self, Self::Assignment)
    }

    /// True if the risk follows from the size of the cluster or from a setting, and lasts until that changes.
    #[must_use]
    pub const fn is_by_design(self) -> bool {
        !self.is_repairable() && !matches!(self, Self::Degraded | Self::Other)
    }

    /// Completes the sentence "The loss would stop something because ...".
    #[must_use]
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Voters => "the voters are not spread",
            Self::Displaced => "an outage forced replicas into too few zones",
            Self::Assignment => "replicas are assigned to too few zones",
            Self::Degraded => "replicas or voters are down or out of sync",
            Self::TooFewZones => "there are too few zones",
            Self::TooFewBrokers => "there are too few brokers",
            Self::ReplicationFactor => "topics have no spare replica",
            Self::AllowedRacks => "topics are restricted to too few racks",
            Self::ChosenVoters => "an administrator has chosen the voters",
            Self::Other => "of a cause that this version does not know",
        }
    }

    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Voters => {
                "wait for the controller to move the votes; if it does not, finish the upgrade and check `ottla \
                 cluster quorum`"
            }
            Self::Displaced => {
                "wait for the plan auto/repair in `ottla cluster plans`; if ottla.placement.repair.enable is \
                 false, run `ottla cluster rebalance --execute`"
            }
            Self::Assignment => "`ottla cluster rebalance --execute`",
            Self::Degraded => {
                "start the missing brokers or repair their disks, and wait until they are in sync"
            }
            Self::TooFewZones => {
                "for production, use at least three zones; a zone may hold only the replicas that \
                 min.insync.replicas can spare, so some topics need more zones or other settings"
            }
            Self::TooFewBrokers => {
                "for production, run at least three brokers, and more than min.insync.replicas"
            }
            Self::ReplicationFactor => {
                "give these topics more replicas than min.insync.replicas, with `ottla topic alter TOPIC \
                 --replication-factor N`"
            }
            Self::AllowedRacks => {
                "allow more racks in ottla.placement.racks, then `ottla cluster rebalance --execute`"
            }
            Self::ChosenVoters => {
                "choose voters in three zones, with `kafka-metadata-quorum.sh add-controller`"
            }
            Self::Other => "run `ottla cluster health` with the version of the brokers",
        }
    }
}

/// The settings that decide where the replicas of a topic may be, and how many of them it needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRules {
    pub min_insync_replicas: usize,
    /// The value of `ottla.placement.racks`; empty if all racks are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub racks: Vec<String>,
    /// The topic is older than the default replication, and has fewer copies than that would give it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_weak: bool,
}
