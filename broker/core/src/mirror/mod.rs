//! The decisions of a mirror's brokers: whether a copy may continue, what it appends, and when it is complete.
//! Decision 0055 explains the design.

mod acls;
mod batches;
mod cleanup;
mod commits;
mod drain;
mod history;
mod progress;
#[cfg(test)]
mod tests;
mod validation;

pub use acls::{AclChanges, lingering_acls};
pub use batches::{Append, GapFiller};
pub use commits::{LocalCommit, LocalCommits};
pub use drain::{Drain, SourceEnd, drain_version, draining};
pub use history::shared_history;
pub use progress::Progress;
pub use validation::{EndProbe, Objection, check_end, check_last_batch, check_topic, other_cluster};

use crate::controller::ApiError;
use ottla_types::ErrorCode;

#[must_use]
pub fn not_found() -> ApiError {
    ApiError::new(ErrorCode::ResourceNotFound, "No such mirror; `ottla mirror list` shows them all.")
}
