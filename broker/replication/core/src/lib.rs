//! The state machines of partition replication.
//!
//! [`Leader`] maintains the ISR and the high watermark. [`Follower`] tracks one replica's fetch position and
//! truncation. [`Fetcher`] groups the followers of one leader broker into fetch requests. None of them acts
//! on a stale leader epoch; each module lists its further invariants.

pub mod fetch_session;
mod fetcher;
mod follower;
mod follower_lag;
mod leader;
pub mod move_throttle;
mod partition_state;
pub mod round_pace;
pub mod streams;

pub use fetcher::{Fetcher, FetcherConfig};
pub use follower::{
    FetchResult, Follower, FollowerEffect, FollowerLog, InitialFetchState, LeaderOffsets, truncation_offset,
};
pub use follower_lag::{FollowerLags, Lag};
pub use leader::{
    Ack, AckState, AlterPartition, AppendRefused, Effect, FetchRefused, FollowerFetch, FollowerProgress,
    IsrMember, Leader, LeaderConfig, LogPosition,
};
pub use partition_state::{
    BrokerLiveness, Brokers, EpochEnd, InvalidEpoch, UpdateResult, check_leader_epoch, diverging,
};
