//! Compares two compacted logs, which their cleaners have thinned out at different times.
//!
//! Committed records with the same offset must be equal, and each key must have its last value at the same offset.
//! A tombstone equals an absent key. If the keys exceed the table, each pass covers a range of their hashes.

use super::{Comparison, Pair};
use crate::reader::Records;
use crate::{ClientError, Isolation};
use ottla_records::Record;
use ottla_types::Offset;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;

/// A table of this many keys takes 35 MB.
const MAX_KEYS: usize = 900_000;
const NO_VALUE: Offset = -1;
const SOURCE: usize = 0;
const COPY: usize = 1;

struct LastValues {
    hasher: RandomState,
    /// The hashes that this pass covers.
    hashes: RangeInclusive<u128>,
    max_keys: usize,
    /// The offset of each key's value in the source and in the copy.
    offsets: HashMap<u128, [Offset; 2]>,
}

impl LastValues {
    fn new(max_keys: usize) -> Self {
        Self { hasher: RandomState::new(), hashes: 0..=u128::MAX, max_keys, offsets: HashMap::new() }
    }

    fn hash(&self, record: &Record) -> Option<u128> {
        let key = record.key.as_ref()?;
        let half = |salt: u8| u128::from(self.hasher.hash_one((salt, key)));
        Some(half(0) << 64 | half(1)).filter(|hash| self.hashes.contains(hash))
    }

    fn add(&mut self, side: usize, record: &Record) {
        let Some(hash) = self.hash(record) else { return };
        let offset = if record.value.is_some() { record.offset } else { NO_VALUE };
        self.offsets.entry(hash).or_insert([NO_VALUE; 2])[side] = offset;
        while self.offsets.len() > self.max_keys {
            self.hashes = *self.hashes.start()..=self.hashes.start().midpoint(*self.hashes.end());
            self.offsets.retain(|hash, _| self.hashes.contains(hash));
        }
    }

    /// Returns false once all hashes have been covered.
    fn next_pass(&mut self) -> bool {
        let Some(start) = self.hashes.end().checked_add(1) else { return false };
        self.hashes = start..=u128::MAX;
        self.offsets.clear();
        true
    }
}

/// Returns the first difference.
pub(super) async fn compare(
    pair: &Pair<'_>,
    comparison: &mut Comparison,
) -> Result<Option<String>, ClientError> {
    for admin in [pair.source, pair.copy] {
        let stable = admin.log_range(&pair.at, Isolation::ReadCommitted).await?.end;
        let stable = stable.clamp(comparison.offsets.start, comparison.offsets.end);
        comparison.leave_out(stable..comparison.offsets.end, "wait for an open transaction");
        comparison.offsets.end = stable;
    }
    let (mut table, mut rewritten) = (LastValues::new(MAX_KEYS), 0);
    loop {
        if let Some(offset) = read_both(pair, comparison, &mut table).await? {
            return Ok(Some(format!("the records at offset {offset} differ")));
        }
        table.offsets.retain(|_, [source, copy]| source != copy);
        let unequal = table.offsets.len();
        remove_rewritten(pair, comparison.offsets.end, &mut table).await?;
        if let Some(offsets) = table.offsets.values().min() {
            let [source, copy] =
                offsets.map(|at| if at == NO_VALUE { "absent".into() } else { format!("at offset {at}") });
            return Ok(Some(format!(
                "the last value of a key is {source} in the source, and {copy} in the copy"
            )));
        }
        rewritten += unequal;
        if !table.next_pass() {
            break;
        }
    }
    if rewritten > 0 {
        comparison
            .not_compared
            .push(format!("later records have replaced {rewritten} of the keys in one cluster"));
    }
    Ok(None)
}

/// Fills the table, and stops at an offset that has different records.
async fn read_both(
    pair: &Pair<'_>,
    comparison: &mut Comparison,
    table: &mut LastValues,
) -> Result<Option<Offset>, ClientError> {
    let mut logs =
        [pair.source, pair.copy].map(|admin| Records::new(admin, &pair.at, comparison.offsets.clone()));
    let mut heads = [logs[SOURCE].next().await?, logs[COPY].next().await?];
    comparison.records = 0;
    loop {
        for side in [SOURCE, COPY] {
            comparison.stall_at(logs[side].stalled_at().filter(|_| heads[side].is_none()));
        }
        let next = heads.iter().flatten().map(|record| record.offset).min();
        let Some(offset) = next.filter(|offset| *offset < comparison.offsets.end) else { break };
        match &heads {
            [Some(original), Some(copied)] if original == copied => comparison.records += 1,
            [Some(original), Some(copied)] if original.offset == copied.offset => return Ok(Some(offset)),
            _ => {}
        }
        for side in [SOURCE, COPY] {
            if let Some(record) = heads[side].take_if(|record| record.offset == offset) {
                table.add(side, &record);
                heads[side] = logs[side].next().await?;
            }
        }
    }
    Ok(None)
}

/// A cleaner may have removed a key's records in favour of one after the compared range.
async fn remove_rewritten(pair: &Pair<'_>, from: Offset, table: &mut LastValues) -> Result<(), ClientError> {
    for admin in [pair.source, pair.copy] {
        let end = admin.log_range(&pair.at, Isolation::ReadCommitted).await?.end;
        let mut later = Records::new(admin, &pair.at, from..end);
        while !table.offsets.is_empty()
            && let Some(record) = later.next().await?
        {
            if let Some(hash) = table.hash(&record) {
                table.offsets.remove(&hash);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_passes_of_a_small_table_find_the_last_value_of_each_key_once() {
        let (mut table, mut found) = (LastValues::new(8), Vec::new());
        loop {
            for offset in 0..200 {
                let key = Some((offset % 100).to_string().into());
                table.add(
                    COPY,
                    &Record { offset, timestamp: 0, key, value: Some("v".into()), headers: Vec::new() },
                );
                assert!(table.offsets.len() <= 8);
            }
            found.extend(table.offsets.values().map(|offsets| offsets[COPY]));
            if !table.next_pass() {
                break;
            }
        }
        found.sort_unstable();
        assert_eq!(found, (100..200).collect::<Vec<_>>());
    }
}
