//! Interprets the headers of a dead letter (KIP-1191).

use crate::{FetchedRecord, OutgoingRecord};
use ottla_records::delivery::{DELIVER_AFTER, DELIVER_AT};
use ottla_types::TopicPartition;
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX as PREFIX;

/// The broker's headers follow those of the record, so the last of a name applies.
pub(super) fn header<'a>(letter: &'a FetchedRecord, name: &str) -> Option<&'a str> {
    let (_, value) = letter.headers.iter().rfind(|(key, _)| key.strip_prefix(PREFIX) == Some(name))?;
    std::str::from_utf8(value.as_ref()?).ok()
}

/// The partition and offset of the record that was given up.
pub(super) fn source(letter: &FetchedRecord) -> Option<(TopicPartition, i64)> {
    let at = TopicPartition::new(header(letter, "topic")?, header(letter, "partition")?.parse().ok()?);
    let offset = header(letter, "offset")?.parse().ok()?;
    (at.partition >= 0 && offset >= 0).then_some((at, offset))
}

/// Whether the letter lacks a copy of its record.
pub(super) fn is_reference(letter: &FetchedRecord) -> bool {
    letter.key.is_none()
        && letter.value.is_none()
        && letter.headers.iter().all(|(key, _)| key.starts_with(PREFIX))
}

/// The new record is due at once, and its time to live starts again.
pub(super) fn outgoing(at: &TopicPartition, record: FetchedRecord) -> OutgoingRecord {
    let FetchedRecord { key, value, mut headers, .. } = record;
    headers.retain(|(name, _)| !name.starts_with(PREFIX) && name != DELIVER_AT && name != DELIVER_AFTER);
    OutgoingRecord {
        topic: at.topic.clone(),
        partition: Some(at.partition),
        key,
        value,
        headers,
        timestamp: None,
    }
}
