//! The ways in which work on the bucket fails.

use crate::bucket::BucketError;
use ottla_types::Offset;
use std::ops::Range;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// An object is missing, or is not what was written.
    #[error("{0}")]
    Damaged(String),
    /// Unlike an outage, this shows that every object may be gone.
    #[error("{}", BucketError::NoBucket)]
    NoBucket,
    #[error("another leader has written the manifest")]
    Fenced,
    /// An upload would remove these records from the bucket.
    #[error(
        "the bucket has records at the offsets {} to {} that the leader's log lacks; see `ottla cluster take-over`",
        .0.start, .0.end - 1
    )]
    Diverged(Range<Offset>),
}

impl TierError {
    pub fn unavailable(cause: impl ToString) -> Self {
        Self::Unavailable(cause.to_string())
    }

    pub fn damaged(name: &str, defect: &str) -> Self {
        Self::Damaged(format!("the object {name} {defect}"))
    }

    /// Adds the remedy for a manifest or a backup. Falling back loses changes, so an administrator must decide that.
    pub(crate) fn of_latest_version(self) -> Self {
        let Self::Damaged(defect) = self else { return self };
        Self::Damaged(format!("{defect}; put it back, or delete it to continue from the version before it"))
    }

    /// For the read of an object that must exist.
    pub(crate) fn of_read(name: &str, error: BucketError) -> Self {
        match error {
            BucketError::NotFound => Self::damaged(name, "is missing"),
            other => other.into(),
        }
    }
}

impl From<BucketError> for TierError {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::NoBucket => Self::NoBucket,
            other => Self::unavailable(other),
        }
    }
}
