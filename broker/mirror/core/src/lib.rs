//! The decisions of a mirror's brokers: whether a copy may continue, what it appends, and when it is complete.
//! Decisions 0055 and 0062 explain the design.

mod acls;
mod batches;
mod change;
mod commits;
mod defaults;
mod drain;
mod gate;
pub mod handover;
mod history;
mod polling;
mod progress;
mod queues;
mod supervision;
#[cfg(test)]
mod tests;
mod validation;

pub use acls::{AclChanges, lingering_acls};
pub use batches::{Append, GapFiller};
pub use change::{HandoverChange, SharedHistory, Transition};
pub use commits::LocalCommits;
pub use defaults::same_defaults;
pub use drain::{Drain, SourceEnd, drain_version, draining};
pub use gate::{Admission, Departure, Gate, Inquiry};
pub use history::shared_history;
pub use polling::Polling;
pub use progress::Progress;
pub use queues::{QueuePosition, awaits_source, follows_source};
pub use supervision::{Demand, Discovery, Supervision};
pub use validation::{EndProbe, Objection, check_end, check_last_batch, check_topic, other_cluster};

use ottla_types::{ApiError, ErrorCode};

#[must_use]
pub fn not_found() -> ApiError {
    ApiError::new(ErrorCode::ResourceNotFound, "No such mirror; `ottla mirror list` shows them all.")
}
