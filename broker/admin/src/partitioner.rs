//! Finds the partition in which a topic's producers keep a key.
//!
//! Clients hash keys in different ways. A record that is sent to another partition than its key's neither
//! replaces nor deletes the earlier values, so the newest records of the topic are taken as evidence.

use crate::rights;
use ottla_client::{Admin, Batches, ClientError, Isolation, TopicDescription, murmur2};
use ottla_decode::SchemaId;
use ottla_types::TopicPartition;
use ottla_types::acl::Operation;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::Hasher;
use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;

const SAMPLED_PARTITIONS: usize = 64;
const SAMPLED_OFFSETS: i64 = 200;
const SAMPLE_TIME: Duration = Duration::from_secs(3);
/// A hash is recognized only if so many keys would agree with it by chance less than once in this many topics.
const MIN_ODDS: u64 = 10_000;
const MAX_KEY_SCHEMAS: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyHash {
    /// Java, kafka-python, KafkaJS and franz-go.
    Murmur2,
    /// librdkafka, and so Confluent's clients for Python, Go and .NET.
    Crc32,
    /// Sarama.
    Fnv1a,
}

impl KeyHash {
    const ALL: [Self; 3] = [Self::Murmur2, Self::Crc32, Self::Fnv1a];

    fn of(self, key: &[u8]) -> u32 {
        match self {
            Self::Murmur2 => murmur2(key).cast_unsigned() & 0x7fff_ffff,
            Self::Crc32 => {
                let mut crc = flate2::Crc::new();
                crc.update(key);
                crc.sum()
            }
            Self::Fnv1a => {
                let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
                key.iter().fold(0x811c_9dc5, step).cast_signed().unsigned_abs()
            }
        }
    }
}

impl fmt::Display for KeyHash {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Murmur2 => "murmur2, as in Java",
            Self::Crc32 => "CRC-32, as in librdkafka",
            Self::Fnv1a => "FNV-1a, as in Sarama",
        })
    }
}

/// The reason for the choice of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    SameKey,
    Hash(KeyHash),
    /// The records are too few, follow no known hash, or could not be read.
    Default,
}

impl fmt::Display for Basis {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SameKey => write!(out, "the key was found in that partition"),
            Self::Hash(hash) => write!(out, "the topic's keys are hashed with {hash}"),
            Self::Default => {
                write!(
                    out,
                    "the topic's partitioner is unknown, so the key was hashed with {}",
                    KeyHash::Murmur2
                )
            }
        }
    }
}

/// Where the bytes of a key come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeySource {
    /// They were given as they are.
    Bytes,
    /// They were encoded with a schema that the user has named exactly.
    Schema,
    /// They were encoded with the latest schema of a subject, which older keys do not have.
    Subject,
}

/// Why a record may neither replace nor delete the key that the user means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Doubt {
    Warning(String),
    Refusal(String),
}

/// The last sampled record of a key in one partition.
#[derive(Debug, Clone, Copy)]
struct Sighting {
    has_value: bool,
    time_ms: i64,
}

#[derive(Debug)]
pub struct Partitioner {
    partitions: NonZeroU32,
    hash: Option<KeyHash>,
    /// By the digest of the key, and the partition.
    sightings: BTreeMap<(u64, i32), Sighting>,
    /// For each of [`KeyHash::ALL`], the number of sightings that it explains.
    votes: [u32; 3],
    /// The ids in the prefixes of the keys that have a value, and `None` for keys without a prefix.
    key_schemas: BTreeSet<Option<SchemaId>>,
}

fn digest(key: &[u8]) -> u64 {
    let mut hasher = std::hash::DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

impl Partitioner {
    #[must_use]
    pub fn new(partitions: usize, hash: Option<KeyHash>) -> Self {
        let partitions = u32::try_from(partitions).ok().and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN);
        Self { partitions, hash, sightings: BTreeMap::new(), votes: [0; 3], key_schemas: BTreeSet::new() }
    }

    /// Reads the newest records. Those that cannot be read in time are no evidence, which [`Basis`] tells.
    pub async fn learn(admin: &Admin, topic: &TopicDescription, max_decompressed_bytes: usize) -> Self {
        let mut partitioner = Self::new(topic.partitions.len(), None);
        _ = tokio::time::timeout(SAMPLE_TIME, partitioner.sample(admin, topic, max_decompressed_bytes)).await;
        partitioner.hash = partitioner.recognized_hash();
        partitioner
    }

    async fn sample(
        &mut self,
        admin: &Admin,
        topic: &TopicDescription,
        max_bytes: usize,
    ) -> Result<(), ClientError> {
        // A denied fetch would be an entry in the audit log.
        if rights::on_topic(admin, &topic.name).await?.lack(Operation::Read) {
            return Ok(());
        }
        let led = topic.partitions.iter().filter(|partition| partition.leader >= 0).take(SAMPLED_PARTITIONS);
        let partitions: Vec<_> =
            led.map(|partition| TopicPartition::new(&topic.name, partition.index)).collect();
        for (at, Range { start, end }) in admin.log_ranges(&partitions, Isolation::ReadUncommitted).await? {
            let newest = start.max(end - SAMPLED_OFFSETS)..end;
            let mut batches = Batches::new(admin, &at, newest.clone(), Isolation::ReadUncommitted);
            while let Some((batch, _)) = batches.next_with_aborted().await? {
                // One fetch can hold many batches, which must not outlast the timeout.
                tokio::task::yield_now().await;
                let header = &batch.header;
                let Ok(records) = batch.records(max_bytes) else { continue };
                for record in records.refs().flatten().filter(|_| !header.is_control()) {
                    let offset = header.base_offset.saturating_add(record.offset_delta.into());
                    if let Some(key) = record.key.filter(|_| newest.contains(&offset)) {
                        let sighting =
                            Sighting { has_value: record.value.is_some(), time_ms: record.timestamp(header) };
                        self.observe(key, at.partition, sighting);
                    }
                }
            }
        }
        Ok(())
    }

    fn observe(&mut self, key: &[u8], partition: i32, sighting: Sighting) {
        if sighting.has_value && self.key_schemas.len() < MAX_KEY_SCHEMAS {
            self.key_schemas.insert(SchemaId::of_prefix(key).map(|(id, _)| id));
        }
        if self.sightings.insert((digest(key), partition), sighting).is_none() {
            let agreements = KeyHash::ALL.map(|hash| self.by_hash(hash, key) == partition);
            for (votes, agrees) in self.votes.iter_mut().zip(agreements) {
                *votes += u32::from(agrees);
            }
        }
    }

    /// Tolerates a tenth of stray keys, such as those that someone has sent with another tool.
    fn recognized_hash(&self) -> Option<KeyHash> {
        let (hash, votes) = KeyHash::ALL.into_iter().zip(self.votes).max_by_key(|(_, votes)| *votes)?;
        let explains_most = votes as usize * 10 >= self.sightings.len() * 9;
        let is_no_chance = u64::from(self.partitions.get()).saturating_pow(votes) >= MIN_ODDS;
        (explains_most && is_no_chance).then_some(hash)
    }

    fn by_hash(&self, hash: KeyHash, key: &[u8]) -> i32 {
        (hash.of(key) % self.partitions).cast_signed()
    }

    /// The id of a schema is part of a key's bytes, and serializers write the same fields in different ways. So only
    /// the same bytes among the sampled records show that a tombstone will work.
    #[must_use]
    pub fn doubt(&self, key: &[u8], source: KeySource, is_tombstone: bool) -> Option<Doubt> {
        const UNSEEN: &str = "none of the newest records has exactly the bytes of this key, so the tombstone may \
            delete nothing; \"Edit and send\" in the console keeps the bytes of a stored key";
        let is_encoded = source != KeySource::Bytes;
        let may_be_long = !is_encoded && key.len() == size_of::<i64>();
        let Some(id) = self.other_schema_of(key).filter(|_| !may_be_long) else {
            return (is_encoded && is_tombstone && !self.has_value(key))
                .then(|| Doubt::Warning(UNSEEN.to_owned()));
        };
        let text = format!(
            "the topic has keys with schema {id}, which this key neither replaces nor deletes; name the key's \
             schema as id:{id}"
        );
        Some(if is_tombstone && source == KeySource::Subject {
            Doubt::Refusal(text)
        } else {
            Doubt::Warning(text)
        })
    }

    /// Whether a value was seen under exactly these bytes.
    fn has_value(&self, key: &[u8]) -> bool {
        matches!(self.partition_of(key), (_, Basis::SameKey))
    }

    /// A schema other than the key's own, with which the topic seems to have that key.
    fn other_schema_of(&self, key: &[u8]) -> Option<SchemaId> {
        let (own_id, contents) = SchemaId::of_prefix(key).map_or((None, key), |(id, rest)| (Some(id), rest));
        let other_ids = || self.key_schemas.iter().flatten().copied().filter(|id| Some(*id) != own_id);
        let with_same_contents = other_ids().find(|id| self.has_value(&[&id.to_bytes(), contents].concat()));
        let instead_of_own = other_ids().next_back().filter(|_| !self.key_schemas.contains(&own_id));
        with_same_contents.or(instead_of_own)
    }

    #[must_use]
    pub fn partition_of(&self, key: &[u8]) -> (i32, Basis) {
        let digest = digest(key);
        let places = self.sightings.range((digest, 0)..=(digest, i32::MAX));
        let hashed = self.hash.map(|hash| self.by_hash(hash, key));
        // A tombstone is no evidence, because it may itself have missed the key's partition.
        let with_value = places.filter(|(_, sighting)| sighting.has_value);
        let best = with_value
            .max_by_key(|((_, partition), sighting)| (Some(*partition) == hashed, sighting.time_ms));
        match (best, self.hash) {
            (Some(((_, partition), _)), _) => (*partition, Basis::SameKey),
            (None, Some(hash)) => (self.by_hash(hash, key), Basis::Hash(hash)),
            (None, None) => (self.by_hash(KeyHash::Murmur2, key), Basis::Default),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIVE: Sighting = Sighting { has_value: true, time_ms: 0 };

    fn recognized(keys: u32, place: impl Fn(&[u8]) -> u32) -> Option<KeyHash> {
        let mut partitioner = Partitioner::new(6, None);
        for key in (0..keys).map(|number| format!("customer-{number}")) {
            partitioner.observe(key.as_bytes(), (place(key.as_bytes()) % 6).cast_signed(), LIVE);
        }
        partitioner.recognized_hash()
    }

    #[test]
    fn the_hashes_have_their_published_check_values() {
        assert_eq!(KeyHash::Crc32.of(b"123456789"), 0xcbf4_3926);
        assert_eq!(KeyHash::Fnv1a.of(b"foobar"), 0xbf9c_f968_u32.wrapping_neg());
    }

    #[test]
    fn a_hash_is_recognized_only_from_enough_keys() {
        for hash in KeyHash::ALL {
            assert_eq!(recognized(12, |key| hash.of(key)), Some(hash));
            assert_eq!(recognized(2, |key| hash.of(key)), None);
        }
        assert_eq!(recognized(100, |_| 3), None);
    }

    #[test]
    fn a_key_under_another_schema_is_noticed() {
        let key = |id: u8, contents: u8| [0, 0, 0, 0, id, contents];
        let other = |id| Some(SchemaId::Number(id));
        let mut partitioner = Partitioner::new(1, None);
        partitioner.observe(&key(1, 7), 0, LIVE);
        partitioner.observe(&key(2, 8), 0, LIVE);
        let verdicts =
            [key(1, 7), key(2, 9), key(2, 7), key(3, 9)].map(|key| partitioner.other_schema_of(&key));
        assert_eq!(verdicts, [None, None, other(1), other(2)]);
        assert_eq!(partitioner.other_schema_of(b"text"), other(2));
        partitioner.observe(&key(2, 7), 0, LIVE);
        assert_eq!(partitioner.other_schema_of(&key(2, 7)), other(1));
    }

    #[test]
    fn repeated_tombstones_reach_each_partition_with_a_value() {
        let mut partitioner = Partitioner::new(6, Some(KeyHash::Crc32));
        let by_hash = partitioner.partition_of(b"k");
        let stray = (by_hash.0 + 1) % 6;
        partitioner.observe(b"k", by_hash.0, LIVE);
        partitioner.observe(b"k", stray, Sighting { time_ms: 9, ..LIVE });
        for partition in [by_hash.0, stray] {
            assert_eq!(partitioner.partition_of(b"k"), (partition, Basis::SameKey));
            partitioner.observe(b"k", partition, Sighting { has_value: false, time_ms: 10 });
        }
        assert_eq!(partitioner.partition_of(b"k"), by_hash);
    }
}
