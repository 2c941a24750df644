use super::*;
use crate::repeats::{DEDUPLICATION_MS, RecentIds, Scope, find_message};
use ottla_records::delivery::{DEDUPLICATION_ID, MESSAGE_ID};

/// Each job is its message id, its key and its deduplication id.
fn batch(base_offset: Offset, jobs: &[(u128, &str, &str)]) -> RecordBatch {
    let mut builder = RecordBatchBuilder::new(BuilderOptions { base_offset, ..BuilderOptions::default() });
    for (number, key, id) in jobs {
        let message_id = Uuid::from_u128(*number).to_string();
        let headers = [(MESSAGE_ID, Some(message_id.as_bytes())), (DEDUPLICATION_ID, Some(id.as_bytes()))];
        builder.append(1, Some(key.as_bytes()), Some(b"v"), &headers).unwrap();
    }
    RecordBatch::new(&builder.build()).unwrap()
}

/// The log that an earlier leader has left.
fn log() -> TestLog {
    let batch = LogBatch::new(batch(0, &[(1, "a", "x"), (2, "a", "y")]), false, Arc::default(), 1 << 20);
    TestLog { batches: vec![batch], end: 2, ..TestLog::default() }
}

fn ids(scope: Scope, end: Offset) -> RecentIds {
    RecentIds::new(scope, 0..end, &MemoryQuota::new(Default::default()).account(&key().group))
}

/// Returns the offset and the message id that each job gets.
fn send(scope: Scope, now: i64, jobs: &[(u128, &str, &str)]) -> Vec<(Offset, u128)> {
    let mut ids = ids(scope, 2);
    assert_eq!(ids.read(&mut log(), now), Ok(SurveyStep::Done));
    let sifted = ids.sift(&batch(0, jobs)).unwrap();
    ids.record(&sifted, 2, now).iter().map(|placed| (placed.offset, placed.message_id.as_u128())).collect()
}

#[test]
fn an_id_counts_for_five_minutes_within_its_scope() {
    let jobs = [(3, "a", "y"), (4, "b", "x"), (5, "a", "z"), (6, "a", "z")];
    assert_eq!(send(Scope::Partition, DEDUPLICATION_MS, &jobs), [(1, 2), (0, 1), (2, 5), (2, 5)]);
    assert_eq!(send(Scope::Key, DEDUPLICATION_MS, &jobs), [(1, 2), (2, 4), (3, 5), (3, 5)]);
    assert_eq!(send(Scope::Partition, DEDUPLICATION_MS + 1, &jobs), [(2, 3), (3, 4), (4, 5), (4, 5)]);
}

#[test]
fn a_new_leader_waits_for_the_records_that_are_not_committed_yet() {
    assert_eq!(ids(Scope::Partition, 3).read(&mut log(), 5), Ok(SurveyStep::Waits));
    let find = |number, end| {
        let mut found = None;
        (find_message(Uuid::from_u128(number), &mut (0..end), &mut found, &mut log()), found)
    };
    assert_eq!(find(2, 3), (SurveyStep::Done, Some(1)));
    assert_eq!([find(9, 2), find(9, 3)], [(SurveyStep::Done, None), (SurveyStep::Waits, None)]);
}
