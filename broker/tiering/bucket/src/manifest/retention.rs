//! Decides which objects have expired. As in a local log, only whole objects expire, and only from the front.

use super::{Entry, Manifest, Pages};
use crate::TierError;
use ottla_types::{Offset, TimestampMs};

/// The retention of a partition at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// Objects expire if their time is before this one.
    pub before: Option<TimestampMs>,
    /// `retention.bytes`.
    pub max_bytes: Option<u64>,
    /// The size of the records after the manifest. Those in both tiers count only once.
    pub local_bytes: u64,
    /// No object expires that ends above this offset.
    pub limit_offset: Offset,
    /// Share groups still need the records from this offset on, and keep at most `unfinished_bytes` of them.
    pub first_unfinished: Offset,
    pub unfinished_bytes: u64,
}

impl Retention {
    fn has_expired(&self, entry: &Entry, later_bytes: u64) -> bool {
        let is_old = self.before.is_some_and(|before| entry.retained_since < before);
        let is_surplus = self.max_bytes.is_some_and(|max_bytes| later_bytes >= max_bytes);
        let is_needed = entry.end_offset > self.first_unfinished && later_bytes < self.unfinished_bytes;
        (is_old || is_surplus) && !is_needed && entry.end_offset <= self.limit_offset
    }

    /// The first offset to keep.
    pub async fn start_offset(&self, manifest: &Manifest, pages: Pages<'_>) -> Result<Offset, TierError> {
        let mut remaining_bytes = manifest.data_bytes() + self.local_bytes;
        let is_kept = |entry: &Entry| {
            let later_bytes = remaining_bytes.saturating_sub(entry.data_bytes);
            let has_expired = self.has_expired(entry, later_bytes);
            if has_expired {
                remaining_bytes = later_bytes;
            }
            !has_expired
        };
        let first_kept = pages.find(manifest, is_kept).await?;
        Ok(first_kept.map_or(manifest.end_offset, |entry| entry.base_offset.max(manifest.start_offset)))
    }
}
