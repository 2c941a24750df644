//! The failure of a change that has several parts.

use crate::text::abbreviate;
use ottla_client::ClientError;
use ottla_types::ErrorCode;
use std::fmt;

#[derive(Debug)]
pub struct ChangeError {
    pub cause: ClientError,
    pub outcome: Outcome,
}

/// What a failed change has done.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Untouched,
    /// The names of the parts that are as requested, and of the others.
    Partial {
        done: Vec<String>,
        left: Vec<String>,
    },
    Unknown,
}

impl Outcome {
    #[must_use]
    pub fn of_parts(done: Vec<String>, left: Vec<String>) -> Self {
        if done.is_empty() { Self::Untouched } else { Self::Partial { done, left } }
    }
}

/// Changes one part after the other, and stops at the first failure.
pub(crate) async fn one_by_one<T>(
    parts: &[T],
    name: impl Fn(&T) -> String,
    change: impl AsyncFn(&T) -> Result<(), ClientError>,
) -> Result<(), ChangeError> {
    let names = |parts: &[T]| parts.iter().map(&name).collect();
    for (index, part) in parts.iter().enumerate() {
        if let Err(cause) = change(part).await {
            let (done, left) = parts.split_at(index);
            return Err(ChangeError { cause, outcome: Outcome::of_parts(names(done), names(left)) });
        }
    }
    Ok(())
}

impl ChangeError {
    /// A failure before the first request that could change something.
    #[must_use]
    pub const fn untouched(cause: ClientError) -> Self {
        Self { cause, outcome: Outcome::Untouched }
    }

    /// A request that was not refused, but timed out or lost its connection, may still take effect.
    fn is_final(&self) -> bool {
        let may_repeat = |code| self.cause.is_retriable() && code != ErrorCode::UnknownTopicOrPartition;
        self.cause.code().is_some_and(|code| !may_repeat(code))
    }
}

/// Describes only the outcome.
impl fmt::Display for ChangeError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Outcome::Untouched if self.is_final() => write!(out, "nothing was changed"),
            Outcome::Untouched => write!(out, "no change was confirmed"),
            Outcome::Unknown => write!(out, "it is unknown which part was changed"),
            Outcome::Partial { done, left } if left.is_empty() => write!(out, "changed {}", abbreviate(done)),
            Outcome::Partial { done, left } => {
                let but = if self.is_final() { "but not" } else { "but have no confirmation for" };
                write!(out, "changed {}, {but} {}", done.join(", "), abbreviate(left))
            }
        }
    }
}
