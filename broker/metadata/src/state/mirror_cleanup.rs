//! Decides which records a copy may delete. Its settings can be outdated, and it can hold the only copy of some.

use crate::Mirrored;
use crate::record::MirrorTopic;
use ottla_types::Offset;
use ottla_types::mirror::settings::RETENTION;

impl MirrorTopic {
    /// True if a retention setting is not copied, so that the two logs start at different offsets.
    #[must_use]
    pub fn has_own_retention(&self) -> bool {
        !RETENTION.iter().all(|key| self.settings.iter().any(|copied| copied == key))
    }
}

impl Mirrored {
    /// The offset below which the copy deletes its records. `skipped_to` ends a range that it could not copy.
    #[must_use]
    pub fn followed_start(&self, source_start: Offset, skipped_to: Offset) -> Offset {
        let start = if self.topic.has_own_retention() { skipped_to } else { source_start.max(skipped_to) };
        if start > self.partition.kept_below { start } else { 0 }
    }

    /// Retention deletes only below this offset. The source had the same settings when the log reached `confirmed`.
    #[must_use]
    pub fn retention_limit(&self, log_start: Offset, confirmed: Option<Offset>) -> Offset {
        confirmed.filter(|_| self.topic.has_own_retention()).map_or(log_start, |it| it.max(log_start))
    }
}
