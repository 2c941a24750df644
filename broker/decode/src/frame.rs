//! The ways in which Confluent's serializers name the schema of a key or a value.

use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

const NUMBER_MARK: u8 = 0;
const GUID_MARK: u8 = 1;
/// Registries count their ids from 1, so a larger id is more likely the beginning of other binary data.
const MAX_LIKELY_ID: u32 = 1 << 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SchemaId {
    Number(u32),
    Guid(Uuid),
}

impl SchemaId {
    /// The beginning of a prefix or a header.
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        match self {
            Self::Number(id) => [[NUMBER_MARK].as_slice(), &id.to_be_bytes()].concat(),
            Self::Guid(guid) => [[GUID_MARK].as_slice(), guid.as_bytes()].concat(),
        }
    }

    /// The id in the prefix of a key or a value, and the bytes after it.
    #[must_use]
    pub fn of_prefix(bytes: &[u8]) -> Option<(Self, &[u8])> {
        Frame::of_prefix(bytes).map(|frame| (frame.id, frame.payload))
    }

    fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes.split_first()? {
            (&NUMBER_MARK, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (Self::Number(u32::from_be_bytes(*id)), rest))
            }
            (&GUID_MARK, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (Self::Guid(Uuid::from_bytes(*id)), rest))
            }
            _ => None,
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(out),
            Self::Guid(guid) => guid.fmt(out),
        }
    }
}

/// In Protobuf, the indexes of the message follow the id: in `header_rest`, or else at the beginning of `payload`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub id: SchemaId,
    /// `None` if the id was in a prefix.
    pub header_rest: Option<&'a [u8]>,
    pub payload: &'a [u8],
}

impl<'a> Frame<'a> {
    pub const fn may_have_prefix(bytes: &[u8]) -> bool {
        matches!(bytes, [NUMBER_MARK, ..])
    }

    pub fn of_prefix(bytes: &'a [u8]) -> Option<Self> {
        let (id, payload) = SchemaId::split(bytes)?;
        matches!(id, SchemaId::Number(1..MAX_LIKELY_ID)).then_some(Self { id, header_rest: None, payload })
    }

    pub fn of_header(header: &'a [u8], payload: &'a [u8]) -> Option<Self> {
        SchemaId::split(header).map(|(id, rest)| Self { id, header_rest: Some(rest), payload })
    }
}
