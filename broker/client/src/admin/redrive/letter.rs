//! Interprets the headers of a dead letter (KIP-1191).

use crate::FetchedRecord;
use ottla_records::delivery::{DELIVER_AFTER, DELIVER_AT, GROUP};
use ottla_types::TopicPartition;
use ottla_types::share::{DEAD_LETTER_HEADER_PREFIX as PREFIX, RANGE_COUNT_HEADER};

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

/// The number of removed records, if the letter stands for a range of them.
pub(super) fn removed_records(letter: &FetchedRecord) -> Option<u64> {
    header(letter, RANGE_COUNT_HEADER).filter(|_| is_reference(letter))?.parse().ok()
}

/// Makes a record due at once, for `only_group` or else for all groups.
pub(super) fn readdress(record: &mut FetchedRecord, only_group: Option<&str>) {
    let is_obsolete =
        |name: &str| name.starts_with(PREFIX) || [DELIVER_AT, DELIVER_AFTER, GROUP].contains(&name);
    record.headers.retain(|(name, _)| !is_obsolete(name));
    if let Some(group) = only_group {
        record.headers.push((GROUP.to_owned(), Some(group.to_owned().into())));
    }
}
