//! Keeps the positions of returning groups and queues within the logs of the source.

use super::Source;
use super::groups::Group;
use super::queues::Queue;
use crate::{Admin, ClientError, Isolation, OffsetSpec};
use ottla_types::{Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

/// Records that a group or a queue has yet to read, and that the source has deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unread {
    pub group: String,
    pub at: TopicPartition,
    pub offsets: Range<Offset>,
}

impl fmt::Display for Unread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, at, offsets } = self;
        write!(
            f,
            "group {group}: the source has deleted offsets {} to {} of {at}, which only this cluster has",
            offsets.start,
            offsets.end - 1
        )
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct LogStarts {
    here: Offset,
    at_source: Offset,
}

impl LogStarts {
    /// The records that a reader at `position` would get here, but not at the source.
    fn only_here(self, position: Offset) -> Option<Range<Offset>> {
        let offsets = position.max(self.here)..self.at_source;
        (!offsets.is_empty()).then_some(offsets)
    }

    /// True if a reader at `position` would get records at the source that this cluster lacks.
    pub(super) fn has_older_at_source(self, position: Offset) -> bool {
        position.max(self.at_source) < self.here
    }
}

impl Source {
    /// Has an entry for each of `partitions`.
    pub(super) async fn log_starts(
        &self,
        here: &Admin,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, LogStarts>, ClientError> {
        let ours = here.offsets(partitions, OffsetSpec::Earliest, Isolation::ReadUncommitted).await?;
        let theirs =
            self.admin().offsets(partitions, OffsetSpec::Earliest, Isolation::ReadUncommitted).await?;
        let mut starts = BTreeMap::new();
        for at in partitions {
            let Some((&here, &at_source)) = ours.get(at).zip(theirs.get(at)) else {
                return Err(ClientError::Protocol {
                    what: format!("the start of {at}"),
                    reason: "the response has no offset".to_owned(),
                });
            };
            starts.insert(at.clone(), LogStarts { here, at_source });
        }
        Ok(starts)
    }

    /// Raises the positions that the source has deleted, and returns the records that this skips. A consumer at such
    /// a position would be reset, by default past all the records that remain.
    pub async fn raise_to_log_starts(
        &self,
        here: &Admin,
        groups: &mut [Group],
        queues: &mut [Queue],
    ) -> Result<Vec<Unread>, ClientError> {
        let mut positions: Vec<(&String, &TopicPartition, &mut Offset)> = Vec::new();
        for Group { id, offsets, .. } in groups {
            for (at, committed) in offsets {
                positions.push((id, at, &mut committed.offset));
            }
        }
        for Queue { id, start_offsets, .. } in queues {
            for (at, start) in start_offsets {
                positions.push((id, at, start));
            }
        }
        let partitions: BTreeSet<_> = positions.iter().map(|(_, at, _)| (*at).clone()).collect();
        let starts = self.log_starts(here, &Vec::from_iter(partitions)).await?;
        let mut unread = Vec::new();
        for (group, at, position) in positions {
            if let Some(offsets) = starts[at].only_here(*position) {
                *position = offsets.end;
                unread.push(Unread { group: group.clone(), at: at.clone(), offsets });
            }
        }
        Ok(unread)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_both_clusters_have_deleted_are_no_difference() {
        let starts = LogStarts { here: 5, at_source: 5 };
        assert_eq!((starts.only_here(2), starts.has_older_at_source(2)), (None, false));
    }

    #[test]
    fn a_difference_ends_at_the_later_start() {
        let later_at_source = LogStarts { here: 2, at_source: 5 };
        assert_eq!(
            [0, 4, 5].map(|position| later_at_source.only_here(position)),
            [Some(2..5), Some(4..5), None]
        );
        let later_here = LogStarts { here: 5, at_source: 2 };
        assert_eq!([0, 4, 5].map(|position| later_here.has_older_at_source(position)), [true, true, false]);
    }
}
