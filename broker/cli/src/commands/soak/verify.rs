//! Reads the topic back and compares it with the ledger.

use super::ledger::Ledger;
use anyhow::Context;
use ottla_client::{Admin, Client, Consumer, ConsumerOptions, Isolation, OffsetSpec, Start};
use ottla_types::TopicPartition;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Verification fails if no records arrive for this long.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Violations {
    /// Acknowledged records that are missing or at a different offset.
    pub(super) lost: u64,
    pub(super) duplicated: u64,
    /// Records that follow one that was sent later to the same partition.
    pub(super) out_of_order: u64,
}

impl Violations {
    pub(super) fn failures(&self) -> u64 {
        self.lost + self.duplicated + self.out_of_order
    }
}

impl fmt::Display for Violations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lost, duplicated, out_of_order } = self;
        write!(f, "{lost} acknowledged records lost, {duplicated} duplicated, {out_of_order} out of order")
    }
}

pub(super) fn value(run: &str, number: u64, size: usize) -> String {
    let mut value = format!("{run} {number} ");
    let padding = size.saturating_sub(value.len());
    value.extend(std::iter::repeat_n('.', padding));
    value
}

fn number_of(run: &str, value: &[u8]) -> Option<u64> {
    let mut words = std::str::from_utf8(value).ok()?.split(' ');
    (words.next()? == run).then(|| words.next()?.parse().ok()).flatten()
}

pub(super) async fn read_back(
    client: &Client,
    topic: &str,
    run: &str,
    ledger: &Ledger,
) -> anyhow::Result<Violations> {
    let mut consumer = Consumer::new(client.clone(), ConsumerOptions::default());
    let admin = Admin::new(client.clone());
    let indexes = consumer.assign_topic(topic, Start::Beginning).await?;
    let partitions: Vec<_> = indexes.into_iter().map(|index| TopicPartition::new(topic, index)).collect();
    let ends = admin.offsets(&partitions, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    let ends: BTreeMap<i32, i64> = ends.into_iter().map(|(at, end)| (at.partition, end)).collect();
    let mut comparison = Comparison::default();
    loop {
        let reached = consumer.positions().filter(|(_, partition, at)| *at >= ends[partition]);
        let reached: Vec<i32> = reached.map(|(_, partition, _)| partition).collect();
        for partition in reached {
            consumer.finish(topic, partition);
        }
        if consumer.is_idle() {
            return Ok(comparison.finish(ledger));
        }
        let fetched =
            consumer.poll(READ_TIMEOUT).await?.context("timed out before reaching the end of the topic")?;
        for record in &fetched.records {
            if let Some(number) = record.value.as_deref().and_then(|value| number_of(run, value)) {
                comparison.observe(fetched.partition, record.offset, number);
            }
        }
    }
}

#[derive(Debug, Default)]
struct Comparison {
    /// The partition and offset of each record's first occurrence.
    positions: BTreeMap<u64, (i32, i64)>,
    last: BTreeMap<i32, u64>,
    violations: Violations,
}

impl Comparison {
    fn observe(&mut self, partition: i32, offset: i64, number: u64) {
        if self.positions.contains_key(&number) {
            self.violations.duplicated += 1;
            return;
        }
        self.positions.insert(number, (partition, offset));
        let last = self.last.entry(partition).or_insert(number);
        if *last > number {
            self.violations.out_of_order += 1;
        }
        *last = (*last).max(number);
    }

    fn finish(mut self, ledger: &Ledger) -> Violations {
        let is_present = |entry: &super::ledger::Acknowledged| {
            self.positions.get(&entry.number).is_some_and(|(partition, offset)| {
                *partition == entry.partition && (entry.offset < 0 || entry.offset == *offset)
            })
        };
        self.violations.lost = ledger.entries().iter().filter(|entry| !is_present(entry)).count() as u64;
        self.violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::Delivered;
    use std::time::Instant;

    fn ledger(entries: &[(u64, i32, i64)]) -> Ledger {
        let mut ledger = Ledger::default();
        for &(number, partition, offset) in entries {
            ledger.acknowledged(number, Instant::now(), Delivered { partition, offset, timestamp: 0 });
        }
        ledger
    }

    fn compare(seen: &[(i32, i64, u64)], acknowledged: &[(u64, i32, i64)]) -> Violations {
        let mut comparison = Comparison::default();
        for &(partition, offset, number) in seen {
            comparison.observe(partition, offset, number);
        }
        comparison.finish(&ledger(acknowledged))
    }

    #[test]
    fn a_record_is_known_by_run_and_number() {
        let text = value("abc", 17, 40);
        assert_eq!(text.len(), 40);
        assert_eq!(number_of("abc", text.as_bytes()), Some(17));
        assert_eq!(number_of("abd", text.as_bytes()), None);
        assert_eq!(number_of("abc", b"\xff"), None);
    }

    #[test]
    fn records_at_their_acknowledged_offsets_pass() {
        let violations = compare(&[(0, 0, 0), (1, 5, 1), (0, 1, 2)], &[(0, 0, 0), (2, 0, 1), (1, 1, -1)]);
        assert_eq!(violations, Violations::default());
    }

    #[test]
    fn a_missing_or_misplaced_record_is_lost() {
        assert_eq!(compare(&[(0, 7, 0)], &[(0, 0, 6), (1, 0, 7)]).lost, 2);
    }

    #[test]
    fn duplicates_and_reordering_are_detected() {
        let violations = compare(&[(0, 0, 1), (0, 1, 0), (0, 2, 1)], &[]);
        assert_eq!(violations, Violations { lost: 0, duplicated: 1, out_of_order: 1 });
    }
}
