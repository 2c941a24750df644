//! Newtypes for ids and epochs, so that the compiler rejects mixing them up.

use std::fmt;
use uuid::Uuid;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub struct $name(pub $inner);

        impl $name {
            /// The sentinel for an absent value, `-1` on the wire.
            pub const NONE: Self = Self(-1);
            /// True for any negative value, including [`Self::NONE`].
            #[must_use]
            pub const fn is_none(self) -> bool {
                self.0 < 0
            }
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// A broker's id, `node.id` in Kafka's settings.
    BrokerId(i32)
}
number! {
    /// Incremented on every leader change of a partition and stamped into every batch (KIP-101).
    LeaderEpoch(i32)
}
number! {
    /// Incremented on every change to a partition's ISR, replicas or leader (KIP-497).
    PartitionEpoch(i32)
}
number! {
    /// The metadata offset of a broker's registration. A higher epoch fences all lower ones.
    BrokerEpoch(i64)
}
number! {
    /// The id of an idempotent or transactional producer.
    ProducerId(i64)
}
number! {
    /// Distinguishes incarnations of one producer id. A higher epoch fences all lower ones.
    ProducerEpoch(i16)
}

impl Default for ProducerId {
    fn default() -> Self {
        Self::NONE
    }
}

macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
        pub struct $name(pub Uuid);

        impl $name {
            /// The all-zero id, which the protocol uses for an absent value.
            pub const ZERO: Self = Self(Uuid::nil());
            #[must_use]
            pub fn is_zero(self) -> bool {
                self.0.is_nil()
            }
        }

        impl fmt::Display for $name {
            /// Kafka's text form: URL-safe base64 without padding, 22 characters.
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&base64_uuid(self.0))
            }
        }

        impl std::str::FromStr for $name {
            type Err = InvalidUuid;

            fn from_str(text: &str) -> Result<Self, InvalidUuid> {
                parse_base64_uuid(text).map(Self)
            }
        }
    };
}

uuid_id! {
    /// Distinguishes a topic from a deleted topic of the same name (KIP-516).
    TopicId
}
uuid_id! {
    /// Assigned to a log directory when it is formatted, so a wiped disk has a new id (KIP-858).
    DirectoryId
}

/// The error for a string that is not 22 characters of URL-safe base64.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an id: 22 characters of URL-safe base64 are expected")]
pub struct InvalidUuid(pub String);

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Kafka's text form of a UUID (`org.apache.kafka.common.Uuid`).
#[must_use]
pub fn base64_uuid(uuid: Uuid) -> String {
    let mut bits = uuid.as_u128();
    // 128 bits are 21 digits of six bits and one of two, left-aligned.
    let mut text = [0u8; 22];
    text[21] = ALPHABET[((bits & 0b11) << 4) as usize];
    bits >>= 2;
    for digit in text[..21].iter_mut().rev() {
        *digit = ALPHABET[(bits & 0b11_1111) as usize];
        bits >>= 6;
    }
    text.iter().map(|&digit| char::from(digit)).collect()
}

/// A random id that is safe to pass on a command line, like that of Kafka's `Uuid.randomUuid`.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "this function is the replacement")]
pub fn random_uuid() -> Uuid {
    uuid_from_random_bits(Uuid::new_v4().as_u128())
}

/// Turns random bits into a version 4 UUID whose text form does not begin with `-`, which Kafka's tools would
/// parse as an option (KAFKA-13741).
#[must_use]
pub fn uuid_from_random_bits(bits: u128) -> Uuid {
    let mut bytes = bits.to_be_bytes();
    if ALPHABET[usize::from(bytes[0] >> 2)] == b'-' {
        bytes[0] >>= 1;
    }
    uuid::Builder::from_random_bytes(bytes).into_uuid()
}

fn parse_base64_uuid(text: &str) -> Result<Uuid, InvalidUuid> {
    let invalid = || InvalidUuid(text.to_owned());
    if text.len() != 22 {
        return Err(invalid());
    }
    let mut bits: u128 = 0;
    for (index, byte) in text.bytes().enumerate() {
        let digit = ALPHABET.iter().position(|&known| known == byte).ok_or_else(invalid)? as u128;
        bits = if index < 21 { bits << 6 | digit } else { bits << 2 | digit >> 4 };
    }
    Ok(Uuid::from_u128(bits))
}

/// A partition identified by topic name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    pub fn new(topic: impl Into<String>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }

    /// Expands a topic and its partition indexes, as requests list them. Each partition copies the name, so an
    /// oversized one is replaced by the empty name, which no topic has either.
    pub fn of_topic(topic: &str, indexes: &[i32]) -> impl Iterator<Item = Self> {
        let topic = if topic.len() <= crate::limits::TOPIC_NAME_CHARS { topic } else { "" };
        indexes.iter().map(move |index| Self::new(topic, *index))
    }

    /// Groups the indexes of adjacent partitions of the same topic, and so preserves their order.
    pub fn by_topic(partitions: &[Self]) -> impl Iterator<Item = (&str, Vec<i32>)> {
        let chunks = partitions.chunk_by(|a, b| a.topic == b.topic);
        chunks.map(|chunk| (chunk[0].topic.as_str(), chunk.iter().map(|it| it.partition).collect()))
    }
}

impl fmt::Display for TopicPartition {
    /// Formats as `topic-0`, which is also the name of the partition's directory.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A partition identified by topic id, which stays unambiguous when a topic is recreated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct TopicIdPartition {
    pub topic_id: TopicId,
    pub partition: i32,
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn ids_read_back_from_their_text(bits: u128) {
            let id = TopicId(Uuid::from_u128(bits));
            prop_assert_eq!(id.to_string().parse::<TopicId>().unwrap(), id);
        }
    }

    #[test]
    fn a_generated_id_never_looks_like_an_option() {
        for first_byte in 0..=u8::MAX {
            let text = base64_uuid(uuid_from_random_bits(u128::from(first_byte) << 120));
            assert!(!text.starts_with('-'), "{text}");
        }
    }

    #[test]
    fn the_text_form_is_kafkas() {
        let id = TopicId(Uuid::from_bytes(*b"MkU3OEVBNTcwNTJE"));
        assert_eq!(id.to_string(), "TWtVM09FVkJOVGN3TlRKRQ");
    }
}
