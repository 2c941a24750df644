//! The transactions that have ended but still hold back the last stable offset, because their markers may not
//! be below the high watermark yet.

use ottla_types::Offset;
use std::collections::VecDeque;

/// Only a log that is copied, or whose high watermark has stalled, reaches this limit.
const TRANSACTIONS_KEPT: usize = 4_096;

/// First offsets and marker offsets. Both ascend, so the front alone determines the last stable offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct UnreplicatedTransactions(VecDeque<(Offset, Offset)>);

impl UnreplicatedTransactions {
    pub(super) fn push(&mut self, first_offset: Offset, marker_offset: Offset) {
        // A transaction that lies within this one cannot hold back the last stable offset any further.
        while self.0.back().is_some_and(|&(first, _)| first >= first_offset) {
            self.0.pop_back();
        }
        self.0.push_back((first_offset, marker_offset));
        // Merging the two oldest can delay the last stable offset, but never advances it early.
        if self.0.len() > TRANSACTIONS_KEPT
            && let Some((oldest, _)) = self.0.pop_front()
        {
            self.0[0].0 = oldest;
        }
    }

    /// Forgets the transactions that are replicated, and returns the first offset of the others.
    pub(super) fn advance(&mut self, high_watermark: Offset) -> Option<Offset> {
        while let Some(&(first_offset, marker_offset)) = self.0.front() {
            if marker_offset >= high_watermark {
                return Some(first_offset);
            }
            self.0.pop_front();
        }
        // A burst must not leave its memory allocated in every partition.
        self.0.shrink_to(8);
        None
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (Offset, Offset)> {
        self.0.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_transaction_with_an_unreplicated_marker_counts() {
        let mut transactions = UnreplicatedTransactions::default();
        for (first_offset, marker_offset) in [(2, 3), (0, 5), (4, 7)] {
            transactions.push(first_offset, marker_offset);
        }
        assert_eq!(
            [3, 5, 6, 7, 8].map(|at| transactions.advance(at)),
            [Some(0), Some(0), Some(4), Some(4), None]
        );
    }

    #[test]
    fn the_limit_never_advances_the_last_stable_offset_early() {
        let mut transactions = UnreplicatedTransactions::default();
        (0..10_000).for_each(|index| transactions.push(2 * index, 2 * index + 1));
        assert_eq!(transactions.iter().len(), TRANSACTIONS_KEPT);
        assert_eq!([1, 19_000, 20_000].map(|at| transactions.advance(at)), [Some(0), Some(19_000), None]);
    }
}
