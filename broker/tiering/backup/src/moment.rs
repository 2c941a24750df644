//! A moment: the end of every partition, and the fate of every open transaction, at one instant.
//!
//! One broker has all brokers look at their leaders, again and again, until two rounds agree. Logs only grow, so the
//! cluster was in exactly that state between those rounds. No clock takes part.

use ottla_bucket::manifest::Manifest;
use ottla_types::backup::{Cut, Look, Mark};
use ottla_types::{LeaderEpoch, TimestampMs, TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, PartialEq, prost::Message)]
pub struct Moment {
    /// Only shown to people.
    #[prost(int64, tag = "1")]
    pub time: TimestampMs,
    /// In the order of their ids. A partition that had never had a record is left out.
    #[prost(message, repeated, tag = "2")]
    pub marks: Vec<Mark>,
    /// The `backed_up_since` of each topic whose backup began after its creation, by the text of its id.
    #[prost(btree_map = "string, uint64", tag = "3")]
    pub late_topics: BTreeMap<String, u64>,
}

impl Moment {
    #[must_use]
    pub fn mark(&self, id: TopicIdPartition) -> Option<&Mark> {
        self.marks.binary_search_by_key(&id, Mark::id).ok().map(|index| &self.marks[index])
    }

    /// True if the topic has been backed up without a break since this moment, or did not exist yet.
    #[must_use]
    pub fn covers(&self, topic: TopicId, backed_up_since: Option<u64>) -> bool {
        backed_up_since
            .is_some_and(|since| since == 0 || self.late_topics.get(&topic.to_string()) == Some(&since))
    }

    /// The state of a partition whose topic the moment [covers](Self::covers).
    #[must_use]
    pub fn cut(&self, id: TopicIdPartition) -> Cut {
        self.mark(id).map(|mark| mark.cut.clone()).unwrap_or_default()
    }

    /// False if `manifest` lacks records of the partition's cut, or has others in their place.
    #[must_use]
    pub fn is_held_by(&self, id: TopicIdPartition, manifest: &Manifest) -> bool {
        let Some(mark) = self.mark(id).filter(|mark| mark.cut.start_offset < mark.cut.end_offset) else {
            return true;
        };
        let last_epoch = manifest.history().epoch_at(mark.cut.end_offset - 1);
        manifest.end_offset >= mark.cut.end_offset && is_same_epoch(mark, last_epoch)
    }
}

/// False if a log whose record at the end of `mark` has this epoch has other records than the one that was marked.
#[must_use]
pub fn is_same_epoch(mark: &Mark, epoch: Option<LeaderEpoch>) -> bool {
    mark.last_epoch < 0 || epoch.is_none_or(|epoch| epoch.0 == mark.last_epoch)
}

/// The looks of all brokers, each of which began after all those of the previous round had ended.
#[derive(Debug, Default)]
pub struct Round {
    marks: BTreeMap<TopicIdPartition, Mark>,
    committing: BTreeSet<i64>,
}

impl Round {
    /// Of two brokers that claim a partition, the one with the later epoch counts.
    pub fn new(looks: impl IntoIterator<Item = Look>) -> Self {
        let mut round = Self::default();
        for look in looks {
            round.committing.extend(look.committing);
            for mark in look.marks {
                if round.marks.get(&mark.id()).is_none_or(|known| known.leader_epoch < mark.leader_epoch) {
                    round.marks.insert(mark.id(), mark);
                }
            }
        }
        round
    }

    /// The epoch of the leader that has marked the partition.
    #[must_use]
    pub fn leader_epoch(&self, id: TopicIdPartition) -> Option<LeaderEpoch> {
        self.marks.get(&id).map(|mark| LeaderEpoch(mark.leader_epoch))
    }

    /// True if nothing has happened since the `earlier` round. A mirror never pauses, so its partitions may differ.
    #[must_use]
    pub fn repeats(&self, earlier: &Self, is_mirrored: impl Fn(TopicIdPartition) -> bool) -> bool {
        self.committing == earlier.committing
            && self.marks.len() == earlier.marks.len()
            && self.marks.iter().all(|(id, mark)| earlier.marks.get(id) == Some(mark) || is_mirrored(*id))
    }

    /// The marks for a [`Moment`], if this round [repeats](Self::repeats) the previous one.
    ///
    /// A marker follows its coordinator's decision, and the decision follows all records of the transaction. So a
    /// transaction that is decided is whole within the moment, and one that is not has no marker there.
    #[must_use]
    pub fn into_marks(self) -> Vec<Mark> {
        let mut marks: Vec<Mark> = self.marks.into_values().filter(|mark| mark.cut.end_offset > 0).collect();
        for open in marks.iter_mut().flat_map(|mark| &mut mark.cut.open) {
            open.commits = self.committing.contains(&open.producer_id);
            ottla_types::fail_point!("backup-aborts-decided-transactions", open.commits = false);
        }
        marks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_bucket::history::History;
    use ottla_bucket::manifest::Entry;
    use ottla_types::Uuid;
    use ottla_types::backup::OpenTransaction;

    const TOPIC: TopicId = TopicId(Uuid::from_u128(7));

    const fn id(partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: TOPIC, partition }
    }

    fn mark(partition: i32, leader_epoch: i32, end_offset: i64, open_producers: &[i64]) -> Mark {
        let open = open_producers.iter().map(|&producer_id| OpenTransaction {
            producer_id,
            first_offset: 1,
            commits: false,
        });
        Mark::new(id(partition), leader_epoch, 2, Cut { start_offset: 0, end_offset, open: open.collect() })
    }

    fn round(marks: &[Mark], committing: &[i64]) -> Round {
        let of_leaders = marks.iter().map(|mark| Look { marks: vec![mark.clone()], committing: Vec::new() });
        Round::new(of_leaders.chain([Look { marks: Vec::new(), committing: committing.to_vec() }]))
    }

    #[test]
    fn any_change_between_two_rounds_spoils_them() {
        let marks = [mark(0, 3, 5, &[]), mark(1, 3, 5, &[])];
        let first = round(&marks, &[]);
        assert!(round(&marks, &[]).repeats(&first, |_| false));
        assert!(!round(&marks, &[9]).repeats(&first, |_| false));
        assert!(!round(&marks[..1], &[]).repeats(&first, |_| false));
        for changed in [mark(1, 3, 6, &[]), mark(1, 4, 5, &[])] {
            let second = round(&[marks[0].clone(), changed], &[]);
            assert!(!second.repeats(&first, |_| false));
            assert!(second.repeats(&first, |id| id.partition == 1));
        }
    }

    #[test]
    fn a_deposed_leader_does_not_count() {
        for marks in [[mark(0, 3, 9, &[]), mark(0, 4, 5, &[])], [mark(0, 4, 5, &[]), mark(0, 3, 9, &[])]] {
            assert_eq!(round(&marks, &[]).into_marks(), [mark(0, 4, 5, &[])]);
        }
    }

    #[test]
    fn only_a_decided_transaction_commits() {
        let marks = round(&[mark(0, 3, 5, &[8, 9]), mark(1, 3, 0, &[])], &[9]).into_marks();
        let [only] = &marks[..] else { panic!("an empty partition has a mark") };
        assert_eq!([8, 9].map(|producer| only.cut.open_of(producer).unwrap().commits), [false, true]);
        assert_eq!(only.cut.stable_offset(), 1);
    }

    #[test]
    fn a_topic_whose_backup_began_later_is_not_cut() {
        let moment = Moment { late_topics: [(TOPIC.to_string(), 40)].into(), ..Moment::default() };
        let covered = [None, Some(0), Some(40), Some(41)].map(|since| moment.covers(TOPIC, since));
        assert_eq!(covered, [false, true, true, false]);
    }

    #[test]
    fn a_manifest_must_have_the_records_that_were_marked() {
        let moment = Moment { marks: vec![mark(0, 3, 5, &[])], ..Moment::default() };
        for (epoch, end_offset, is_held) in [(2, 5, true), (2, 9, true), (2, 4, false), (3, 9, false)] {
            let mut manifest = Manifest::default();
            let history = History { epochs: vec![(LeaderEpoch(epoch), 0)], end_offset };
            manifest.push(Entry { end_offset, ..Entry::default() }, &history);
            assert_eq!(moment.is_held_by(id(0), &manifest), is_held, "{epoch} {end_offset}");
            assert!(moment.is_held_by(id(1), &manifest));
        }
    }
}
