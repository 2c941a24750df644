//! A dead letter is the copy of a committed record that was rejected or has reached the delivery limit.

use super::{DELIVERY_LIMIT, Verdict, deliverable};
use crate::coverage::Path;
use crate::history::History;
use crate::records::{DeadLetter, RecordId};
use crate::workload::MAIN_TOPIC;
use ottla_types::TopicIdPartition;

pub fn observe_committed(history: &mut History, letter: DeadLetter) {
    let topic_id = history.image.topic_id(MAIN_TOPIC).expect("the main topic is never deleted");
    let partition = history.partition(TopicIdPartition { topic_id, partition: letter.partition });
    let value = match deliverable(partition, letter.offset).map(|record| record.id) {
        Some(RecordId::Produced { producer, sequence }) => (producer, sequence),
        Some(RecordId::Transactional { transaction, index, .. }) => (transaction, index),
        _ => panic!("an aborted record or a marker has a dead letter: {letter:?}"),
    };
    assert_eq!(letter.value, value, "a dead letter has the value of another record: {letter:?}");
    partition.queue.dead.insert(letter.offset);
    if letter.delivery_count == DELIVERY_LIMIT {
        return history.coverage.count(Path::DeadLetterAtLimit);
    }
    assert!(
        letter.delivery_count < DELIVERY_LIMIT
            && partition.queue.sent.contains(&(letter.offset, Verdict::Reject)),
        "a record was given up without a rejection, and not at the delivery limit: {letter:?}"
    );
    history.coverage.count(Path::DeadLetterRejected);
}
