//! Any batch that passes validation must also be accepted by reads, recovery, timestamp lookup and
//! compaction.

use super::harness::*;
use ottla_records::validate::{ProduceRules, for_produce};
use ottla_records::{BatchHeader, Compression, RecordBatch};
use proptest::prelude::*;

/// A batch with a correct length and CRC, whatever else its header claims.
fn sealed(mut header: BatchHeader, body: &[u8]) -> RecordBatch {
    header.batch_length = 49 + body.len() as i32;
    header.crc =
        crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &[&header.encode()[21..], body].concat())
            as u32;
    RecordBatch::new(&[&header.encode()[..], body].concat().into()).unwrap()
}

fn hostile_batch() -> impl Strategy<Value = RecordBatch> {
    let time = || prop::sample::select(vec![NOW, NOW, 0, -1, -2, i64::MIN, i64::MIN + 2 * NOW, i64::MAX]);
    let damage = || prop::option::weighted(0.3, any::<(prop::sample::Index, u8)>());
    let count = prop::sample::select(vec![2, 2, 2, 2, 1, 3, i32::MAX]);
    (prop::sample::select(&Compression::ALL[..]), time(), time(), count, damage(), damage(), any::<bool>())
        .prop_map(|(codec, base_timestamp, max_timestamp, record_count, inner, outer, has_delete_horizon)| {
            let damaged = |mut bytes: Vec<u8>, damage: Option<(prop::sample::Index, u8)>| {
                if let Some((at, byte)) = damage {
                    *at.get_mut(&mut bytes) = byte;
                }
                bytes
            };
            let good = batch(&[("a", Some("1")), ("b", None)], Compression::None, None);
            let body =
                damaged(codec.compress(&damaged(good.body().to_vec(), inner), None, 0).unwrap(), outer);
            let attributes = i16::from(codec.id()) | i16::from(has_delete_horizon) << 6;
            sealed(
                BatchHeader {
                    attributes,
                    base_timestamp,
                    max_timestamp,
                    record_count,
                    last_offset_delta: record_count - 1,
                    ..good.header
                },
                &body,
            )
        })
}

proptest! {
    #[test]
    fn validated_batches_survive_every_reader(produced in prop::collection::vec(hostile_batch(), 1..20)) {
        let disk = new_disk();
        let log = open(&disk, config());
        for accepted in produced.iter().filter_map(|batch| for_produce(batch, &ProduceRules::defaults(NOW)).ok()) {
            append_batch(&log, accepted.into_batch());
        }
        let end = append(&log, &[("last", Some("1"))]);
        drop(log);
        let log = open(&disk, config());
        prop_assert!(records(&log).iter().map(|record| record.offset).eq(0..=end));
        prop_assert!(log.lock().offset_for_timestamp(NOW).unwrap().is_some());
        roll(&log);
        clean_now(&log, &options(NOW)).unwrap();
        prop_assert_eq!(records(&log).last().map(|record| record.offset), Some(end));
    }

    #[test]
    fn the_writer_and_the_reader_agree_on_the_offsets_of_a_segment(
        counts in prop::collection::vec(prop_oneof![1..3, i32::MAX - 2..=i32::MAX], 1..6),
    ) {
        let disk = new_disk();
        let log = open(&disk, config());
        let good = batch(&[("a", Some("1"))], Compression::Gzip, None);
        for &record_count in &counts {
            let header = BatchHeader { record_count, last_offset_delta: record_count - 1, ..good.header };
            append_batch(&log, sealed(header, good.body()));
        }
        drop(log);
        prop_assert_eq!(batches(&open(&disk, config())).len(), counts.len());
    }
}
