//! The encoding of one metadata log entry: a format version byte, then a protobuf message with the records.
//!
//! The records of a batch are committed atomically.

use super::record::MetadataRecord;
use bytes::Bytes;
use ottla_types::ErrorCode;
use prost::Message;

/// The format version that this version writes.
pub const FORMAT_VERSION: u8 = 1;

#[derive(Clone, PartialEq, prost::Message)]
struct Batch {
    /// Each is a [`MetadataRecord`]. Protobuf frames a nested message exactly as it frames bytes.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    records: Vec<Bytes>,
}

/// A batch or snapshot that is corrupt, or was written by a newer version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("empty metadata batch")]
    Empty,
    #[error("unsupported metadata format {0}; upgrade this broker")]
    Format(u8),
    #[error("metadata records are corrupt: {0}")]
    Corrupt(String),
    #[error("record {index} of the metadata batch has an unknown type; upgrade this broker")]
    UnknownRecord { index: usize },
    #[error("record {index} of the batch is invalid: {reason}")]
    Invalid { index: usize, reason: String },
}

impl DecodeError {
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            DecodeError::Format(_) | DecodeError::UnknownRecord { .. } => ErrorCode::UnsupportedVersion,
            _ => ErrorCode::CorruptMessage,
        }
    }
}

/// Encodes `records` as one log entry.
#[must_use]
pub fn encode(records: &[MetadataRecord]) -> Bytes {
    let batch = BatchRef(records);
    let mut bytes = Vec::with_capacity(1 + batch.encoded_len());
    bytes.push(FORMAT_VERSION);
    batch.encode(&mut bytes);
    bytes.into()
}

/// Like [`encode`], for more records than should be in memory at once.
pub(super) fn encode_each(records: impl Iterator<Item = MetadataRecord>) -> Bytes {
    let mut bytes = vec![FORMAT_VERSION];
    for record in records {
        BatchRef(&[record]).encode(&mut bytes);
    }
    bytes.into()
}

/// Decodes one log entry. A record of an unknown kind is an error and is never skipped.
pub fn decode(bytes: Bytes) -> Result<Vec<MetadataRecord>, DecodeError> {
    decode_each(bytes)?.collect()
}

/// Like [`decode`], but decodes each record only when it is needed.
pub(super) fn decode_each(
    mut bytes: Bytes,
) -> Result<impl Iterator<Item = Result<MetadataRecord, DecodeError>>, DecodeError> {
    if bytes.is_empty() {
        return Err(DecodeError::Empty);
    }
    let version = bytes.split_to(1)[0];
    if version != FORMAT_VERSION {
        return Err(DecodeError::Format(version));
    }
    let corrupt = |error: prost::DecodeError| DecodeError::Corrupt(error.to_string());
    let batch = Batch::decode(bytes).map_err(corrupt)?;
    Ok(batch.records.into_iter().enumerate().map(move |(index, encoded)| {
        let record = MetadataRecord::decode(encoded).map_err(corrupt)?;
        if record.kind.is_some() { Ok(record) } else { Err(DecodeError::UnknownRecord { index }) }
    }))
}

/// A batch that borrows its records.
struct BatchRef<'a>(&'a [MetadataRecord]);

impl BatchRef<'_> {
    fn encoded_len(&self) -> usize {
        prost::encoding::message::encoded_len_repeated(1, self.0)
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        prost::encoding::message::encode_repeated(1, self.0, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{FeatureLevel, Topic};
    use super::*;

    #[test]
    fn a_batch_reads_back_as_it_was_written() {
        let records = vec![
            FeatureLevel { name: "x".into(), level: 3 }.into(),
            Topic { name: "t".into(), topic_id: Bytes::from_static(&[7; 16]) }.into(),
        ];
        assert_eq!(decode(encode(&records)).unwrap(), records);
    }

    #[test]
    fn an_empty_batch_round_trips() {
        assert_eq!(decode(encode(&[])).unwrap(), vec![]);
    }

    #[test]
    fn another_format_is_refused() {
        assert_eq!(decode(Bytes::from_static(&[9, 1, 2])), Err(DecodeError::Format(9)));
    }

    #[test]
    fn a_record_of_an_unknown_kind_is_refused_and_not_skipped() {
        // Field 1 of the batch (a record of two bytes), with field 2000 in it.
        let record = [0x82u8, 0x7d, 0x00];
        let mut bytes = vec![FORMAT_VERSION, 0x0a, 3];
        bytes.extend(record);
        assert_eq!(decode(bytes.into()), Err(DecodeError::UnknownRecord { index: 0 }));
    }

    #[test]
    fn garbage_is_corrupt_and_never_a_panic() {
        assert!(matches!(decode(Bytes::from_static(&[1, 0x0a, 0xff])), Err(DecodeError::Corrupt(_))));
        assert_eq!(decode(Bytes::new()), Err(DecodeError::Empty));
    }
}
