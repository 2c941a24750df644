use super::*;
use bytes::Bytes;
use ottla_metadata::record::{EpochOffset, MirrorPartition};
use ottla_records::{BatchHeader, BuilderOptions, RecordBatchBuilder};
use ottla_replication_core::EpochEnd;
use ottla_types::mirror::{FailureCause, PartitionStatus};
use ottla_types::{LeaderEpoch, TopicId, TopicIdPartition};

/// A batch of two records.
fn batch(base_offset: i64, leader_epoch: i32, value: &str) -> Bytes {
    let mut builder =
        RecordBatchBuilder::new(BuilderOptions { base_offset, leader_epoch, ..BuilderOptions::default() });
    (0..2).for_each(|_| _ = builder.append(1, None, Some(value.as_bytes()), &[]).unwrap());
    builder.build()
}

const FILLER: GapFiller = GapFiller { now: 0 };

/// The base offset of each batch, and whether it is a placeholder.
fn appended(records: &[u8], end: i64, position: i64, source_end: i64) -> Result<Vec<(i64, bool)>, Objection> {
    let append = Append::of_records(Bytes::copy_from_slice(records), end, position, source_end, FILLER)?;
    Ok(append
        .batches
        .iter()
        .map(|it| (it.header.base_offset, it.header.record_count == 0 && !it.header.is_control()))
        .collect())
}

fn truncation<T: std::fmt::Debug>(result: Result<T, Objection>) -> Option<i64> {
    let Err(Objection::Fail(failure)) = result else { panic!("{result:?}") };
    failure.truncate_to
}

#[test]
fn deleted_offsets_are_crossed_by_a_placeholder_before_the_batch_that_was_cut() {
    assert_eq!(appended(&batch(10, 0, "a"), 4, 11, 12), Ok(vec![(9, true), (10, false)]));
    assert_eq!(appended(&batch(10, 0, "a"), 10, 11, 12), Ok(vec![(10, false)]));
    assert_eq!(appended(&[], 0, 1_000, 1_000), Ok(vec![(999, true)]));
    assert_eq!(appended(&[], 0, 1_000, 1_001), Ok(vec![]));
}

#[test]
fn deleted_offsets_end_in_a_placeholder() {
    let append = Append::of_gap(4, 10, 20, FILLER).unwrap();
    let headers = append.batches.iter().map(|batch| batch.header);
    let found: Vec<_> =
        headers.map(|header| (header.base_offset, header.producer_id, header.is_control())).collect();
    assert_eq!(found, [(9, -1, false), (19, -1, false)]);
    assert!(append.skips_deleted);
    assert!(!Append::of_gap(10, 10, 20, FILLER).unwrap().skips_deleted);
}

#[test]
fn invalid_bytes_end_a_response_and_are_suspect_at_its_beginning() {
    let mut damaged = batch(2, 0, "a").to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    for invalid in [&damaged[..], &batch(1 << 40, 0, "a"), &batch(0, 0, "a")] {
        assert_eq!(appended(&[&batch(0, 0, "a"), invalid].concat(), 0, 0, 4), Ok(vec![(0, false)]));
        assert!(
            matches!(appended(invalid, 2, 2, 4), Err(Objection::Suspect(it)) if it.cause == FailureCause::Corrupt)
        );
    }
    assert_eq!(truncation(appended(&batch(1, 0, "a"), 2, 2, 4)), Some(0));
}

#[test]
fn a_response_with_many_epochs_is_cut_to_those_that_the_metadata_holds() {
    let records: Vec<_> = (0..40).map(|epoch| batch(i64::from(epoch) * 2, epoch, "a")).collect();
    let mut append = Append::of_records(records.concat().into(), 0, 0, 80, FILLER).unwrap();
    let source_epochs = append.new_epochs(&MirrorPartition::default(), 0).unwrap();
    assert_eq!((source_epochs.len(), append.batches.len()), (16, 16));
    assert_eq!(append.new_epochs(&MirrorPartition { source_epochs, ..MirrorPartition::default() }, 0), None);
}

#[test]
fn a_lagging_high_watermark_is_awaited_and_a_lost_epoch_is_truncated_whole() {
    let source_epochs = vec![EpochOffset { epoch: 1, offset: 0 }, EpochOffset { epoch: 3, offset: 6 }];
    let check = |probe| {
        check_end(&MirrorPartition { source_epochs: source_epochs.clone(), ..Default::default() }, 10, &probe)
    };
    let probe = EndProbe {
        error: ErrorCode::None,
        diverging: None,
        leader_epoch: LeaderEpoch(4),
        log_start_offset: 0,
        high_watermark: 9,
    };
    assert!(matches!(check(probe), Err(Objection::Wait(_))));
    assert!(matches!(check(EndProbe { leader_epoch: LeaderEpoch(2), ..probe }), Err(Objection::Suspect(_))));
    assert_eq!(truncation(check(EndProbe { error: ErrorCode::OffsetOutOfRange, ..probe })), Some(9));
    let diverging = Some(EpochEnd { epoch: LeaderEpoch(2), end_offset: 8 });
    assert_eq!(truncation(check(EndProbe { diverging, ..probe })), Some(6));
}

#[test]
fn the_last_batch_may_be_compacted_but_not_replaced() {
    let [ours, other, later] =
        [(4, "a"), (4, "b"), (8, "a")].map(|it| BatchHeader::parse(&batch(it.0, 0, it.1)).unwrap());
    assert_eq!(truncation(check_last_batch(&ours, Some(&other), true)), Some(0));
    assert_eq!(truncation(check_last_batch(&ours, Some(&later), false)), Some(0));
    assert_eq!(check_last_batch(&ours, Some(&later), true), Ok(()));
    assert_eq!(check_last_batch(&ours, Some(&BatchHeader { record_count: 1, ..other }), true), Ok(()));
}

#[test]
fn a_copy_that_always_lags_a_little_misses_no_tombstone() {
    let mut progress = Progress::default();
    (1..=100).for_each(|second| progress.observe(second + 1, second, second * 1_000));
    assert_eq!(progress.status(100, 100_000).lag_ms, Some(1_000));
    assert_eq!([104_000, 104_001].map(|now| progress.may_miss_tombstone(5_000, now)), [false, true]);
}

#[test]
fn a_drain_needs_quiet_a_complete_copy_and_no_open_transaction() {
    let (mut drain, id) = (Drain::default(), TopicIdPartition { topic_id: TopicId::ZERO, partition: 0 });
    let mut obstacle = |at, last_stable_offset, high_watermark, copied| {
        let leader = PartitionStatus {
            end_offset: Some(copied),
            source_end_offset: Some(high_watermark),
            source_age_ms: Some(0),
            ..PartitionStatus::default()
        };
        drain
            .obstacle(id, Ok(SourceEnd { last_stable_offset, high_watermark }), Some(&leader), &(at..at), 10)
            .unwrap_or_default()
    };
    assert_eq!(obstacle(0, 3, 5, 5), "the open transaction at offset 3 of the source");
    assert_eq!(obstacle(50, 6, 6, 6), "the producers at the source to stop");
    assert_eq!(obstacle(59, 6, 6, 6), "the quiet period");
    assert_eq!(obstacle(60, 6, 6, 5), "the copy to reach offset 6");
    assert_eq!(obstacle(60, 6, 6, 6), "");
}

#[test]
fn a_new_copy_has_no_lag_in_time_before_its_first_fetch() {
    let mut progress = Progress::from_checkpoint(1_000);
    progress.observe(80_000, 0, 1_100);
    assert_eq!(progress.status(0, 1_200).lag_ms, None);
}
