//! The leader's rules for transactional batches and markers, and what `read_committed` consumers are shown.

mod limits;

use crate::common::{Machine, partition};
use ottla_records::control::Marker::{self, Abort, Commit};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{
    AppendOrigin, Log, LogConfig, LogDirs, LogHandle, TransactionMarker, Verification, VerificationGuard,
};
use ottla_types::ErrorCode::{
    self, ConcurrentTransactions, InvalidProducerEpoch, NotEnoughReplicas, OutOfOrderSequenceNumber,
    TransactionCoordinatorFenced,
};
use ottla_types::TransactionVersion::{self, V1, V2};
use ottla_types::{LeaderEpoch, Offset, ProducerIdAndEpoch, TopicId, Uuid};
use std::sync::Arc;

const NOW: i64 = 1_000;
const CAPACITY: u64 = 16 << 20;

struct Fixture {
    machine: Machine,
    dirs: LogDirs,
}

impl Fixture {
    fn new(segment_bytes: u64) -> Self {
        let config = Arc::new(LogConfig { segment_bytes, ..LogConfig::default() });
        let machine = Machine::new(1, CAPACITY, config.clone(), NOW, false);
        let dirs = machine.start();
        dirs.create(&partition(), TopicId(Uuid::from_u128(1)), None, config, NOW).unwrap();
        Self { machine, dirs }
    }

    fn log(&self) -> LogHandle {
        self.dirs.get(&partition()).unwrap()
    }

    fn with<T>(&self, action: impl FnOnce(&mut Log) -> T) -> T {
        action(&mut self.log().lock())
    }

    fn snapshot(&self) {
        self.with(|log| log.checkpoint_plan().map(drop)).unwrap();
    }

    fn kill_and_restart(self) -> Self {
        let Self { mut machine, dirs } = self;
        drop(dirs);
        machine.crash();
        Self { dirs: machine.start(), machine }
    }

    fn guard(&self, epoch: i16, sequence: i32, version: TransactionVersion) -> Option<VerificationGuard> {
        self.with(|log| log.begin_verification(producer(epoch), sequence, version, NOW)).unwrap()
    }

    fn append(
        &self,
        batch: RecordBatch,
        origin: AppendOrigin,
        verification: Verification,
    ) -> Result<Offset, ErrorCode> {
        let appended = self.with(|log| log.append(&[batch], origin, verification, LeaderEpoch(9), NOW));
        appended.map(|appended| appended.base_offset).map_err(|error| error.code())
    }

    fn verified(
        &self,
        epoch: i16,
        sequence: i32,
        guard: Option<VerificationGuard>,
    ) -> Result<Offset, ErrorCode> {
        self.append(batch(producer(epoch), sequence), AppendOrigin::Client, Verification::Required(guard))
    }

    fn write(&self, producer: ProducerIdAndEpoch, sequence: i32) -> Offset {
        self.append(batch(producer, sequence), AppendOrigin::Client, Verification::Skipped).unwrap()
    }

    fn end_all(&self, markers: &[TransactionMarker]) -> Vec<Result<Offset, ErrorCode>> {
        let results = self.with(|log| log.append_markers(markers, LeaderEpoch(9), NOW)).unwrap();
        results.into_iter().map(|result| result.map_err(|error| error.code())).collect()
    }

    fn end(
        &self,
        producer: ProducerIdAndEpoch,
        outcome: Marker,
        version: TransactionVersion,
    ) -> Result<Offset, ErrorCode> {
        self.end_all(&[marker(producer, outcome, version)])[0]
    }

    fn stable(&self, high_watermark: Offset) -> Offset {
        self.with(|log| log.last_stable_offset(high_watermark))
    }

    fn aborted(&self, start: Offset, end: Offset) -> Vec<Offset> {
        let aborted = self.with(|log| log.aborted_transactions(start, end)).unwrap();
        aborted.iter().map(|transaction| transaction.first_offset).collect()
    }
}

fn fixture() -> Fixture {
    Fixture::new(1 << 20)
}

fn producer(epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch::new(7, epoch)
}

fn other(id: i64) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch::new(100 + id, 0)
}

fn batch(producer: ProducerIdAndEpoch, sequence: i32) -> RecordBatch {
    let producer = Some((producer.id.0, producer.epoch.0, sequence));
    let mut builder =
        RecordBatchBuilder::new(BuilderOptions { producer, transactional: true, ..Default::default() });
    builder.append(NOW, None, Some(b"value"), &[]).unwrap();
    RecordBatch::new(&builder.build()).unwrap()
}

fn marker(producer: ProducerIdAndEpoch, outcome: Marker, version: TransactionVersion) -> TransactionMarker {
    TransactionMarker { producer, outcome, coordinator_epoch: 3, version }
}

#[test]
fn a_coordinators_batches_are_fenced_but_never_deduplicated() {
    let log = fixture();
    let append = |epoch, guard| {
        log.append(batch(producer(epoch), 0), AppendOrigin::Coordinator, Verification::Required(guard))
    };
    assert_eq!(append(1, None), Err(ConcurrentTransactions));
    assert_eq!(append(1, log.guard(1, 0, V1)), Ok(0));
    assert_eq!(append(1, None), Ok(1));
    assert_eq!(append(0, None), Err(InvalidProducerEpoch));
}

#[test]
fn only_the_first_batch_of_a_transaction_needs_a_guard() {
    let log = fixture();
    assert_eq!(log.verified(0, 0, None), Err(ConcurrentTransactions));
    assert_eq!(log.verified(0, 0, log.guard(0, 0, V1)), Ok(0));
    assert_eq!(log.guard(0, 1, V1), None);
    assert_eq!(log.verified(0, 1, None), Ok(1));
    assert_eq!(log.verified(1, 0, None), Err(ConcurrentTransactions), "another epoch");
    log.end(producer(0), Commit, V1).unwrap();
    assert_eq!(log.verified(0, 2, None), Err(ConcurrentTransactions));
}

#[test]
fn a_marker_revokes_the_guard_even_if_the_next_transaction_has_taken_one() {
    let log = fixture();
    let late = log.guard(0, 0, V1);
    log.end(producer(0), Abort, V1).unwrap();
    let next = log.guard(0, 0, V1);
    assert_eq!(log.verified(0, 0, late), Err(ConcurrentTransactions));
    assert_eq!(log.verified(0, 0, next), Ok(1));
}

#[test]
fn a_version_2_marker_fences_its_transaction_and_keeps_the_guard_of_the_next() {
    let log = fixture();
    let (late, next) = (log.guard(0, 0, V2), log.guard(1, 0, V2));
    log.end(producer(1), Commit, V2).unwrap();
    assert_eq!(log.verified(0, 0, late), Err(InvalidProducerEpoch));
    assert!(log.with(|log| log.begin_verification(producer(0), 0, V2, NOW)).is_err());
    assert_eq!(log.verified(1, 0, next), Ok(1));
}

#[test]
fn a_forged_epoch_does_not_displace_the_producers_guard() {
    let log = fixture();
    let guard = log.guard(0, 0, V2);
    assert_ne!(log.guard(i16::MAX, 0, V2), guard);
    assert_eq!(log.verified(0, 0, guard), Ok(0));
}

#[test]
fn only_a_new_leader_epoch_revokes_the_guards() {
    let log = fixture();
    log.with(|log| log.begin_epoch(LeaderEpoch(7))).unwrap();
    let old = log.guard(0, 0, V1);
    log.with(|log| log.begin_epoch(LeaderEpoch(9))).unwrap();
    assert_eq!(log.verified(0, 0, old), Err(ConcurrentTransactions));
    let guard = log.guard(0, 0, V1);
    log.with(|log| log.begin_epoch(LeaderEpoch(9))).unwrap();
    assert_eq!(log.verified(0, 0, guard), Ok(0));
}

#[test]
fn a_later_batch_does_not_overtake_one_whose_verification_failed() {
    let log = fixture();
    // An empty log would wait for sequence 0.
    log.write(other(8), 0);
    log.guard(0, 4, V1);
    assert_eq!(log.verified(0, 5, log.guard(0, 5, V1)), Err(OutOfOrderSequenceNumber));
    log.with(|log| log.record_rejected(&batch(producer(0), 4).header, NotEnoughReplicas, NOW));
    assert_eq!(log.verified(0, 5, log.guard(0, 5, V1)), Err(NotEnoughReplicas));
    assert_eq!(log.verified(0, 4, log.guard(0, 4, V1)), Ok(1));
    assert_eq!(log.verified(0, 5, None), Ok(2));
}

#[test]
fn a_late_retry_does_not_block_the_next_transaction() {
    let log = fixture();
    log.write(producer(0), 0);
    log.end(producer(0), Commit, V1).unwrap();
    log.guard(0, 0, V1);
    assert_eq!(log.verified(0, 1, log.guard(0, 1, V1)), Ok(2));
}

#[test]
fn an_unknown_version_2_producer_starts_at_sequence_zero() {
    let log = fixture();
    assert_eq!(log.verified(4, 1, log.guard(4, 1, V2)), Err(OutOfOrderSequenceNumber));
    assert_eq!(log.verified(4, 0, log.guard(4, 0, V2)), Ok(0));
}

#[test]
fn the_epoch_that_may_end_an_open_transaction_depends_on_the_version() {
    let cases = [(5, 4, V1, false), (5, 5, V1, true), (5, 6, V1, true), (5, 4, V2, false), (5, 5, V2, false)];
    for (open, epoch, version, ends) in
        cases.into_iter().chain([(5, 6, V2, true), (i16::MAX, i16::MAX, V2, true)])
    {
        let log = fixture();
        log.write(producer(open), 0);
        let expected = if ends { Ok(1) } else { Err(InvalidProducerEpoch) };
        assert_eq!(log.end(producer(epoch), Commit, version), expected, "{epoch} {version:?}");
    }
}

#[test]
fn each_marker_of_a_write_has_its_own_result_and_sees_the_earlier_ones() {
    let log = fixture();
    log.write(producer(0), 0);
    log.write(other(0), 0);
    let commit = marker(producer(1), Commit, V2);
    let markers = [
        commit,
        marker(producer(0), Abort, V1),
        marker(other(0), Commit, V2),
        TransactionMarker { coordinator_epoch: 2, ..commit },
        commit,
    ];
    let before = log.machine.disk.operations();
    let (stale, fenced) = (Err(InvalidProducerEpoch), Err(TransactionCoordinatorFenced));
    assert_eq!(log.end_all(&markers), [Ok(2), stale, stale, fenced, Ok(3)]);
    assert_eq!(log.machine.disk.operations() - before, 1);
    assert_eq!(log.stable(4), 1);
}

#[test]
fn markers_that_exceed_a_segment_are_all_appended() {
    let log = Fixture::new(400);
    let markers: Vec<_> = (0..20).map(|id| marker(other(id), Commit, V1)).collect();
    assert_eq!(log.end_all(&markers), (0..20).map(Ok).collect::<Vec<_>>());
    assert_eq!(log.with(|log| log.log_end_offset()), 20);
}

#[test]
fn the_aborted_list_is_exact_across_blocks_and_segments() {
    let log = Fixture::new(30_000);
    let mut transactions = Vec::new();
    let mut open = [None; 5];
    for step in 0..3_000_usize {
        // Producer 0 is rarely chosen, so its transactions span many others.
        let id = if step % 700 == 3 { 0 } else { 1 + step * step / 7 % 4 };
        let producer = ProducerIdAndEpoch::new(id as i64, step as i16);
        match open[id].take() {
            None => open[id] = Some(log.write(producer, 0)),
            Some(_) if step % 5 == 0 => _ = log.end(producer, Commit, V2).unwrap(),
            Some(first) => transactions.push((first, log.end(producer, Abort, V2).unwrap())),
        }
    }
    let log = log.kill_and_restart();
    for (start, length) in (0..3_000).step_by(37).flat_map(|start| [1, 20, 900].map(|length| (start, length)))
    {
        let overlapping =
            transactions.iter().filter(|(first, last)| *last >= start && *first < start + length);
        let expected: Vec<_> = overlapping.map(|(first, _)| *first).collect();
        assert_eq!(log.aborted(start, start + length), expected, "{start} + {length}");
    }
}

#[test]
fn a_transaction_survives_a_restart_from_a_snapshot_at_any_of_its_offsets() {
    for snapshot_at in 0..3 {
        let mut log = fixture();
        for offset in 0..3 {
            match offset {
                2 => _ = log.end(producer(1), Abort, V2).unwrap(),
                sequence => _ = log.write(producer(0), sequence),
            }
            if offset == snapshot_at {
                log.snapshot();
                log = log.kill_and_restart();
            }
        }
        assert_eq!([1, 2, 3].map(|high_watermark| log.stable(high_watermark)), [0, 0, 3], "{snapshot_at}");
        assert_eq!(log.aborted(0, 3), [0]);
    }
}

#[test]
fn a_truncated_marker_reopens_its_transaction() {
    let log = fixture();
    log.write(producer(0), 0);
    log.end(producer(1), Abort, V2).unwrap();
    assert_eq!(log.aborted(0, 2), [0]);
    log.with(|log| log.truncate_to(1, NOW)).unwrap();
    assert_eq!((log.stable(1), log.aborted(0, 2)), (0, vec![]));
    assert_eq!(log.end(producer(1), Abort, V2), Ok(1));
    assert_eq!(log.aborted(0, 2), [0]);
}

#[test]
fn deleting_the_start_of_an_open_transaction_keeps_it_open() {
    let log = Fixture::new(200);
    (0..6).for_each(|sequence| _ = log.write(producer(0), sequence));
    log.with(|log| log.delete_records_before(3).and_then(|_| log.apply_retention(6, NOW))).unwrap();
    log.dirs.checkpoint();
    let log = log.kill_and_restart();
    assert_eq!(log.stable(6), 3);
    log.end(producer(0), Abort, V1).unwrap();
    assert_eq!((log.stable(7), log.aborted(3, 7)), (7, vec![0]));
}

#[test]
fn a_marker_below_the_log_start_offset_still_counts_after_a_restart() {
    let log = fixture();
    log.write(producer(0), 0);
    log.snapshot();
    log.end(producer(0), Commit, V1).unwrap();
    log.end(other(0), Commit, V1).unwrap();
    log.with(|log| log.delete_records_before(2)).unwrap();
    log.dirs.checkpoint();
    let log = log.kill_and_restart();
    assert_eq!((log.with(|log| log.log_start_offset()), log.stable(3)), (2, 3));
}

#[test]
fn an_abort_that_a_full_disk_kept_out_of_the_index_is_not_forgotten() {
    let log = fixture();
    log.write(producer(0), 0);
    let abort = marker(producer(0), Abort, V1);
    let marker_bytes = abort.to_batch(NOW).unwrap().bytes.len() as u64;
    log.machine.disk.set_capacity(log.machine.disk.used_bytes() + marker_bytes);
    assert_eq!(log.end_all(&[abort]), [Ok(1)]);
    assert!(
        log.with(|log| log.log_dir().is_full() && log.append_markers(&[abort], LeaderEpoch(9), NOW).is_err())
    );
    assert_eq!(log.aborted(0, 2), [0]);
    log.machine.disk.set_capacity(CAPACITY);
    log.snapshot();
    assert_eq!(log.kill_and_restart().aborted(0, 2), [0]);
}
