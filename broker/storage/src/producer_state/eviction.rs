//! Selects the entries that remain when a table of producers exceeds its limit.

use std::collections::BTreeMap;

/// Keeps at most `count` entries, those with the greatest `recency`, and besides them all that are `pinned`.
pub(super) fn keep_recent<K: Ord, V, R: Ord + Copy>(
    entries: &mut BTreeMap<K, V>,
    count: usize,
    recency: impl Fn(&K, &V) -> R,
    pinned: impl Fn(&V) -> bool,
) {
    let Some(excess) = entries.len().checked_sub(count + 1) else { return };
    let mut ranks: Vec<_> = entries.iter().map(|(key, value)| recency(key, value)).collect();
    let newest_forgotten = *ranks.select_nth_unstable(excess).1;
    entries.retain(|key, value| pinned(value) || recency(key, value) > newest_forgotten);
}
