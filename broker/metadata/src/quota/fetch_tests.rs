//! Consumers of different kinds that share one quota.

use super::{Consumer, FetchAllowance, FetchDecision, Window};
use proptest::prelude::*;

const WINDOW: Window = Window { samples: 11, sample_ms: 1_000 };
const RATE: u64 = 1_000;
const NEW: Consumer = Consumer { connection: 0, waits_since_ms: None, was_throttled: false };

#[test]
fn a_withheld_fetch_is_not_counted() {
    let mut allowance = FetchAllowance::default();
    let mut fetch = |bytes| allowance.decide(0, WINDOW, 1_000.0, bytes, NEW);
    assert_eq!(fetch(8_000.0), FetchDecision { sends_records: true, throttle_ms: 0 });
    assert_eq!(fetch(8_000.0), FetchDecision { sends_records: false, throttle_ms: 6_000 });
    assert_eq!(fetch(2_000.0), FetchDecision { sends_records: true, throttle_ms: 0 });
}

#[test]
fn a_batch_larger_than_the_window_is_delivered_after_a_wait() {
    let mut allowance = FetchAllowance::default();
    let mut fetch = |now_ms, consumer| allowance.decide(now_ms, WINDOW, 1_000.0, 50_000.0, consumer);
    assert_eq!(fetch(0, NEW), FetchDecision { sends_records: false, throttle_ms: 40_000 });
    let waiting = Consumer { waits_since_ms: Some(0), was_throttled: true, ..NEW };
    assert_eq!(fetch(40_000, waiting), FetchDecision { sends_records: true, throttle_ms: 40_000 });
    assert!(!fetch(41_000, Consumer { waits_since_ms: None, ..waiting }).sends_records);
}

#[test]
fn a_consumer_that_reconnects_during_its_pause_is_served() {
    let mut allowance = FetchAllowance::default();
    let is_served = |minute: &u64| {
        allowance
            .decide(minute * 60_000, WINDOW, 1_000.0, 200_000.0, Consumer { connection: *minute, ..NEW })
            .sends_records
    };
    assert_eq!((0..10).find(is_served), Some(4));
}

/// A consumer with an endless backlog.
#[derive(Debug, Clone)]
struct Reader {
    batch_bytes: u64,
    /// The time that its application takes for each response.
    work_ms: u64,
}

fn readers() -> impl Strategy<Value = Vec<Reader>> {
    let batch_bytes = prop_oneof![10..200u64, 200..10_000u64, 10_000..30_000u64];
    let work_ms = prop_oneof![1..10u64, 10..1_500u64];
    prop::collection::vec(
        (batch_bytes, work_ms).prop_map(|(batch_bytes, work_ms)| Reader { batch_bytes, work_ms }),
        1..8,
    )
}

proptest! {
    #[test]
    fn every_consumer_makes_progress_and_together_they_keep_the_rate(readers in readers()) {
        const END_MS: u64 = 1_800_000;
        let largest = readers.iter().map(|reader| reader.batch_bytes).max().unwrap_or(0);
        // A turn lasts for the repayment of the previous one, the wait for its own batch, and the grace.
        let round_ms = (readers.len() as u64 + 1) * (2 * largest * 1_000 / RATE + 4_000);
        let mut allowance = FetchAllowance::default();
        let mut consumers: Vec<_> = (0..readers.len() as u64).map(|connection| Consumer { connection, ..NEW }).collect();
        let mut next_ms = vec![0; readers.len()];
        let mut total = 0;
        while let Some(index) = (0..readers.len()).filter(|index| next_ms[*index] < END_MS).min_by_key(|index| next_ms[*index]) {
            let now_ms = next_ms[index];
            let Reader { batch_bytes, work_ms } = readers[index];
            let bytes = (allowance.read_bytes(now_ms, WINDOW, RATE as f64) / batch_bytes).max(1) * batch_bytes;
            let consumer = &mut consumers[index];
            let decision = allowance.decide(now_ms, WINDOW, RATE as f64, bytes as f64, *consumer);
            let since_ms = consumer.waits_since_ms.unwrap_or(now_ms);
            prop_assert!(now_ms - since_ms <= round_ms, "consumer {index} has waited since {since_ms} at {now_ms}");
            consumer.waits_since_ms = (!decision.sends_records).then_some(since_ms);
            consumer.was_throttled |= decision.throttle_ms > 0;
            total += if decision.sends_records { bytes } else { 0 };
            prop_assert!(total <= (now_ms + 11_000) * RATE / 1_000 + largest);
            next_ms[index] = now_ms + decision.throttle_ms + work_ms;
        }
        prop_assert!(total >= END_MS * RATE / 1_000 / 3, "only {total} bytes were sent");
    }
}
