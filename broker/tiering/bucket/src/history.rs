//! Compares a log with a manifest. Two records with the same offset and leader epoch are the same (KIP-101).

use ottla_types::{LeaderEpoch, Offset};

/// The leader epochs of a sequence of records. Those below the first entry are unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// Each epoch with its first offset, oldest first.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    pub end_offset: Offset,
}

impl History {
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let later = self.epochs.partition_point(|(_, start)| *start <= offset);
        self.epochs[..later].last().map(|(epoch, _)| *epoch)
    }

    /// The offset up to which nothing shows that the two differ.
    ///
    /// Equal epochs at one offset prove that all earlier records are equal too. The search therefore runs backwards,
    /// and is not misled by a gap, within which a leader and its followers begin an epoch at different offsets.
    #[must_use]
    pub fn common_end(&self, other: &Self) -> Offset {
        let mut end = self.end_offset.min(other.end_offset);
        while let Some((ours, theirs)) = self.epoch_at(end - 1).zip(other.epoch_at(end - 1))
            && ours != theirs
        {
            let starts = self.epochs.iter().chain(&other.epochs).map(|(_, start)| *start);
            end = starts
                .filter(|start| *start < end)
                .max()
                .expect("an epoch starts below the offset that has it");
        }
        end
    }

    /// Raft's comparison of two logs: the later epoch wins, and then the greater length.
    #[must_use]
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        match self.epoch_at(self.end_offset - 1).zip(other.epoch_at(other.end_offset - 1)) {
            Some((ours, theirs)) if ours != theirs => ours > theirs,
            _ => self.end_offset > other.end_offset,
        }
    }
}
