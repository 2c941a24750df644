//! The metadata records for move plans, which require metadata version 4, and for their causes.

use bytes::Bytes;

/// Creates a plan, or replaces everything but its moves.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MovePlan {
    #[prost(uint64, tag = "1")]
    pub plan_id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub reason: String,
    #[prost(enumeration = "PlanState", tag = "4")]
    pub state: i32,
    #[prost(uint32, optional, tag = "5")]
    pub max_moves: Option<u32>,
    #[prost(uint64, optional, tag = "6")]
    pub bytes_per_second: Option<u64>,
    #[prost(uint32, tag = "7")]
    pub halvings: u32,
    #[prost(uint32, tag = "8")]
    pub done: u32,
    #[prost(uint32, tag = "9")]
    pub skipped: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum PlanState {
    Running = 0,
    Paused = 1,
    Completed = 2,
    Cancelled = 3,
}

/// Adds a move to a plan, or advances it to another stage.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MoveChange {
    #[prost(uint64, tag = "1")]
    pub plan_id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub topic_id: Bytes,
    #[prost(int32, tag = "3")]
    pub partition: i32,
    #[prost(enumeration = "MoveStage", tag = "4")]
    pub stage: i32,
    #[prost(int32, repeated, tag = "5")]
    pub original: Vec<i32>,
    #[prost(int32, repeated, tag = "6")]
    pub target: Vec<i32>,
}

/// A move in one of the last two stages is only counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum MoveStage {
    Pending = 0,
    Moving = 1,
    Done = 2,
    Skipped = 3,
}

/// Deletes a plan with its moves.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveMovePlan {
    #[prost(uint64, tag = "1")]
    pub plan_id: u64,
}

/// Remembers where a partition that an outage has displaced belongs. Requires metadata version 6.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IntendedReplicas {
    #[prost(bytes = "bytes", tag = "1")]
    pub topic_id: Bytes,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The replicas, preferred leader first. An empty list removes the intention.
    #[prost(int32, repeated, tag = "3")]
    pub replicas: Vec<i32>,
}
