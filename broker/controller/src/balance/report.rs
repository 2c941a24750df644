//! The messages between a broker and the balancer. Their serde names are part of the inter-broker protocol.

use super::History;
use crate::Request;
use ottla_types::balance::{Answer, Approval, Query};
use ottla_types::{BrokerId, TopicIdPartition};
use serde::{Deserialize, Serialize};

pub type Histories = Vec<(TopicIdPartition, History)>;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Call {
    Report(Report),
    Query(Query),
    /// Asks for the request that executes a proposal. The caller audits and submits it.
    Prepare(Approval),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// The broker keeps these for the next controller.
    Histories(Histories),
    Answer(Answer),
    Request(Box<Request>),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub broker: BrokerId,
    /// The value of `ottla.balance.weight`.
    pub weight: u32,
    /// `None` unless every log directory could be measured.
    pub volumes: Option<Volumes>,
    /// The bytes of replicas that the broker leads or is receiving.
    pub sizes: Vec<(TopicIdPartition, u64)>,
    /// The replicas that had traffic in the last interval. `None` if that was reported before, or is not over yet.
    pub traffic: Option<Vec<(TopicIdPartition, Traffic)>>,
    /// What an earlier controller has left with the broker.
    pub histories: Histories,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volumes {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

/// The bytes per second of a partition's clients. Replication follows from these and the number of replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub produced: u64,
    pub read_from_leader: u64,
    pub read_from_followers: u64,
    /// Some of the readers are share groups.
    pub is_queue: bool,
}

impl Traffic {
    pub(super) fn combine(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            produced: combine(self.produced, other.produced),
            read_from_leader: combine(self.read_from_leader, other.read_from_leader),
            read_from_followers: combine(self.read_from_followers, other.read_from_followers),
            is_queue: self.is_queue || other.is_queue,
        }
    }

    #[must_use]
    pub const fn total(self) -> u64 {
        self.produced + self.read_from_leader + self.read_from_followers
    }
}
