//! Decides whether a share group without members here takes its start offset from the source.

use ottla_metadata::Mirrored;
use ottla_types::{LeaderEpoch, Offset};

/// The stored state of a share-partition in this cluster.
#[derive(Debug, Clone, Copy)]
pub struct QueuePosition {
    pub start_offset: Offset,
    /// None if no worker has changed the state since it was set.
    pub written_in: LeaderEpoch,
}

/// `source` is the start offset at the source, and `previous` is its value in the last round, if that is known.
#[must_use]
pub fn follows_source(
    mirrored: &Mirrored,
    local: Option<QueuePosition>,
    source: Offset,
    previous: Option<Offset>,
) -> bool {
    // A group that was deleted here after the promotion returns only if it works at the source.
    let Some(local) = local else {
        return !mirrored.topic.has_ended() || previous.is_some_and(|previous| previous != source);
    };
    let is_untouched = local.written_in.is_none();
    if mirrored.topic.has_ended() {
        // Workers may finish the backlog at the source. An administrator's reset here stays.
        return is_untouched && previous == Some(local.start_offset) && source != local.start_offset;
    }
    if is_untouched {
        return source != local.start_offset;
    }
    // The work of a drill, or of a former primary, does not count.
    let is_void = mirrored.partition.alignments.iter().any(|alignment| local.written_in.0 < alignment.epoch);
    let is_used_at_source = previous.is_some_and(|previous| previous != source);
    is_void || is_used_at_source || source > local.start_offset
}

/// True if a share group needs the source's start offset although it has members here, which forbid a reset.
#[must_use]
pub fn awaits_source(mirrored: &Mirrored, local: Option<QueuePosition>, source: Offset) -> bool {
    // Workers that are behind those at the source only repeat jobs, as in a rolling update.
    let could_skip = local.is_none_or(|local| local.start_offset < 0 || local.start_offset > source);
    source >= 0 && could_skip && follows_source(mirrored, local, source, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::record::{EpochOffset, MirrorPartition, MirrorPhase, MirrorTopic};

    #[test]
    fn only_work_that_was_done_here_is_kept() {
        use MirrorPhase::{Mirroring, Stopped};
        // The local start offset is 5, and a drill has ended in epoch 3.
        for (phase, written_in, source, previous, follows) in [
            (Mirroring, -1, 5, None, false),
            (Mirroring, -1, 2, None, true),
            (Mirroring, 2, 5, Some(5), true),
            (Mirroring, 3, 2, None, false),
            (Mirroring, 3, 2, Some(2), false),
            (Mirroring, 3, 2, Some(1), true),
            (Mirroring, 3, 6, None, true),
            (Stopped, -1, 6, Some(5), true),
            (Stopped, -1, 6, Some(6), false),
            (Stopped, 3, 6, Some(5), false),
        ] {
            let alignments = vec![EpochOffset { epoch: 3, offset: 9 }];
            let mirrored = Mirrored {
                topic: MirrorTopic { phase: phase as i32, ..MirrorTopic::default() }.into(),
                partition: MirrorPartition { alignments, ..MirrorPartition::default() }.into(),
            };
            let local = QueuePosition { start_offset: 5, written_in: LeaderEpoch(written_in) };
            let found = follows_source(&mirrored, Some(local), source, previous);
            assert_eq!(found, follows, "{phase:?} {written_in} {source} {previous:?}");
        }
    }
}
