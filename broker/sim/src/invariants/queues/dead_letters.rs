//! A dead letter stands for committed records that were rejected, have reached the delivery limit or were removed.
//! In the end every job is accepted or has a letter, and the dead count agrees.

use super::{DELIVERY_LIMIT, Verdict, blame, deliverable};
use crate::coverage::Path;
use crate::history::{History, PartitionHistory};
use crate::records::{DeadLetter, RecordId};
use ottla_types::TopicIdPartition;

pub fn observe_committed(history: &mut History, topic: &str, letter: DeadLetter) {
    let topic_id = history.image.topic_id(topic).expect("the topic of the queue is never deleted");
    let id = TopicIdPartition { topic_id, partition: letter.partition };
    let partition = history.partition(id);
    let last_offset = letter.last_offset.unwrap_or(letter.offset);
    let has_left_log = last_offset < partition.log_start_offset;
    let value = match deliverable(partition, letter.offset).map(|record| record.id) {
        Some(RecordId::Produced { producer, sequence }) => (producer, sequence),
        Some(RecordId::Transactional { transaction, index, .. }) => (transaction, index),
        _ => panic!("an aborted record or a marker has a dead letter: {letter:?}"),
    };
    assert!(
        letter.value.map_or(has_left_log, |copy| copy == value),
        "a dead letter lacks the value of its record: {letter:?}"
    );
    partition.queue.dead.extend(letter.offset..=last_offset);
    *partition.queue.letters.entry(letter.offset).or_default() += 1;
    if letter.is_of_removal {
        assert!(has_left_log, "records that are in the log were given up as removed: {letter:?}");
        return history.coverage.count(Path::DeadLetterRemoved);
    }
    let was_rejected = partition.queue.sent.contains(&(letter.offset, Verdict::Reject));
    if letter.delivery_count == DELIVERY_LIMIT && !was_rejected {
        blame::has_failed_alone(history, id, letter.offset);
        return history.coverage.count(Path::DeadLetterAtLimit);
    }
    assert!(
        letter.delivery_count <= DELIVERY_LIMIT && was_rejected,
        "a record was given up without a rejection, and not at the delivery limit: {letter:?}"
    );
    history.coverage.count(Path::DeadLetterRejected);
}

/// Checks a partition that the group has finished. A job with a letter and an unconfirmed accept may have either end.
/// In a queue with an administrator, a job can die several times or not end at all, so the dead count is unknown.
pub fn all_jobs_are_accounted_for(partition: &PartitionHistory, name: &str, is_managed: bool) {
    let queue = &partition.queue;
    let mut min_dead = 0;
    let mut max_dead = 0;
    for job in (0..partition.committed_end()).filter_map(|offset| deliverable(partition, offset)) {
        if queue.managed.may_be_dropped(job.offset) || queue.managed.has_returned(job.offset) {
            continue;
        }
        let may_be_accepted = queue.sent.contains(&(job.offset, Verdict::Accept))
            && !queue.stored.ever_archiving.contains(&job.offset);
        let may_be_dead = queue.dead.contains(&job.offset) && !queue.accepted.contains(&job.offset);
        assert!(may_be_accepted || may_be_dead, "a job of {name} ended neither accepted nor dead: {job:?}");
        min_dead += i64::from(!may_be_accepted);
        max_dead += i64::from(may_be_dead);
    }
    let dead = queue.stored.dead;
    assert!(
        is_managed || (min_dead..=max_dead).contains(&dead),
        "{name} counts {dead} dead jobs, but has between {min_dead} and {max_dead}"
    );
}
