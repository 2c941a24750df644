//! Turns a record into the message that a worker receives, whether SQS or a Kafka producer has sent it.

use crate::outgoing::sequence_number;
use crate::request::Receive;
use crate::value::{
    self, Attribute, STRING, TRACE, TRACE_HEADER, TYPES_HEADER, Values, md5, md5_of_attributes,
};
use crate::{Code, Queue, Receipt, Result, names};
use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use ottla_queues_core::repeats::message_id;
use ottla_records::delivery::{DEDUPLICATION_ID, deliver_at, header};
use ottla_records::{RecordRef, split};
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX;
use ottla_types::{Offset, TimestampMs, Uuid};
use serde::Serialize;
use std::collections::BTreeMap;

/// A message has this attribute, with the value `base64`, if its record's value is not valid text.
const ENCODING: &str = "ottla-encoding";
const ALL: &str = "All";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Received {
    pub message_id: Uuid,
    pub receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    pub body_digest: String,
    pub body: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    pub attributes_digest: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub message_attributes: Values,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Messages {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<Received>,
}

/// Converts the records at `offsets`, in that order. A batch that cannot be read leaves out its records.
pub fn each_record<T>(
    batches: Vec<u8>,
    offsets: &[Offset],
    max_decompressed_bytes: usize,
    mut convert: impl FnMut(usize, &RecordRef<'_>, TimestampMs) -> T,
) -> Vec<Option<T>> {
    let mut all: Vec<_> = offsets.iter().map(|_| None).collect();
    for batch in split(batches.into()).flatten() {
        for record in
            batch.records(max_decompressed_bytes).iter().flat_map(|records| records.refs().flatten())
        {
            let offset = batch.header.base_offset + i64::from(record.offset_delta);
            if let Some(index) = offsets.iter().position(|wanted| *wanted == offset) {
                all[index].get_or_insert_with(|| convert(index, &record, record.timestamp(&batch.header)));
            }
        }
    }
    all
}

/// A header of a dead letter, by its name without the prefix.
#[must_use]
pub fn letter_header<'a>(record: &RecordRef<'a>, name: &str) -> Option<&'a str> {
    let is_named =
        |key: &[u8]| key.strip_prefix(DEAD_LETTER_HEADER_PREFIX.as_bytes()) == Some(name.as_bytes());
    str::from_utf8(record.headers().filter(|(key, _)| is_named(key)).last()?.1?).ok()
}

/// A dead letter without a value has nothing to show but its own headers.
fn notice_of(record: &RecordRef<'_>) -> Option<String> {
    let own = record.headers().filter(|_| record.value.is_none()).filter_map(|(name, value)| {
        let name = str::from_utf8(name).ok().filter(|name| name.starts_with(DEAD_LETTER_HEADER_PREFIX))?;
        Some((name, str::from_utf8(value?).ok().filter(|text| value::is_text(text))?))
    });
    let headers: BTreeMap<_, _> = own.filter(|(name, _)| value::is_text(name)).collect();
    (!headers.is_empty()).then(|| serde_json::json!(headers).to_string())
}

/// What one request wants to know about its messages.
#[derive(Debug)]
pub struct Reader<'a> {
    pub request: &'a Receive,
    pub queue: &'a Queue,
    pub region: &'a str,
    pub now: TimestampMs,
}

impl Reader<'_> {
    #[must_use]
    pub fn read(&self, record: &RecordRef<'_>, timestamp: TimestampMs, receipt: &Receipt) -> Received {
        let mut attributes = self.message_attributes(record);
        let bytes = record.value.unwrap_or_default();
        let body = match str::from_utf8(bytes) {
            _ if let Some(notice) = notice_of(record) => notice,
            Ok(text) if value::is_text(text) => text.to_owned(),
            _ => {
                attributes.insert(ENCODING, Attribute::of_header(ENCODING, b"base64", Some(STRING)));
                BASE64_STANDARD.encode(bytes)
            }
        };
        let attributes: Vec<_> = attributes.into_values().collect();
        let derived_id = || {
            let digest =
                Md5::digest(format!("{}/{}/{}", receipt.id.topic_id.0, receipt.id.partition, receipt.offset));
            Uuid::from_bytes(digest.into())
        };
        Received {
            message_id: message_id(record).unwrap_or_else(derived_id),
            receipt_handle: receipt.encode(&self.queue.name),
            body_digest: md5(body.as_bytes()),
            body,
            attributes: self.system_attributes(record, timestamp, receipt),
            attributes_digest: md5_of_attributes(&attributes),
            message_attributes: attributes.into_iter().map(Attribute::into_value).collect(),
        }
    }

    /// Of several headers with one name, the last counts.
    fn message_attributes<'r>(&self, record: &RecordRef<'r>) -> BTreeMap<&'r str, Attribute> {
        let patterns = self.request.message_attribute_names.as_deref().unwrap_or_default();
        if patterns.is_empty() {
            return BTreeMap::new();
        }
        let is_wanted = |name: &str| {
            patterns.iter().any(|pattern| match pattern.strip_suffix(".*") {
                Some(prefix) => name.starts_with(prefix),
                None => [ALL, "*", name].contains(&pattern.as_str()),
            })
        };
        let types = header(record, TYPES_HEADER).and_then(|json| serde_json::from_slice(json).ok());
        let types: BTreeMap<String, String> = types.unwrap_or_default();
        let headers = record.headers().filter_map(|(name, bytes)| {
            let name = str::from_utf8(name).ok().filter(|name| value::is_name(name) && is_wanted(name))?;
            let bytes = bytes.filter(|bytes| !bytes.is_empty())?;
            Some((name, Attribute::of_header(name, bytes, types.get(name).map(String::as_str))))
        });
        headers.collect()
    }

    fn system_attributes(
        &self,
        record: &RecordRef<'_>,
        timestamp: TimestampMs,
        receipt: &Receipt,
    ) -> BTreeMap<&'static str, String> {
        let lists = [&self.request.attribute_names, &self.request.message_system_attribute_names];
        let wanted = || lists.into_iter().flatten().flatten();
        if wanted().next().is_none() {
            return BTreeMap::new();
        }
        let text = |bytes: Option<&[u8]>| {
            Some(str::from_utf8(bytes?).ok().filter(|text| value::is_text(text))?.to_owned())
        };
        let earlier_count =
            letter_header(record, "delivery.count").and_then(|count| count.parse::<u16>().ok());
        let count = i32::from(receipt.count) + i32::from(earlier_count.unwrap_or(0));
        // The time of the first delivery is not stored, and cannot precede that at which the job was due.
        let due_at = timestamp.max(deliver_at(record, timestamp).ok().flatten().unwrap_or(0));
        let first_received = if count == 1 { self.now } else { due_at.min(self.now) };
        let is_fifo = self.queue.is_fifo;
        let all = [
            ("SenderId", Some(names::ACCOUNT.to_owned())),
            ("SentTimestamp", Some(timestamp.max(0).to_string())),
            ("ApproximateReceiveCount", Some(count.to_string())),
            ("ApproximateFirstReceiveTimestamp", Some(first_received.to_string())),
            ("MessageGroupId", text(record.key)),
            ("MessageDeduplicationId", text(header(record, DEDUPLICATION_ID)).filter(|_| is_fifo)),
            ("SequenceNumber", is_fifo.then(|| sequence_number(receipt.offset))),
            (
                "DeadLetterQueueSourceArn",
                letter_header(record, "group").map(|group| names::arn(self.region, group)),
            ),
            (TRACE, text(header(record, TRACE_HEADER))),
        ];
        let selected =
            all.into_iter().filter(|(name, _)| wanted().any(|wanted| wanted == ALL || wanted == name));
        selected.filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

/// The error for a delivery of which no record can be read. Its attempts count, so it ends as a dead job.
pub fn require_any(messages: Vec<Received>, first_offset: Offset) -> Result<Messages> {
    if messages.is_empty() {
        return Err(
            Code::InternalFailure.because(format!("The record at offset {first_offset} cannot be read."))
        );
    }
    Ok(Messages { messages })
}
