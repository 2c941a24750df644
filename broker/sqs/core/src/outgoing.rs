//! Checks a message that is sent, and turns it into a record.

use crate::request::{Message, within};
use crate::value::{self, Attribute, STRING, TRACE, TRACE_HEADER, TYPES_HEADER, md5, md5_of_attributes};
use crate::{Code, Error, Queue, Result};
use aws_lc_rs::digest::{SHA256, digest};
use ottla_queues_core::repeats::Placed;
use ottla_records::delivery::{DEDUPLICATION_ID, DELIVER_AT, MESSAGE_ID, header};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder, RecordRef};
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX;
use ottla_types::{Offset, TimestampMs, Uuid};
use serde::Serialize;
use std::collections::BTreeMap;

/// Bounds a message, and also all messages of a batch together.
pub const MAX_BYTES: usize = 1 << 20;
const MAX_ATTRIBUTES: usize = 10;
const MAX_ID_BYTES: usize = 128;
const MAX_TRACE_BYTES: usize = 1_024;

/// The content of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    pub key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(String, Vec<u8>)>,
}

/// The response for one message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Sent {
    pub message_id: Uuid,
    #[serde(rename = "MD5OfMessageBody")]
    pub body_digest: String,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    pub attributes_digest: Option<String>,
    #[serde(rename = "MD5OfMessageSystemAttributes", skip_serializing_if = "Option::is_none")]
    system_digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
}

impl Sent {
    /// A duplicate gets the id of the first message, and keeps its own digests.
    #[must_use]
    pub fn at(self, placed: Placed, queue: &Queue) -> Self {
        let sequence_number = queue.is_fifo.then(|| sequence_number(placed.offset));
        Self { message_id: placed.message_id, sequence_number, ..self }
    }
}

/// As in SQS, it has 20 digits, and so also ascends as text.
pub(crate) fn sequence_number(offset: Offset) -> String {
    format!("1{offset:019}")
}

/// The size as SQS counts it, with Base64 counted as its content.
#[must_use]
pub fn size_of(message: &Message) -> usize {
    let attributes = message.message_attributes.iter().flatten().map(|(name, value)| {
        let binary = value.binary_value.as_ref().map_or(0, |text| text.trim_end_matches('=').len() * 3 / 4);
        name.len() + value.data_type.len() + value.string_value.as_ref().map_or(0, String::len) + binary
    });
    message.message_body.len() + attributes.sum::<usize>()
}

fn check_id(parameter: &str, id: Option<String>) -> Result<Option<String>> {
    match id {
        Some(id)
            if !(1..=MAX_ID_BYTES).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_graphic()) =>
        {
            Err(Error::invalid(parameter, id, "It has 1 to 128 letters, digits or punctuation characters."))
        }
        valid => Ok(valid),
    }
}

fn check_body(message: &Message, queue: &Queue) -> Result<()> {
    if message.message_body.is_empty() {
        return Err(Error::missing("MessageBody"));
    }
    if size_of(message) > queue.max_message_bytes {
        let limit = queue.max_message_bytes;
        let reason = format!(
            "One or more parameters are invalid. Reason: Message must be shorter than {limit} bytes."
        );
        return Err(Code::InvalidParameterValue.because(reason));
    }
    if !value::is_text(&message.message_body) {
        let reason =
            "The message has control characters other than tabs and line breaks, or U+FFFE or U+FFFF.";
        return Err(Code::InvalidMessageContents.because(reason));
    }
    Ok(())
}

fn attributes_of(message: &mut Message) -> Result<Vec<Attribute>> {
    let values = message.message_attributes.take().unwrap_or_default();
    if values.len() > MAX_ATTRIBUTES {
        return Err(Error::invalid(
            "MessageAttributes",
            values.len(),
            "A message has at most 10 attributes.",
        ));
    }
    if let Some(name) = values.keys().find(|name| !value::is_name(name)) {
        let rule = "A name has 1 to 256 letters, digits, hyphens, underscores and inner single periods. The prefixes \
                    AWS., Amazon., ottla- and __dlq.errors. are reserved.";
        return Err(Error::invalid("MessageAttributes", name, rule));
    }
    values.into_iter().map(|(name, value)| Attribute::of_value(name, value)).collect()
}

fn trace_of(message: &mut Message) -> Result<Option<Attribute>> {
    let mut trace = None;
    for (name, value) in message.message_system_attributes.take().unwrap_or_default() {
        let attribute = Attribute::of_value(name, value)?;
        if (&*attribute.name, &*attribute.data_type) != (TRACE, STRING) || attribute.size() > MAX_TRACE_BYTES
        {
            let rule = "The only system attribute is AWSTraceHeader, a String of at most 1 kB.";
            return Err(Error::invalid("MessageSystemAttributes", attribute.name, rule));
        }
        trace = Some(attribute);
    }
    Ok(trace)
}

fn deduplication_id(message: &mut Message, queue: &Queue) -> Result<Option<String>> {
    const PARAMETER: &str = "MessageDeduplicationId";
    match (check_id(PARAMETER, message.message_deduplication_id.take())?, queue.is_fifo) {
        (Some(id), false) => Err(Error::invalid(PARAMETER, id, "Only a FIFO queue has this parameter.")),
        (None, true) if queue.deduplicates_content => {
            Ok(Some(hex::encode(digest(&SHA256, message.message_body.as_bytes()))))
        }
        (None, true) => Err(Code::InvalidParameterValue.because(
            "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly.",
        )),
        (id, _) => Ok(id),
    }
}

impl Job {
    /// Also returns the response, which lacks the place of the record.
    pub fn of_message(
        mut message: Message,
        queue: &Queue,
        id: Uuid,
        now: TimestampMs,
    ) -> Result<(Self, Sent)> {
        check_body(&message, queue)?;
        let (attributes, trace) = (attributes_of(&mut message)?, trace_of(&mut message)?);
        let key = check_id("MessageGroupId", message.message_group_id.take())?;
        if queue.is_fifo && key.is_none() {
            return Err(Error::missing("MessageGroupId"));
        }
        let delay_seconds = match within("DelaySeconds", message.delay_seconds, 0..=900)? {
            Some(seconds @ 1..) if queue.is_fifo => {
                return Err(Error::invalid(
                    "DelaySeconds",
                    seconds,
                    "A FIFO queue has one delay for all messages.",
                ));
            }
            Some(seconds) if !queue.is_fifo => seconds,
            _ => queue.delay_seconds,
        };
        let sent = Sent {
            body_digest: md5(message.message_body.as_bytes()),
            attributes_digest: md5_of_attributes(&attributes),
            system_digest: md5_of_attributes(trace.as_slice()),
            ..Sent::default()
        };
        let typed = attributes.iter().filter(|attribute| attribute.data_type != STRING);
        let types: BTreeMap<_, _> = typed.map(|attribute| (&attribute.name, &attribute.data_type)).collect();
        let own = [
            (MESSAGE_ID, Some(id.to_string().into_bytes())),
            (DEDUPLICATION_ID, deduplication_id(&mut message, queue)?.map(String::into_bytes)),
            // Unlike a duration, a time does not delay the message again in a dead-letter queue.
            (DELIVER_AT, (delay_seconds > 0).then(|| (now + 1000 * delay_seconds).to_string().into_bytes())),
            (TYPES_HEADER, (!types.is_empty()).then(|| serde_json::to_vec(&types).unwrap_or_default())),
            (TRACE_HEADER, trace.map(|trace| trace.bytes)),
        ];
        let mut headers: Vec<_> =
            attributes.into_iter().map(|attribute| (attribute.name, attribute.bytes)).collect();
        headers.extend(own.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        let job = Self {
            key: key.map(String::into_bytes),
            value: Some(message.message_body.into_bytes()),
            headers,
        };
        job.check_filter(queue)?;
        Ok((job, sent))
    }

    /// The job that a message move task sends for a record. `source` names that record, and so tells a repeated move.
    pub fn of_moved(record: &RecordRef<'_>, queue: &Queue, id: Uuid, source: &str) -> Result<Self> {
        let is_kept =
            |name: &&str| !name.starts_with(DEAD_LETTER_HEADER_PREFIX) && !name.starts_with("ottla-");
        let own = record
            .headers()
            .filter_map(|(name, value)| Some((str::from_utf8(name).ok().filter(is_kept)?, value?)));
        let kept =
            [TYPES_HEADER, TRACE_HEADER].into_iter().filter_map(|name| Some((name, header(record, name)?)));
        let mut headers: Vec<_> =
            own.chain(kept).map(|(name, value)| (name.to_owned(), value.to_vec())).collect();
        headers.push((MESSAGE_ID.to_owned(), id.to_string().into_bytes()));
        headers.extend(queue.is_fifo.then(|| (DEDUPLICATION_ID.to_owned(), source.as_bytes().to_vec())));
        let job =
            Self { key: record.key.map(<[u8]>::to_vec), value: record.value.map(<[u8]>::to_vec), headers };
        let refusal = match &job.value {
            None => "A dead letter has no copy of its job. Its body names the cause.",
            Some(value) if value.len() > queue.max_message_bytes => {
                "A message is too large for its destination. `ottla queue redrive` can return it."
            }
            Some(_) => return job.check_filter(queue).map(|()| job),
        };
        Err(Code::InvalidParameterValue.because(refusal))
    }

    #[must_use]
    pub fn size(&self) -> usize {
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.len());
        [&self.key, &self.value].into_iter().flatten().map(Vec::len).chain(headers).sum()
    }

    /// A queue would skip a job that its filter does not select, which its sender takes for delivered.
    fn check_filter(&self, queue: &Queue) -> Result<()> {
        let Some(selector) = &queue.selector else { return Ok(()) };
        let records = batch_of([self], 0)?.records(usize::MAX);
        if records.is_ok_and(|records| records.refs().flatten().all(|record| selector.selects(&record))) {
            return Ok(());
        }
        Err(Code::InvalidParameterValue
            .because("The message's attributes do not match the queue's ottla.share.filter."))
    }
}

pub fn batch_of<'a>(jobs: impl IntoIterator<Item = &'a Job>, now: TimestampMs) -> Result<RecordBatch> {
    let failed = |error: ottla_records::BatchError| Code::InternalFailure.because(error.to_string());
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    for job in jobs {
        let headers: Vec<_> =
            job.headers.iter().map(|(name, value)| (name.as_str(), Some(value.as_slice()))).collect();
        builder.append(now, job.key.as_deref(), job.value.as_deref(), &headers).map_err(failed)?;
    }
    RecordBatch::new(&builder.build()).map_err(failed)
}
