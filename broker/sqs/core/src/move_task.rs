//! A message move task returns the messages of a dead-letter queue. The broker that has started it runs it, and writes
//! its progress to a setting of that queue, so that any broker can report or cancel it.

use crate::{Code, Result, names};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ottla_metadata::{ConfigResource, Image};
use ottla_types::{TimestampMs, Uuid};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub const SETTING: &str = "ottla.sqs.move.task";
/// A cancellation has a setting of its own, which the task's next report cannot overwrite.
pub const CANCELLED: &str = "ottla.sqs.move.cancelled";
pub const REPORT_INTERVAL_MS: i64 = 5_000;
/// A task that has not reported for this long has ended with its broker.
const SILENCE_MS: i64 = 45_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    Running,
    Cancelling,
    Cancelled,
    Completed,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub id: Uuid,
    pub status: Status,
    pub failure: Option<String>,
    /// Without this, each message returns to the queue from which it came.
    pub destination: Option<String>,
    pub per_second: Option<i64>,
    pub to_move: i64,
    pub moved: i64,
    pub started_ms: TimestampMs,
    pub reported_ms: TimestampMs,
}

impl Task {
    /// The last task of a dead-letter queue.
    #[must_use]
    pub fn of(image: &Image, queue: &str, now: TimestampMs) -> Option<Self> {
        let own = image.config(&ConfigResource::group(queue))?;
        let mut task: Self = serde_json::from_str(own.get(SETTING)?).ok()?;
        if task.status == Status::Running && now > task.reported_ms.saturating_add(SILENCE_MS) {
            task.status = Status::Failed;
            task.failure = Some("Its broker has stopped. Start another task.".to_owned());
        } else if task.status == Status::Running && own.get(CANCELLED) == Some(&task.id.to_string()) {
            task.status = Status::Cancelling;
        }
        Some(task)
    }

    #[must_use]
    pub const fn is_active(&self) -> bool {
        matches!(self.status, Status::Running | Status::Cancelling)
    }

    #[must_use]
    pub fn handle(&self, queue: &str) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(format!("{}:{queue}", self.id))
    }

    /// The entry of ListMessageMoveTasks.
    #[must_use]
    pub fn describe(&self, queue: &str, region: &str) -> Value {
        let mut entry = json!({
            "TaskHandle": (self.status == Status::Running).then(|| self.handle(queue)),
            "Status": self.status,
            "SourceArn": names::arn(region, queue),
            "DestinationArn": self.destination.as_ref().map(|name| names::arn(region, name)),
            "MaxNumberOfMessagesPerSecond": self.per_second,
            "ApproximateNumberOfMessagesMoved": self.moved,
            "ApproximateNumberOfMessagesToMove": self.to_move,
            "FailureReason": self.failure,
            "StartedTimestamp": self.started_ms,
        });
        entry.as_object_mut().into_iter().for_each(|members| members.retain(|_, value| !value.is_null()));
        entry
    }
}

/// Returns the task's id and its queue.
pub fn parse_handle(handle: &str) -> Result<(Uuid, String)> {
    let parse = || {
        let text = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(handle).ok()?).ok()?;
        let (id, queue) = text.split_once(':')?;
        Some((id.parse().ok()?, queue.to_owned()))
    };
    parse().ok_or_else(|| Code::InvalidParameterValue.because("Value for parameter TaskHandle is invalid."))
}
