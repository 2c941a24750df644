//! Maps each key to its latest offset in bounded memory (Kafka's `OffsetMap`).
//!
//! An entry takes 16 bytes: a relative offset and 96 bits of SipHash-1-3. The collision probability is about
//! n^2 / 2^97, below 10^-13 for a hundred million keys. The hash key is secret, so producers cannot craft
//! collisions.

use ottla_records::{BatchError, RecordRef, RecordRefs};
use ottla_types::Offset;
use siphasher::sip128::{Hasher128, SipHasher13};
use std::hash::Hasher;

const SLOT_BYTES: usize = 16;
/// Shards grow independently, which keeps the extra memory of a resize small.
const SHARDS: usize = 256;
const INITIAL_SLOTS: usize = 64;
/// Below this memory limit the map is a single shard allocated in full.
const MIN_SHARDED_BYTES: usize = 1 << 20;

/// The SipHash key, which must be unpredictable to producers.
pub type HashKey = (u64, u64);

/// The number of keys whose slots are prefetched together.
const PREFETCH_KEYS: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HashedKey([u32; 3]);

/// Three hash words and `offset - first_offset + 1`, where 0 marks a free slot.
type Slot = [u32; 4];

#[derive(Debug)]
pub(crate) struct KeyMap {
    shards: Vec<Shard>,
    /// The number of slots allocated across all shards.
    slots: usize,
    max_slots: usize,
    load_factor: f64,
    hash_key: HashKey,
    first_offset: Offset,
    next_offset: Offset,
}

/// A linear-probing table that always has a free slot.
#[derive(Debug)]
struct Shard {
    slots: Vec<Slot>,
    len: usize,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct MapLimits {
    pub(crate) bytes: usize,
    pub(crate) load_factor: f64,
}

impl KeyMap {
    /// An empty map for records at or above `first_offset`.
    pub(crate) fn new(first_offset: Offset, limits: MapLimits, hash_key: HashKey) -> Self {
        let max_slots = (limits.bytes / SLOT_BYTES).max(16);
        let (count, each) =
            if limits.bytes < MIN_SHARDED_BYTES { (1, max_slots) } else { (SHARDS, INITIAL_SLOTS) };
        let shards = (0..count).map(|_| Shard { slots: vec![[0; 4]; each], len: 0 }).collect();
        let load_factor = limits.load_factor.clamp(0.05, 0.95);
        let next_offset = first_offset;
        Self { shards, slots: count * each, max_slots, load_factor, hash_key, first_offset, next_offset }
    }

    /// The exclusive end of the offset range that the map covers.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Extends the covered range to `next_offset`.
    pub(crate) fn advance_to(&mut self, next_offset: Offset) {
        self.next_offset = self.next_offset.max(next_offset);
    }

    /// The fraction of the memory limit that is occupied.
    pub(crate) fn utilization(&self) -> f64 {
        self.shards.iter().map(|shard| shard.len).sum::<usize>() as f64 / self.max_slots as f64
    }

    pub(crate) fn hash(&self, key: &[u8]) -> HashedKey {
        let mut hasher = SipHasher13::new_with_keys(self.hash_key.0, self.hash_key.1);
        hasher.write(key);
        let hash = hasher.finish128();
        HashedKey([(hash.h1 >> 32) as u32, hash.h1 as u32, hash.h2 as u32])
    }

    /// Replaces `chunk` with the next records and their hashed keys; returns false if none are left. Lookups
    /// are dominated by cache misses, so the slots are touched here with independent loads that the CPU
    /// overlaps.
    pub(crate) fn prefetch_chunk<'a>(
        &self,
        records: &mut RecordRefs<'a>,
        chunk: &mut Vec<(RecordRef<'a>, Option<HashedKey>)>,
    ) -> Result<bool, BatchError> {
        chunk.clear();
        let mut seen = 0;
        for record in records.by_ref().take(PREFETCH_KEYS) {
            let record = record?;
            chunk.push((record, record.key.map(|key| self.hash(key))));
        }
        for HashedKey(words) in chunk.iter().filter_map(|(_, key)| *key) {
            let shard = &self.shards[shard_of(words, self.shards.len())];
            seen ^= shard.slots[shard.home_slot(words)][3];
        }
        std::hint::black_box(seen);
        Ok(!chunk.is_empty())
    }

    /// Records a key's latest offset; offsets must increase. Returns false, changing nothing, if the map is
    /// full.
    pub(crate) fn put(&mut self, HashedKey(words): HashedKey, offset: Offset) -> bool {
        let Ok(relative) = u32::try_from(offset - self.first_offset + 1) else { return false };
        let at = shard_of(words, self.shards.len());
        let mut index = self.shards[at].find(words);
        if self.shards[at].slots[index][3] == 0 {
            if self.shards[at].is_full(self.load_factor) {
                if !self.grow(at) {
                    return false;
                }
                index = self.shards[at].find(words);
            }
            self.shards[at].len += 1;
        }
        self.shards[at].slots[index] = [words[0], words[1], words[2], relative];
        self.next_offset = offset + 1;
        true
    }

    pub(crate) fn get(&self, HashedKey(words): HashedKey) -> Option<Offset> {
        let shard = &self.shards[shard_of(words, self.shards.len())];
        match shard.slots[shard.find(words)][3] {
            0 => None,
            relative => Some(self.first_offset + i64::from(relative) - 1),
        }
    }

    /// Grows a shard by half. Returns false if that would exceed the memory limit.
    fn grow(&mut self, at: usize) -> bool {
        let old = self.shards[at].slots.len();
        let new = old + old / 2;
        // The old and the new table coexist during the resize.
        if self.slots + new > self.max_slots {
            return false;
        }
        self.slots += new - old;
        self.shards[at].resize(new);
        true
    }
}

/// Selects by the last hash word, which is independent of the slot index within the shard.
fn shard_of(words: [u32; 3], shards: usize) -> usize {
    if shards == 1 { 0 } else { words[2] as usize % SHARDS }
}

impl Shard {
    fn is_full(&self, load_factor: f64) -> bool {
        (self.len + 1) as f64 > self.slots.len() as f64 * load_factor
    }

    /// The slot at which probing starts.
    fn home_slot(&self, words: [u32; 3]) -> usize {
        let hash = u64::from(words[0]) << 32 | u64::from(words[1]);
        ((u128::from(hash) * self.slots.len() as u128) >> 64) as usize
    }

    /// The slot that holds the hash, or the free slot where it would be inserted.
    fn find(&self, words: [u32; 3]) -> usize {
        let mut index = self.home_slot(words);
        loop {
            let slot = &self.slots[index];
            if slot[3] == 0 || slot[..3] == words {
                return index;
            }
            index += 1;
            if index == self.slots.len() {
                index = 0;
            }
        }
    }

    fn resize(&mut self, slots: usize) {
        let old = std::mem::replace(&mut self.slots, vec![[0; 4]; slots]);
        for slot in old.into_iter().filter(|slot| slot[3] != 0) {
            let index = self.find([slot[0], slot[1], slot[2]]);
            self.slots[index] = slot;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    proptest! {
        #[test]
        fn behaves_like_a_hash_map_until_full(keys in prop::collection::vec(0..300u16, 0..600), bytes in 256..8_000usize) {
            let mut map = KeyMap::new(1_000, MapLimits { bytes, load_factor: 0.9 }, (1, 2));
            let mut model = HashMap::new();
            for (offset, key) in (1_000..).zip(&keys) {
                if !map.put(map.hash(&key.to_be_bytes()), offset) {
                    prop_assert!(!model.contains_key(key));
                    prop_assert!((model.len() + 1) * SLOT_BYTES > bytes * 9 / 10 - SLOT_BYTES);
                    break;
                }
                model.insert(*key, offset);
                prop_assert_eq!(map.next_offset(), offset + 1);
            }
            for key in 0..300u16 {
                prop_assert_eq!(map.get(map.hash(&key.to_be_bytes())), model.get(&key).copied());
            }
        }
    }

    #[test]
    fn grows_on_demand_up_to_the_memory_limit() {
        let bytes = 2 << 20;
        let mut map = KeyMap::new(0, MapLimits { bytes, load_factor: 0.9 }, (1, 2));
        assert!(map.slots * SLOT_BYTES < bytes / 4, "the initial allocation is small");
        let mut count = 0i64;
        while map.put(map.hash(&count.to_be_bytes()), count) {
            count += 1;
        }
        let held: usize = map.shards.iter().map(|shard| shard.slots.capacity()).sum();
        assert!(held * SLOT_BYTES <= bytes);
        assert!(count as usize * SLOT_BYTES > bytes / 2, "{count} keys");
        assert!((0..count).all(|key| map.get(map.hash(&key.to_be_bytes())) == Some(key)));
        assert_eq!(map.get(map.hash(&count.to_be_bytes())), None);
        assert_eq!(map.next_offset(), count);
    }
}
