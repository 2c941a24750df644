//! The replicas of a shared partition have exactly its committed records, and agree on their transactions.

use super::ledger::{Ledger, is_reset};
use crate::history::History;
use crate::invariants::logs::Stored;
use crate::records::Record;
use ottla_types::{BrokerId, Offset, TopicIdPartition};

/// Checks that a replica has reached the end of the partition, and has no open transaction.
///
/// # Errors
/// Describes what it still lacks.
pub fn check_settled(
    history: &History,
    broker: BrokerId,
    id: TopicIdPartition,
    ledger: &Ledger,
) -> Result<(), String> {
    let replica = format!("{} on broker {broker}", ledger.name);
    let mut log = history.log(broker, id).ok_or(format!("{replica} is offline"))?.lock();
    let (committed, end) = (ledger.end(), log.log_end_offset());
    let stable = log.last_stable_offset(end);
    if (stable, end) == (committed, committed) {
        return Ok(());
    }
    Err(format!("{replica} ends at {end} and is stable up to {stable}, of {committed} committed records"))
}

/// Reads a settled replica from its disk. The offsets below `deleted` were deleted in one of the clusters.
pub fn audit(history: &History, broker: BrokerId, id: TopicIdPartition, ledger: &Ledger, deleted: Offset) {
    let replica = format!("{} on broker {broker}", ledger.name);
    let Some(Ok(mut stored)) = Stored::read(history, broker, id) else { panic!("{replica} cannot be read") };
    assert!(stored.start <= deleted, "{replica} starts at {} instead of {deleted}", stored.start);
    let transactions = ledger.transactions();
    for offset in stored.start..ledger.end() {
        let record = stored.records.get(&offset);
        let is_placeholder = |entry: &&Record| record.is_none() && is_reset(entry);
        let committed = ledger.committed.get(&offset).filter(|entry| !is_placeholder(entry));
        assert_eq!(record, committed, "{replica} differs from the committed records");
        if let Some(&record) = record {
            let is_aborted = stored.aborted.is_aborted(record);
            ledger.check_read(&transactions, record, is_aborted);
        }
    }
}
