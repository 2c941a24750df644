//! The conditions under which a mirror partition must not continue.

use crate::Offset;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub cause: FailureCause,
    pub message: String,
    /// A recovery with truncation keeps the records below this offset. `None` if truncation is no remedy.
    pub truncate_to: Option<Offset>,
}

/// The numbers are stored in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    Diverged = 1,
    TopicDeleted = 2,
    TopicRecreated = 3,
    OtherCluster = 4,
    MissedTombstone = 5,
    OldFormat = 6,
    Corrupt = 7,
    Restored = 8,
    /// A cause that a newer version introduced.
    #[serde(other)]
    Other = 0,
}

impl FailureCause {
    #[must_use]
    pub fn from_code(code: i32) -> Self {
        use FailureCause::{
            Corrupt, Diverged, MissedTombstone, OldFormat, OtherCluster, Restored, TopicDeleted,
            TopicRecreated,
        };
        let all = [
            Diverged,
            TopicDeleted,
            TopicRecreated,
            OtherCluster,
            MissedTombstone,
            OldFormat,
            Corrupt,
            Restored,
        ];
        all.into_iter().find(|cause| *cause as i32 == code).unwrap_or(Self::Other)
    }
}

impl Failure {
    pub fn new(cause: FailureCause, message: impl Into<String>) -> Self {
        Self { cause, message: message.into(), truncate_to: None }
    }

    #[must_use]
    pub fn truncating_to(self, offset: Offset) -> Self {
        Self { truncate_to: Some(offset), ..self }
    }

    /// The commands with which an administrator can continue.
    #[must_use]
    pub fn remedy(&self, mirror: &str, topic: &str) -> String {
        let topic =
            if topic.contains('.') { format!("'{}'", topic.replace('.', "[.]")) } else { topic.to_owned() };
        let recover = format!("ottla mirror recover {mirror} --topics {topic}");
        let first = match (self.truncate_to, self.cause) {
            (_, FailureCause::MissedTombstone) => format!(
                "raise the topic's delete.retention.ms at the source above the time of a whole copy; then \
                 `{recover} --truncate` discards the copy and begins again"
            ),
            (Some(0), _) => format!("`{recover} --truncate` discards the copy and begins again"),
            (Some(offset), _) => format!(
                "`{recover} --truncate` discards the records from offset {offset}, or all of a compacted topic"
            ),
            (_, FailureCause::TopicDeleted | FailureCause::TopicRecreated) => {
                "delete the topic here to follow the source".to_owned()
            }
            (_, FailureCause::OtherCluster) => format!("correct the source's address, then run `{recover}`"),
            (_, FailureCause::Restored) => format!("only if it was never made writable, run `{recover}`"),
            (_, FailureCause::OldFormat) => {
                format!(
                    "delete those records at the source or set ottla.mirror.start after them, then run `{recover}`"
                )
            }
            _ => format!("repair the source, then run `{recover}`"),
        };
        format!("{first}; `ottla mirror stop {mirror} --topics {topic}` keeps the copy and makes it writable")
    }
}
