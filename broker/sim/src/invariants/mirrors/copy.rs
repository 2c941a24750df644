//! A copy has the source's records at the source's offsets and nothing else, or it fails with a cause.

use super::ledger::{Ledger, contains, is_marker, is_reset};
use crate::records::Record;
use ottla_types::mirror::{Failure, FailureCause};

/// Until a partition is `STOPPED`, its leader appends only what the source has committed, and its own markers.
pub fn append_is_allowed(copy: &Ledger, source: &Ledger, record: &Record) {
    let is_allowed = if copy.copying_epochs.contains(&record.epoch) {
        is_deleted_marker(source, record) || source.versions().any(|records| contains(records, record))
    } else {
        copy.writable_epochs.contains(&record.epoch) || is_marker(record)
    };
    assert!(is_allowed, "{} is not writable, and appends what it has not copied: {record:?}", copy.name);
}

/// A copied record follows the same record as at the source, so a copy never joins two histories. Only
/// offsets that the source has deleted are skipped.
pub fn continues_source(copy: &Ledger, source: &Ledger, record: &Record) {
    let (name, end) = (&copy.name, copy.end());
    if record.offset <= source.log_start_offset {
        return;
    }
    assert!(record.offset == end, "{name} skips the offsets from {end} to {record:?}");
    // After a failback, the source may hold a placeholder for a record that was deleted here before it was copied.
    if source.committed.get(&(end - 1)).is_some_and(|theirs| is_deleted_marker(copy, theirs)) {
        return;
    }
    if let Some(previous) = copy.committed.get(&(end - 1))
        && copy.copying_epochs.contains(&record.epoch)
    {
        assert!(
            source.versions().any(|records| contains(records, previous) && contains(records, record)),
            "{name} has diverged in silence: at the source, {record:?} never followed {previous:?}"
        );
    }
}

/// The causes in a run are the source's loss of a record that a leader here has appended, and a record that was
/// written here after the promotion and before a failback. That can be a marker, and need not be committed yet.
pub fn failure_has_cause(copy: &Ledger, source: &Ledger, failure: Option<&Failure>) {
    let mut kept = copy.appended.values().filter(|record| record.offset < copy.superseded_from(record.epoch));
    let is_lost =
        |record| !contains(&source.committed, record) && source.versions().any(|it| contains(it, record));
    let is_late = |record: &Record| {
        let is_of_stop = is_marker(record) && !copy.copying_epochs.contains(&record.epoch);
        (is_of_stop || copy.writable_epochs.contains(&record.epoch))
            && failure.is_some_and(|it| it.truncate_to == Some(record.offset))
            && !contains(&source.committed, record)
    };
    let cause = kept.find(|record| is_lost(*record) || is_late(record));
    tracing::info!(?cause, "{} has failed", copy.name);
    let has_cause = failure.is_some_and(|it| it.cause == FailureCause::Diverged) && cause.is_some();
    assert!(has_cause, "{} has failed without a cause: {failure:?}", copy.name);
}

/// Whether the source has all committed records of the copy that it has not deleted.
pub fn is_prefix(copy: &Ledger, source: &Ledger) -> bool {
    let start = source.log_start_offset.max(copy.log_start_offset);
    copy.committed.range(start..).rev().all(|(_, record)| contains(&source.committed, record))
}

fn is_deleted_marker(source: &Ledger, record: &Record) -> bool {
    is_reset(record) && record.offset < source.log_start_offset
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{RecordId, parse_batch};
    use ottla_records::control::reset_marker;
    use ottla_types::Offset;

    /// The source has skipped offset 0 while it was the copy, and has then written offset 1.
    fn fail_back(log_start_offset: Offset) {
        let placeholder = parse_batch(&reset_marker(0, 0).expect("a marker is small"))[0];
        let skipped = Record { id: RecordId::Produced { producer: 1, sequence: 0 }, ..placeholder };
        let next = Record { offset: 1, ..skipped };
        let source = Ledger { committed: [(0, placeholder), (1, next)].into(), ..Ledger::default() };
        let copy = Ledger {
            committed: [(0, skipped)].into(),
            copying_epochs: [next.epoch].into(),
            log_start_offset,
            ..Ledger::default()
        };
        continues_source(&copy, &source, &next);
    }

    #[test]
    fn a_placeholder_at_the_source_stands_only_for_a_record_that_the_copy_has_deleted() {
        let is_accepted = |log_start_offset| std::panic::catch_unwind(|| fail_back(log_start_offset)).is_ok();
        assert_eq!([0, 1].map(is_accepted), [false, true]);
    }
}
