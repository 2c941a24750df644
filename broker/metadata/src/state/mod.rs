//! The cluster metadata: the records of the metadata log and the image built from them.
//!
//! Each entry of the quorum's log is a batch of [`MetadataRecord`]s. Replaying them in order yields the same
//! [`Image`] on every broker.
//!
//! Invariants:
//! - Replay depends on the records alone.
//! - A snapshot followed by the later records yields the same image as the whole log.
//! - An unknown record is an error and is never skipped.

mod access_keys;
mod acl_record;
mod acls;
mod backups;
mod batch;
mod broker_ids;
#[cfg(test)]
mod compatibility;
mod config;
mod delta;
mod diff;
mod error;
pub mod feature;
pub mod footprint;
mod handovers;
mod image;
mod invariants;
mod leader_and_isr;
mod membership;
mod mirror_cleanup;
mod mirror_record;
mod mirrors;
mod move_plans;
mod move_record;
mod placement;
mod quota_record;
pub mod record;
mod replay;
mod replica_defaults;
mod replica_index;
mod resource;
mod scram;
mod snapshot;
mod stray;
#[cfg(test)]
mod tests;
mod tiers;

pub use acls::Acls;
pub use batch::{DecodeError, FORMAT_VERSION, decode, encode};
pub use broker_ids::BrokerIds;
pub use config::{ConfigSource, ConfigSynonym, MIN_INSYNC_REPLICAS, StaticSettings};
pub use delta::ImageDelta;
pub use error::ReplayError;
pub use image::{BrokerImage, Image, LOST_DIRECTORY, PartitionImage, Permit, TopicImage};
pub use leader_and_isr::LeaderAndIsr;
pub use membership::{Membership, NodeId};
pub use mirrors::{MirrorImage, MirrorTopicImage, Mirrored};
pub use move_plans::{MoveImage, MovePlanImage};
pub use placement::DirectoryLoad;
pub use record::MetadataRecord;
pub use replica_defaults::{DEFAULT_MIN_ISR, DefaultFactor, LIMITED_FACTOR, SAFE_FACTOR};
pub use resource::{ConfigResource, ConfigResourceKind};
pub use scram::ScramUser;
pub use stray::{LocalLog, LogDisposition};
