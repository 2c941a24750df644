//! The records of a tiered log that its local retention keeps.

use crate::common::Machine;
use crate::common::workload::Workload;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{LocalRetention, LogConfig};
use ottla_types::LeaderEpoch;
use std::sync::Arc;

const NOW: i64 = 1_000;

#[test]
fn the_first_retained_offset_does_not_depend_on_the_segments() {
    for segment_bytes in [200, 500, 1 << 20] {
        let config = Arc::new(LogConfig { segment_bytes, ..LogConfig::default() });
        let machine = Machine::new(0, 16 << 20, config.clone(), NOW, false);
        let workload = Workload::new(&machine);
        workload.create(&config).unwrap();
        let handle = workload.log().unwrap();
        let mut log = handle.lock();
        // The record at offset 0 is 100 ms old, and the one at offset 9 is 10 ms old.
        for offset in 0..10 {
            let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
            builder.append(NOW - 100 + 10 * offset, None, None, &[]).unwrap();
            log.append_as_leader(&[RecordBatch::new(&builder.build()).unwrap()], LeaderEpoch(0), NOW)
                .unwrap();
        }
        let record_bytes = log.size_bytes() / 10;
        for (max_age_ms, max_records, expected) in [
            (None, None, 0),
            (Some(i64::MAX), None, 0),
            (Some(35), None, 7),
            (Some(5), None, 10),
            (None, Some(4), 6),
            (None, Some(0), 10),
            (Some(35), Some(4), 7),
            (Some(35), Some(2), 8),
        ] {
            let max_bytes = max_records.map(|records: u64| records * record_bytes);
            let retention = LocalRetention { max_age_ms, max_bytes, ..LocalRetention::default() };
            assert_eq!(log.first_retained_offset(retention, NOW).unwrap(), expected, "{retention:?}");
        }
    }
}
