//! The parameters of the actions. An unknown one is refused by name, and a missing one is empty until it is needed.

use crate::value::Values;
use crate::{Code, Error, Result, names};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

pub const MAX_BATCH_ENTRIES: usize = ottla_queues_core::LeaseLimits::MAX_RECORDS;
pub const VISIBILITY_SECONDS: RangeInclusive<i64> = 0..=43_200;

pub type Texts = BTreeMap<String, String>;

macro_rules! parameters {
    ($($(#[$doc:meta])* $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Default, Deserialize)]
        #[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
        pub struct $name {
            $($(#[$attribute])* pub $field: $type,)*
        }
    )*};
}

parameters! {
    /// SendMessage, or an entry of its batch.
    Message {
        queue_url: String,
        id: String,
        message_body: String,
        delay_seconds: Option<i64>,
        message_attributes: Option<Values>,
        message_system_attributes: Option<Values>,
        message_deduplication_id: Option<String>,
        message_group_id: Option<String>,
    }
    Receive {
        queue_url: String,
        attribute_names: Option<Vec<String>>,
        message_system_attribute_names: Option<Vec<String>>,
        message_attribute_names: Option<Vec<String>>,
        max_number_of_messages: Option<i64>,
        visibility_timeout: Option<i64>,
        wait_time_seconds: Option<i64>,
        receive_request_attempt_id: Option<String>,
    }
    /// DeleteMessage, ChangeMessageVisibility, or an entry of their batches.
    Change {
        queue_url: String,
        id: String,
        receipt_handle: String,
        visibility_timeout: Option<i64>,
    }
    CreateQueue {
        queue_name: String,
        attributes: Option<Texts>,
        #[serde(alias = "tags")]
        tags: Option<Texts>,
    }
    GetQueueUrl {
        queue_name: String,
        #[serde(rename = "QueueOwnerAWSAccountId")]
        account: Option<String>,
    }
    /// ListQueues, or ListDeadLetterSourceQueues.
    List {
        queue_url: String,
        queue_name_prefix: Option<String>,
        max_results: Option<i64>,
        next_token: Option<String>,
    }
    OfQueue {
        queue_url: String,
    }
    GetAttributes {
        queue_url: String,
        attribute_names: Option<Vec<String>>,
    }
    SetAttributes {
        queue_url: String,
        attributes: Texts,
    }
    Tag {
        queue_url: String,
        tags: Texts,
    }
    Untag {
        queue_url: String,
        tag_keys: Vec<String>,
    }
    StartMove {
        source_arn: String,
        destination_arn: Option<String>,
        max_number_of_messages_per_second: Option<i64>,
    }
    ListMoves {
        source_arn: String,
        max_results: Option<i64>,
    }
    CancelMove {
        task_handle: String,
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct Batch<T> {
    #[serde(default)]
    pub queue_url: String,
    #[serde(default = "Vec::new")]
    pub entries: Vec<T>,
}

impl<T> Batch<T> {
    /// Returns the ids of the entries, which must be few, plain and distinct.
    pub fn ids(&self, id_of: impl Fn(&T) -> &String) -> Result<Vec<String>> {
        if self.entries.is_empty() {
            return Err(Code::EmptyBatchRequest.because("The batch request does not contain any entries."));
        }
        if self.entries.len() > MAX_BATCH_ENTRIES {
            let message =
                format!("A batch has at most {MAX_BATCH_ENTRIES} entries, not {}.", self.entries.len());
            return Err(Code::TooManyEntriesInBatchRequest.because(message));
        }
        let mut seen = BTreeSet::new();
        for id in self.entries.iter().map(&id_of) {
            if !names::is_plain(id) {
                let message = "The Id of an entry has 1 to 80 letters, digits, hyphens or underscores.";
                return Err(Code::InvalidBatchEntryId.because(message));
            }
            if !seen.insert(id) {
                return Err(Code::BatchEntryIdsNotDistinct.because(format!("The Id {id} is repeated.")));
            }
        }
        Ok(self.entries.iter().map(id_of).cloned().collect())
    }
}

/// The response to a batch.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct BatchResult<T> {
    successful: Vec<Succeeded<T>>,
    failed: Vec<Failed>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Succeeded<T> {
    id: String,
    #[serde(flatten)]
    result: T,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Failed {
    id: String,
    sender_fault: bool,
    code: &'static str,
    message: String,
}

/// The result of an action that returns nothing.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Done {}

impl<T> BatchResult<T> {
    /// If only the service has failed, for every entry, so does the request. SDKs then repeat it by themselves.
    pub fn new(ids: Vec<String>, results: Vec<Result<T>>) -> Result<Self> {
        let is_passing =
            |error: &Error| !error.code.is_senders_fault() || error.code == Code::RequestThrottled;
        if let Some(Err(first)) = results.first()
            && results.iter().all(|result| result.as_ref().is_err_and(is_passing))
        {
            return Err(first.clone());
        }
        let mut all = Self { successful: Vec::new(), failed: Vec::new() };
        for (id, result) in ids.into_iter().zip(results) {
            match result {
                Ok(result) => all.successful.push(Succeeded { id, result }),
                Err(Error { code, message }) => {
                    all.failed.push(Failed {
                        id,
                        sender_fault: code.is_senders_fault(),
                        code: code.query_code(),
                        message,
                    });
                }
            }
        }
        Ok(all)
    }
}

/// An empty body has no parameters.
pub fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    serde_json::from_slice(if json.is_empty() { b"{}" } else { json }).map_err(|error| {
        Code::InvalidParameterValue.because(format!("The request is malformed: {:.500}", error.to_string()))
    })
}

pub fn within(parameter: &str, value: Option<i64>, range: RangeInclusive<i64>) -> Result<Option<i64>> {
    match value {
        Some(value) if !range.contains(&value) => Err(Error::invalid(
            parameter,
            value,
            &format!("Must be from {} to {}.", range.start(), range.end()),
        )),
        valid => Ok(valid),
    }
}
