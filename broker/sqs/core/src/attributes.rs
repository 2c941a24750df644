//! A queue's SQS attributes are its group settings. This module translates in both directions.

use crate::request::Texts;
use crate::{Code, Error, Queue, Result, names};
use ottla_metadata::{Image, StaticSettings};
use ottla_queues_core::repeats::Scope;
use ottla_queues_core::{CREATED, dead_letter_queue, group_value};
use ottla_types::settings::group;
use ottla_types::share::{
    DEAD_LETTER_COPY, DEAD_LETTER_QUEUE, DEAD_LETTER_TOPIC, DELIVERY_LIMIT, KEY_ORDER, QUEUE_DEFAULTS,
    RecordCounts, TOPICS, UNLIMITED_DELIVERIES, VISIBILITY_TIMEOUT,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const CONTENT_DEDUPLICATION: &str = "ottla.sqs.content.deduplication.enable";
pub const DEDUPLICATION_SCOPE: &str = "ottla.sqs.deduplication.scope";
pub const DELAY: &str = "ottla.sqs.delay.seconds";
pub const MAX_MESSAGE_BYTES: &str = "ottla.sqs.max.message.bytes";
pub const MODIFIED: &str = "ottla.sqs.modified.seconds";
pub const RECEIVE_WAIT: &str = "ottla.sqs.receive.wait.seconds";
const THROUGHPUT_LIMIT: &str = "ottla.sqs.throughput.limit";
const TTL: &str = "ottla.share.record.ttl.ms";

const FIFO: &str = "FifoQueue";
const REDRIVE: &str = "RedrivePolicy";
const RETENTION: &str = "MessageRetentionPeriod";
const VISIBILITY: &str = "VisibilityTimeout";
const SCOPE: &str = "DeduplicationScope";
const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];

/// The attributes that have the value of one setting, and whether only a FIFO queue has them.
const PLAIN: [(&str, &str, bool); 7] = [
    (VISIBILITY, VISIBILITY_TIMEOUT, false),
    ("DelaySeconds", DELAY, false),
    ("MaximumMessageSize", MAX_MESSAGE_BYTES, false),
    ("ReceiveMessageWaitTimeSeconds", RECEIVE_WAIT, false),
    ("ContentBasedDeduplication", CONTENT_DEDUPLICATION, true),
    (SCOPE, DEDUPLICATION_SCOPE, true),
    ("FifoThroughputLimit", THROUGHPUT_LIMIT, true),
];

/// The features that Ottla lacks. A request may only turn them off.
const UNSUPPORTED: [(&str, &str); 5] = [
    ("Policy", "use ACLs"),
    ("RedriveAllowPolicy", "use ACLs on the dead-letter queue's topic"),
    ("KmsMasterKeyId", "encrypt the volumes"),
    ("KmsDataKeyReusePeriodSeconds", "encrypt the volumes"),
    ("SqsManagedSseEnabled", "encrypt the volumes"),
];
const TIMES: [(&str, &str); 2] = [("CreatedTimestamp", CREATED), ("LastModifiedTimestamp", MODIFIED)];

/// New values of group settings. `None` deletes one.
pub type Changes = BTreeMap<&'static str, Option<String>>;

#[must_use]
pub fn asks_for_fifo(attributes: &Texts) -> bool {
    attributes.get(FIFO).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn invalid(name: &str, reason: impl std::fmt::Display) -> Error {
    Code::InvalidAttributeValue.because(format!("Invalid value for the parameter {name}: {reason}."))
}

fn unknown(name: &str) -> Error {
    Code::InvalidAttributeName.because(format!("Unknown Attribute {name:.200}."))
}

/// The settings of a queue that CreateQueue declares, before its attributes. Nothing ever drops a job by default.
#[must_use]
pub fn of_new_queue(name: &str, is_fifo: bool, now_seconds: i64) -> Changes {
    let own = [
        (TOPICS, name.to_owned()),
        (KEY_ORDER, is_fifo.to_string()),
        (DELIVERY_LIMIT, UNLIMITED_DELIVERIES.to_string()),
        (VISIBILITY_TIMEOUT, "30".to_owned()),
        // In SQS, a message that outlasts a chosen retention period goes to no dead-letter queue.
        ("ottla.share.expired.dead.letter.enable", "false".to_owned()),
        (CREATED, now_seconds.to_string()),
        (MODIFIED, now_seconds.to_string()),
    ];
    let defaults = QUEUE_DEFAULTS.into_iter().map(|(key, value)| (key, value.to_owned()));
    defaults.chain(own).map(|(key, value)| (key, Some(value))).collect()
}

#[must_use]
pub fn no_redrive_policy() -> Changes {
    let limit = Some(UNLIMITED_DELIVERIES.to_string());
    [(DEAD_LETTER_TOPIC, None), (DEAD_LETTER_QUEUE, None), (DELIVERY_LIMIT, limit)].into()
}

/// The metadata against which attributes are read and changed.
#[derive(Debug, Clone, Copy)]
pub struct Settings<'a> {
    pub image: &'a Image,
    pub file: &'a StaticSettings,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RedrivePolicy {
    dead_letter_target_arn: String,
    /// SDKs send a number or a string.
    max_receive_count: Option<Value>,
}

impl Settings<'_> {
    fn value(self, queue: &str, key: &str) -> String {
        group_value(self.image, self.file, queue, key)
    }

    /// The changes for the attributes of a queue, which need not exist yet.
    pub fn changes(self, queue: &str, is_fifo: bool, attributes: &Texts) -> Result<Changes> {
        let mut changes = Changes::new();
        for (name, value) in attributes {
            let (name, value) = (name.as_str(), value.trim());
            if let Some((_, key, _)) =
                PLAIN.iter().find(|(own, _, of_fifo)| *own == name && (is_fifo || !of_fifo))
            {
                changes.insert(key, Some(plain_value(name, key, value)?));
            } else if let Some((_, remedy)) = UNSUPPORTED.iter().find(|(own, _)| *own == name) {
                let allows_all =
                    serde_json::from_str(value).ok() == Some(json!({"redrivePermission": "allowAll"}));
                if !(value.is_empty() || value.eq_ignore_ascii_case("false") || allows_all) {
                    return Err(Code::InvalidAttributeName
                        .because(format!("Ottla does not support {name}; {remedy}.")));
                }
            } else if name == RETENTION {
                let seconds = value.parse::<i64>().ok().filter(|seconds| (60..=1_209_600).contains(seconds));
                let seconds = seconds.ok_or_else(|| invalid(name, "it must be from 60 to 1209600"))?;
                changes.insert(TTL, Some((seconds * 1000).to_string()));
            } else if name == REDRIVE {
                changes.extend(self.redrive(queue, is_fifo, value)?);
            } else if name != FIFO {
                return Err(unknown(name));
            } else if !value.eq_ignore_ascii_case(&is_fifo.to_string()) {
                return Err(invalid(name, "it must be true or false, and cannot change"));
            }
        }
        Ok(changes)
    }

    fn redrive(self, queue: &str, is_fifo: bool, json: &str) -> Result<Changes> {
        if json.is_empty() {
            return Ok(no_redrive_policy());
        }
        let invalid = |reason: &str| Error::invalid(REDRIVE, json, reason);
        let policy: RedrivePolicy =
            serde_json::from_str(json).map_err(|error| invalid(&format!("{:.200}.", error.to_string())))?;
        let count = policy
            .max_receive_count
            .map_or(Some(10), |count| count.to_string().trim_matches('"').parse().ok());
        let count: i16 = count
            .filter(|count| (1..=1_000).contains(count))
            .ok_or_else(|| invalid("maxReceiveCount must be from 1 to 1000."))?;
        let name = names::of_arn(&policy.dead_letter_target_arn)?;
        let target = Queue::resolve(self.image, self.file, name)
            .ok_or_else(|| invalid("Dead letter target does not exist."))?;
        if name == queue || target.is_fifo != is_fifo {
            return Err(invalid("The dead-letter queue must be another queue of the same type."));
        }
        let settings = [
            (DEAD_LETTER_TOPIC, target.target()?.name.clone()),
            (DEAD_LETTER_QUEUE, name.to_owned()),
            (DEAD_LETTER_COPY, "true".to_owned()),
            (DELIVERY_LIMIT, count.to_string()),
        ];
        Ok(settings.into_iter().map(|(key, value)| (key, Some(value))).collect())
    }

    /// The setting in which an existing queue differs from what CreateQueue asks for.
    #[must_use]
    pub fn difference(self, queue: &Queue, changes: &Changes) -> Option<&'static str> {
        let differs = |(key, wanted): &(&&'static str, &Option<String>)| {
            let present = match **key {
                VISIBILITY_TIMEOUT => queue.visibility_seconds.to_string(),
                _ => self.value(&queue.name, key),
            };
            !present.eq_ignore_ascii_case(wanted.as_deref().unwrap_or_default())
        };
        let key = *changes.iter().find(differs)?.0;
        let plain = PLAIN.iter().find(|(_, own, _)| *own == key).map(|(name, ..)| *name);
        Some(plain.unwrap_or(if key == TTL { RETENTION } else { REDRIVE }))
    }

    /// All attributes that the queue has. Those of `counts` are left out without them.
    #[must_use]
    pub fn attributes(self, queue: &Queue, region: &str, counts: Option<RecordCounts>) -> Texts {
        let value = |key| self.value(&queue.name, key);
        let plain = PLAIN.iter().filter(|(.., of_fifo)| queue.is_fifo || !of_fifo);
        let mut all: BTreeMap<_, _> = plain.map(|(name, key, _)| (*name, value(key))).collect();
        all.insert(VISIBILITY, queue.visibility_seconds.to_string());
        all.insert("QueueArn", names::arn(region, &queue.name));
        all.insert("SqsManagedSseEnabled", "false".to_owned());
        all.extend(
            TIMES.map(|(name, key)| (name, value(key))).into_iter().filter(|(_, seconds)| seconds != "0"),
        );
        if queue.is_fifo {
            all.insert(FIFO, "true".to_owned());
            all.insert(
                SCOPE,
                if queue.deduplication_scope == Scope::Key { "messageGroup" } else { "queue" }.to_owned(),
            );
        }
        if let Ok(ttl_ms @ 1..) = value(TTL).parse::<u64>() {
            all.insert(RETENTION, ttl_ms.div_ceil(1000).to_string());
        }
        // A policy outlasts its dead-letter queue, for which the dead jobs then wait.
        let named = value(DEAD_LETTER_QUEUE);
        let awaited = (!named.is_empty() && named == value(DEAD_LETTER_TOPIC)).then_some(named.as_str());
        if let Some(target) = dead_letter_queue(self.image, &queue.name).or(awaited) {
            let count = value(DELIVERY_LIMIT).parse::<i64>().unwrap_or_default();
            all.insert(
                REDRIVE,
                json!({"deadLetterTargetArn": names::arn(region, target), "maxReceiveCount": count})
                    .to_string(),
            );
        }
        if let Some(counts) = counts {
            // A job that awaits its dead letter is in neither queue yet, and must not look finished.
            let numbers = [counts.available, counts.in_flight + counts.archiving, counts.delayed];
            all.extend(COUNTS.into_iter().zip(numbers.map(|number| number.to_string())));
        }
        all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

fn plain_value(name: &str, key: &str, value: &str) -> Result<String> {
    let setting = group::lookup(key).expect("each attribute has a setting");
    match setting.violation(value) {
        Some(rule) => Err(invalid(name, format!("it {}", rule.replace("-1", "0")))),
        None if value.starts_with('-') => Err(invalid(name, "it must not be negative")),
        None if key == CONTENT_DEDUPLICATION => Ok(value.to_ascii_lowercase()),
        None => Ok(value.parse::<i64>().map_or_else(|_| value.to_owned(), |number| number.to_string())),
    }
}

/// The attributes that GetQueueAttributes asks for.
#[derive(Debug)]
pub struct Selection(Vec<String>);

impl Selection {
    pub fn new(names: Vec<String>) -> Result<Self> {
        let of_tables = PLAIN
            .map(|row| row.0)
            .into_iter()
            .chain(UNSUPPORTED.map(|row| row.0))
            .chain(TIMES.map(|row| row.0));
        let known: Vec<_> =
            of_tables.chain(COUNTS).chain(["All", "QueueArn", FIFO, REDRIVE, RETENTION]).collect();
        match names.iter().find(|name| !known.contains(&name.as_str())) {
            Some(name) => Err(unknown(name)),
            None => Ok(Self(names)),
        }
    }

    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|own| own == name || own == "All")
    }

    #[must_use]
    pub fn needs_counts(&self) -> bool {
        COUNTS.into_iter().any(|name| self.has(name))
    }
}
