//! The headers with which a record asks share groups for a later delivery, an expiry or one group.
//!
//! Each time is a number of milliseconds in decimal text. Of repeated headers, the last one counts.

use crate::validate::{ProduceError, RecordError};
use crate::{BatchHeader, RecordBatch, RecordRef};
use ottla_types::{TimestampMs, unix_time};

/// The time of the first delivery, since the Unix epoch.
pub const DELIVER_AT: &str = "ottla-deliver-at";
/// The time from the record's timestamp to its first delivery.
pub const DELIVER_AFTER: &str = "ottla-deliver-after";
/// The time from the moment at which the record is due to its expiry.
pub const TTL: &str = "ottla-ttl";
/// The name of the only share group that receives the record.
pub const GROUP: &str = "ottla-group";
/// The id of a job that was sent through SQS, as a UUID in text.
pub const MESSAGE_ID: &str = "ottla-message-id";
/// A FIFO queue of SQS takes one job with each value in five minutes.
pub const DEDUPLICATION_ID: &str = "ottla-deduplication-id";

/// The headers that a topic has enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliveryRules {
    /// With `None`, the headers for delays are ordinary ones.
    pub max_delay_ms: Option<i64>,
    /// A record must be due before retention can delete it.
    pub retention_ms: i64,
    pub has_ttl: bool,
}

/// Returns the valid value of a header, or else a message for the producer. A negative value, as results from
/// "due minus now", counts as 0.
pub fn milliseconds(record: &RecordRef<'_>, name: &str) -> Result<Option<i64>, String> {
    Ok(number(record, name)?.map(|number| number.max(0)))
}

/// The value of the last header of this name, unless that is null.
#[must_use]
pub fn header<'a>(record: &RecordRef<'a>, name: &str) -> Option<&'a [u8]> {
    record.headers().filter(|(key, _)| *key == name.as_bytes()).last()?.1
}

fn number(record: &RecordRef<'_>, name: &str) -> Result<Option<i64>, String> {
    let Some((_, value)) = record.headers().filter(|(key, _)| *key == name.as_bytes()).last() else {
        return Ok(None);
    };
    let number = value.and_then(|value| str::from_utf8(value).ok()?.parse::<i64>().ok());
    number
        .map(Some)
        .ok_or_else(|| format!("The header {name} must be a whole number of milliseconds in decimal text."))
}

/// The later of the times that the two headers request.
pub fn deliver_at(record: &RecordRef<'_>, timestamp: TimestampMs) -> Result<Option<TimestampMs>, String> {
    let after = milliseconds(record, DELIVER_AFTER)?.map(|delay| timestamp.saturating_add(delay));
    Ok(milliseconds(record, DELIVER_AT)?.max(after))
}

impl DeliveryRules {
    /// Refuses a batch in which an enabled header is malformed or asks for too long a delay.
    pub fn check(
        self,
        batch: &RecordBatch,
        max_decompressed_bytes: usize,
        now: TimestampMs,
    ) -> Result<(), ProduceError> {
        if self.max_delay_ms.is_none() && !self.has_ttl {
            return Ok(());
        }
        for (index, record) in (0..).zip(batch.records(max_decompressed_bytes)?.refs()) {
            self.check_record(&record?, &batch.header, now)
                .map_err(|message| ProduceError::Records { errors: vec![RecordError { index, message }] })?;
        }
        Ok(())
    }

    fn check_record(
        self,
        record: &RecordRef<'_>,
        header: &BatchHeader,
        now: TimestampMs,
    ) -> Result<(), String> {
        if self.has_ttl {
            milliseconds(record, TTL)?;
        }
        let Some(max) = self.max_delay_ms else { return Ok(()) };
        // A time in another unit would be long past, and its job would run at once.
        if let Some(at) = number(record, DELIVER_AT)? {
            unix_time::require_milliseconds(at)
                .map_err(|reason| format!("The header {DELIVER_AT} {reason}."))?;
        }
        let timestamp = Some(record.timestamp(header)).filter(|it| *it >= 0).unwrap_or(now);
        if let Some(delay) = deliver_at(record, now)?.map(|at| at - now).filter(|delay| *delay > max) {
            return Err(format!(
                "The delay of {delay} ms exceeds ottla.delivery.max.delay.ms, which is {max}."
            ));
        }
        if deliver_at(record, timestamp)?.is_some_and(|at| at > now && at - timestamp > self.retention_ms) {
            return Err("The record would be older than retention.ms before it is due.".to_owned());
        }
        Ok(())
    }
}
