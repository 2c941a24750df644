//! Estimates the memory that a broker needs for the metadata and for its replicas, in constant time.

use super::{ConfigResource, Image};
use crate::memory::Use;
use ottla_types::BrokerId;
use ottla_types::quota::QuotaEntity;
use ottla_types::scram::ScramCredential;
use std::collections::BTreeMap;

/// A text is in the image, in the Raft log and its snapshot, and twice in the next snapshot while that is written.
pub(super) const TEXT_COPIES: usize = 5;
const TOPIC_BYTES: usize = 512;
/// A failover can change every partition at once. Its records and a second copy of the partition then exist too.
const PARTITION_BYTES: usize = 640;
/// The metadata of a replica on any broker.
const ASSIGNMENT_BYTES: usize = 96;
/// The log and the replication state of a replica, on its own broker.
pub const REPLICA_BYTES: usize = 4_608;
/// The resolved settings and the registration of a topic, on each broker that has a replica of it.
const HOSTED_TOPIC_BYTES: usize = 1_024;
const RESOURCE_BYTES: usize = 768;
const SETTING_BYTES: usize = 96;
/// Any number has at most this length, so that changing one never needs memory.
const MIN_VALUE_BYTES: usize = 20;
const CREDENTIAL_BYTES: usize = 1_536;
const QUOTA_ENTITY_BYTES: usize = 768;

pub const fn topic_bytes(name: &str) -> usize {
    TOPIC_BYTES + 2 * TEXT_COPIES * name.len()
}

/// The metadata of partitions that have `replicas` in all.
pub const fn partition_bytes(partitions: usize, replicas: usize) -> usize {
    partitions * PARTITION_BYTES + replicas * ASSIGNMENT_BYTES
}

pub fn setting_bytes(resource: &ConfigResource, settings: &BTreeMap<String, String>) -> usize {
    let texts = settings
        .iter()
        .map(|(key, value)| resource.name.len() + key.len() + value.len().max(MIN_VALUE_BYTES));
    let bytes: usize = texts.map(|text| SETTING_BYTES + TEXT_COPIES * text).sum();
    if settings.is_empty() { 0 } else { RESOURCE_BYTES + bytes }
}

/// A secret is part of the fixed size.
pub const fn access_key_bytes(user: &str) -> usize {
    CREDENTIAL_BYTES + TEXT_COPIES * user.len()
}

/// A usual salt is part of the fixed size, so that a new password needs no memory.
pub fn credential_bytes(user: &str, credential: &ScramCredential) -> usize {
    const USUAL_SALT_BYTES: usize = 64;
    CREDENTIAL_BYTES + TEXT_COPIES * (user.len() + credential.salt.len().saturating_sub(USUAL_SALT_BYTES))
}

pub fn quota_bytes(entity: &QuotaEntity) -> usize {
    let names = entity.parts().filter_map(|(_, name)| name.as_nullable());
    QUOTA_ENTITY_BYTES + TEXT_COPIES * names.map(str::len).sum::<usize>()
}

/// The sums that replay keeps current.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Footprint {
    pub(super) topic_bytes: usize,
    pub(super) setting_bytes: usize,
    pub(super) credential_bytes: usize,
}

impl Image {
    /// The size of each of [`Use::METADATA`] on a broker.
    #[must_use]
    pub fn memory_on(&self, broker: BrokerId) -> [(Use, usize); 4] {
        let replicas = self.replica_count(broker);
        let local_bytes = replicas * REPLICA_BYTES + replicas.min(self.topics.len()) * HOSTED_TOPIC_BYTES;
        let common_bytes =
            self.footprint.topic_bytes + partition_bytes(self.partition_count, self.by_broker.total());
        [
            (Use::Topics, common_bytes + local_bytes),
            (Use::Settings, self.footprint.setting_bytes),
            (Use::Acls, self.acls.memory_bytes()),
            (Use::Users, self.footprint.credential_bytes + self.client_quotas.memory_bytes()),
        ]
    }
}
