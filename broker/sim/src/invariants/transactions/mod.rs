//! The properties of transactions (KIP-98, KIP-890).
//!
//! Each is checked against the committed records, which show what the cluster has really decided, whatever
//! the producers were told.

pub mod atomicity;
pub mod coordinator;
pub mod isolation;

use crate::history::History;
use crate::records::{Record, RecordId};
use isolation::Ending;
use ottla_records::control::Marker;
use ottla_types::{BrokerId, TopicIdPartition};

/// Checks a record that `leader` has just committed.
pub fn observe_committed(history: &mut History, leader: BrokerId, id: TopicIdPartition, record: Record) {
    let partition = history.partitions.entry(id).or_default();
    match record.transaction {
        Some(producer_id) => partition.transactions.add(producer_id, record),
        None => partition.compaction.observe_visible(record),
    }
    match record.id {
        RecordId::Marker { producer, outcome, .. } => {
            let ended =
                partition.transactions.end(producer.id, Ending { outcome, marker_offset: record.offset });
            history.transactions.observe_marker(id, &ended, outcome);
            if outcome == Marker::Commit {
                ended.into_iter().for_each(|record| partition.compaction.observe_visible(record));
            }
        }
        RecordId::TransactionState { key, producer, status } => {
            history.decisions.observe(leader, key, producer, status)
        }
        RecordId::Produced { .. }
        | RecordId::Transactional { .. }
        | RecordId::Internal(_)
        | RecordId::DeadLetter(_) => {}
    }
}

/// Checks that every transaction has ended, at its coordinator and on every replica.
///
/// # Errors
/// Describes the first one that has not.
pub fn check_ended(history: &History) -> Result<(), String> {
    history.decisions.check_complete()?;
    for (&id, past) in &history.partitions {
        let replicas = history.image.partition(id).into_iter().flat_map(|partition| &partition.replicas);
        for (broker, log) in replicas.filter_map(|broker| Some((broker, history.log(*broker, id)?))) {
            let (mut log, end) = (log.lock(), past.committed_end());
            let stable = log.last_stable_offset(end).min(past.transactions.first_open().unwrap_or(end));
            if stable < end {
                return Err(format!(
                    "{} on broker {broker} is stable up to {stable} of {end}",
                    history.name(id)
                ));
            }
        }
    }
    Ok(())
}
