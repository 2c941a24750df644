//! Finds out whether the owner of a folder is still running, before another cluster takes its place.
//!
//! An idle owner writes nothing, so the caller creates `ROOT/roll-call`, and each broker of the owner deletes that
//! object when it sees it. A new report or checkpoint is a sign of life too. An unanswered call stays in the bucket
//! until the next owner deletes it, so that one caller never ends the call of another.

use crate::backup::Subject;
use crate::{Bucket, BucketError, TierError, frame};
use ottla_types::{BrokerId, TimestampMs};

/// The interval at which the brokers of an owner look for a call.
pub const ANSWER_INTERVAL_MS: u64 = 3_000;
/// An owner that has not answered within this time counts as gone.
pub const PATIENCE_MS: u64 = 10_000;
/// The default interval of the reports of a broker whose partitions grow.
const REPORT_INTERVAL_MS: u64 = 60_000;
const MAX_BYTES: usize = 1 << 10;

#[must_use]
pub fn name(root: &str) -> String {
    format!("{root}/roll-call")
}

/// True if a call waits for its answer.
pub async fn is_open(bucket: &dyn Bucket, root: &str) -> Result<bool, TierError> {
    match bucket.get(&name(root), None, MAX_BYTES).await {
        Ok(_) => Ok(true),
        Err(BucketError::NotFound) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Writes {
    checkpoints: Vec<u64>,
    /// The times of each broker's last two reports.
    reports: Vec<Vec<u64>>,
}

impl Writes {
    async fn list(bucket: &dyn Bucket, root: &str, brokers: &[BrokerId]) -> Result<Self, TierError> {
        let mut reports = Vec::new();
        for broker in brokers {
            reports.push(Subject::progress(root, *broker).kept_sequences(bucket).await?);
        }
        Ok(Self { checkpoints: Subject::checkpoints(root).kept_sequences(bucket).await?, reports })
    }
}

#[derive(Debug)]
pub struct RollCall {
    root: String,
    brokers: Vec<BrokerId>,
    before: Writes,
}

impl RollCall {
    /// Calls the owner of `root`, and watches the reports of its `brokers`.
    pub async fn begin(bucket: &dyn Bucket, root: &str, brokers: Vec<BrokerId>) -> Result<Self, TierError> {
        let before = Writes::list(bucket, root, &brokers).await?;
        match bucket.create(&name(root), vec![frame::encode(&())]).await {
            Ok(()) | Err(BucketError::Exists) => Ok(Self { root: root.to_owned(), brokers, before }),
            Err(error) => Err(error.into()),
        }
    }

    /// True if the owner has shown a sign of life since the call began.
    pub async fn is_answered(&self, bucket: &dyn Bucket) -> Result<bool, TierError> {
        Ok(!is_open(bucket, &self.root).await?
            || Writes::list(bucket, &self.root, &self.brokers).await? != self.before)
    }

    /// The time until each broker that reports at its last pace has reported again. An owner that does not answer
    /// calls shows no other sign of life.
    #[must_use]
    pub fn next_reports_in_ms(&self, now: TimestampMs) -> u64 {
        let wait_ms = |times: &Vec<u64>| {
            let (last, earlier) = times.split_last()?;
            let interval_ms = earlier.last().map_or(u64::MAX, |before| last.abs_diff(*before));
            let age_ms = now.unsigned_abs().saturating_sub(*last);
            Some(interval_ms.min(REPORT_INTERVAL_MS).saturating_sub(age_ms))
        };
        self.before.reports.iter().filter_map(wait_ms).max().unwrap_or(0)
    }
}
