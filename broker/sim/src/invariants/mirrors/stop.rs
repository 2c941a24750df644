//! A stop leaves no transaction open, and takes offsets only to abort them. A promotion also loses nothing, and
//! keeps transactions atomic.

use super::ledger::{Ledger, contains, is_reset};
use crate::coverage::Path;
use crate::records::{Record, RecordId};
use ottla_metadata::record::MirrorPartition;
use ottla_records::control::Marker;

/// Checks a partition at the moment at which it becomes `STOPPED`. Returns the counted path of the stop.
pub fn check(copy: &Ledger, source: &Ledger, stopped: &MirrorPartition) -> Option<Path> {
    let (name, copied_in) = (&copy.name, copy.copying_epochs.last());
    let markers: Vec<_> =
        copy.committed.values().rev().take_while(|it| Some(&it.epoch) > copied_in).collect();
    let is_separated = stopped.writable_epoch.is_some() || markers.iter().any(|it| is_reset(it));
    assert!(is_separated, "{name} is writable before its reset marker is committed");
    let copied = markers.last().map_or(copy.end(), |first| first.offset);
    assert_eq!(stopped.stop_offset, Some(copied), "{name} has not stopped at the end of its committed copy");
    let (transactions, start) = (copy.transactions(), source.log_start_offset.max(copy.log_start_offset));
    let mut records = copy.committed.range(start..).map(|(_, record)| record);
    let open = records.find(|it| it.transaction.is_some() && transactions.ending(it.offset).is_none());
    assert!(open.is_none(), "{name} has stopped with an open transaction: {open:?}");
    let commits = |record: &&Record| matches!(record.id, RecordId::Marker { outcome: Marker::Commit, .. });
    assert!(!markers.iter().any(commits), "the stop of {name} has committed a transaction");
    let has_aborted = !markers.iter().all(|it| is_reset(it));
    let Some(promised) = copy.promised_end else {
        return has_aborted.then_some(Path::MirrorStopAbortedTransaction);
    };
    assert!(copied >= promised, "{name} is promoted with {copied} of {promised} records");
    assert!(!has_aborted, "the promotion of {name} has aborted a transaction");
    Some(Path::MirrorPromoted)
}

/// A promoted partition has committed its part of every transaction that the source has committed.
pub fn transactions_are_whole(copy: &Ledger, source: &Ledger) {
    let (here, there) = (copy.transactions(), source.transactions());
    for (&offset, record) in source.committed.range(source.log_start_offset.max(copy.log_start_offset)..) {
        let [is_kept, is_committed] =
            [&here, &there].map(|it| it.ending(offset).is_some_and(|it| it.outcome == Marker::Commit));
        assert!(
            !is_committed || is_kept && contains(&copy.committed, record),
            "{} is promoted without {record:?}",
            copy.name
        );
    }
}
