//! Decides which objects the cache keeps. It does no I/O.
//!
//! An object that is being read is not evicted for a while, and a download waits for its room instead. With more
//! readers than room, they therefore take turns, and each one makes progress. A search replaces its own objects,
//! and takes room from consumers only while searches have none.

use ottla_replication::replicas::read::CachePriority;
use std::collections::BTreeMap;

/// An object that nobody has read for this long may be evicted,
const IDLE_MS: u64 = 1_000;
/// and so may any object of this age, if a reader is waiting.
const TURN_MS: u64 = 5_000;
/// An object that was read ahead waits this long for its reader before another such object may replace it.
const AHEAD_IDLE_MS: u64 = 60_000;
const UNUSED_MS: u64 = 900_000;
/// Objects that were read to their end are kept only for readers that follow closely. Most of a backfill is thus
/// deleted before the kernel writes it to the device.
const MAX_FINISHED_BYTES: u64 = 128 << 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub disk_bytes: u64,
    pub memory_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    ReaderWaits,
    ReadAhead,
}

#[derive(Debug)]
struct Usage {
    size: Size,
    /// `None` during the download.
    arrived_ms: Option<u64>,
    used_ms: u64,
    is_finished: bool,
    priority: CachePriority,
}

impl Usage {
    fn may_yield_to(&self, urgency: Urgency, priority: CachePriority, now_ms: u64) -> bool {
        let Some(arrived_ms) = self.arrived_ms else { return false };
        let idle_ms = now_ms.saturating_sub(self.used_ms);
        self.is_finished
            || match urgency {
                _ if priority < self.priority => idle_ms >= AHEAD_IDLE_MS,
                Urgency::ReaderWaits => idle_ms >= IDLE_MS || now_ms >= arrived_ms + TURN_MS,
                Urgency::ReadAhead if priority > self.priority => idle_ms >= IDLE_MS,
                Urgency::ReadAhead => idle_ms >= AHEAD_IDLE_MS,
            }
    }
}

#[derive(Debug)]
pub(super) struct Room<K> {
    pub capacity: Size,
    pub used: Size,
    objects: BTreeMap<K, Usage>,
    /// The caller takes these, and deletes their contents.
    pub evicted: Vec<K>,
}

impl<K: Ord + Copy> Room<K> {
    pub fn new(capacity: Size) -> Self {
        Self { capacity, used: Size::default(), objects: BTreeMap::new(), evicted: Vec::new() }
    }

    fn fits(&self, more: Size) -> bool {
        self.used.disk_bytes + more.disk_bytes <= self.capacity.disk_bytes
            && self.used.memory_bytes + more.memory_bytes <= self.capacity.memory_bytes
    }

    /// Returns false if the download must wait. An object that exceeds the capacity gets the cache to itself.
    pub fn reserve(
        &mut self,
        key: K,
        size: Size,
        urgency: Urgency,
        priority: CachePriority,
        now_ms: u64,
    ) -> bool {
        let searches_have_room = self.objects.values().any(|usage| usage.priority == CachePriority::Search);
        let claim = if searches_have_room { priority } else { CachePriority::Normal };
        while !self.fits(size) && self.evict_one(|usage| usage.may_yield_to(urgency, claim, now_ms)) {}
        let is_admitted = self.fits(size) || self.objects.is_empty() && urgency == Urgency::ReaderWaits;
        if is_admitted {
            self.insert(key, Usage { size, arrived_ms: None, used_ms: now_ms, is_finished: false, priority });
        }
        is_admitted
    }

    pub fn arrive(&mut self, key: K, size: Size, now_ms: u64) {
        let priority = self.objects.get(&key).map_or(CachePriority::Normal, |usage| usage.priority);
        self.insert(
            key,
            Usage { size, arrived_ms: Some(now_ms), used_ms: now_ms, is_finished: false, priority },
        );
        while self.finished_bytes() > MAX_FINISHED_BYTES && self.evict_one(|usage| usage.is_finished) {}
    }

    fn finished_bytes(&self) -> u64 {
        self.objects.values().filter(|usage| usage.is_finished).map(|usage| usage.size.disk_bytes).sum()
    }

    pub fn note_read(&mut self, key: K, reaches_end: bool, priority: CachePriority, now_ms: u64) {
        let Some(usage) = self.objects.get_mut(&key) else { return };
        // A search that overtakes a consumer must not release the objects which that consumer still needs.
        if priority < usage.priority && !usage.is_finished {
            usage.used_ms = now_ms;
            return;
        }
        usage.priority = priority;
        if usage.arrived_ms.is_some() {
            usage.used_ms = now_ms;
            usage.is_finished = reaches_end;
        }
    }

    /// Gives disk space back at once, and drops what has long been unused.
    pub fn resize(&mut self, disk_bytes: u64, now_ms: u64) {
        self.capacity.disk_bytes = disk_bytes;
        while self.evict_one(|usage| now_ms >= usage.used_ms + UNUSED_MS) {}
        while self.used.disk_bytes > disk_bytes && self.evict_one(|usage| usage.size.disk_bytes > 0) {}
    }

    fn evict_one(&mut self, is_eligible: impl Fn(&Usage) -> bool) -> bool {
        let eligible =
            self.objects.iter().filter(|(_, usage)| usage.arrived_ms.is_some() && is_eligible(usage));
        let least_needed =
            eligible.min_by_key(|(_, usage)| (!usage.is_finished, usage.priority, usage.used_ms));
        let Some((&key, _)) = least_needed else {
            return false;
        };
        self.evict(key);
        true
    }

    pub fn evict(&mut self, key: K) {
        self.remove(key);
        self.evicted.push(key);
    }

    fn insert(&mut self, key: K, usage: Usage) {
        self.remove(key);
        self.used.disk_bytes += usage.size.disk_bytes;
        self.used.memory_bytes += usage.size.memory_bytes;
        self.objects.insert(key, usage);
    }

    fn remove(&mut self, key: K) {
        if let Some(usage) = self.objects.remove(&key) {
            self.used.disk_bytes -= usage.size.disk_bytes;
            self.used.memory_bytes -= usage.size.memory_bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CachePriority::{Normal, Search};
    use super::Urgency::{ReadAhead, ReaderWaits};
    use super::*;

    const ONE: Size = Size { disk_bytes: 10, memory_bytes: 1 };

    fn full() -> Room<u8> {
        let mut room = Room::new(Size { disk_bytes: 20, memory_bytes: 100 });
        room.arrive(1, ONE, 0);
        room.arrive(2, ONE, 1);
        room
    }

    #[test]
    fn an_object_in_use_yields_only_after_its_turn() {
        let mut room = full();
        [1, 2].into_iter().for_each(|key| room.note_read(key, false, Normal, TURN_MS - 1));
        assert!(!room.reserve(3, ONE, ReaderWaits, Normal, TURN_MS - 1));
        assert!(!room.reserve(3, ONE, ReadAhead, Normal, TURN_MS));
        assert!(room.reserve(3, ONE, ReaderWaits, Normal, TURN_MS));
        assert_eq!(room.evicted, [1]);
    }

    #[test]
    fn an_object_that_was_read_to_its_end_yields_first_and_at_once() {
        let mut room = full();
        room.note_read(2, true, Normal, 5);
        assert!(room.reserve(3, ONE, ReadAhead, Normal, 5));
        assert_eq!(room.evicted, [2]);
    }

    /// A consumer has object 2, and a search has replaced object 1 by object 3.
    fn shared_with_search() -> Room<u8> {
        let mut room = full();
        assert!(room.reserve(3, ONE, ReaderWaits, Search, TURN_MS));
        room.arrive(3, ONE, TURN_MS);
        room
    }

    #[test]
    fn a_search_waits_for_its_own_object_although_that_of_a_consumer_is_older() {
        let mut room = shared_with_search();
        assert!(!room.reserve(4, ONE, ReaderWaits, Search, TURN_MS + IDLE_MS - 1));
        assert!(room.reserve(4, ONE, ReaderWaits, Search, TURN_MS + IDLE_MS));
        assert_eq!(room.evicted, [1, 3]);
    }

    #[test]
    fn a_consumer_replaces_the_objects_of_a_search_first() {
        for urgency in [ReaderWaits, ReadAhead] {
            let mut room = shared_with_search();
            assert!(room.reserve(4, ONE, urgency, Normal, TURN_MS + IDLE_MS));
            assert_eq!(room.evicted, [1, 3]);
        }
    }

    #[test]
    fn a_search_does_not_finish_an_object_for_a_consumer() {
        let mut room = full();
        room.note_read(2, true, Search, 5);
        assert!(!room.reserve(3, ONE, ReadAhead, Search, 5));
    }

    #[test]
    fn an_oversized_object_is_served_alone() {
        let mut room = full();
        assert!(room.reserve(3, Size { disk_bytes: 0, memory_bytes: 500 }, ReaderWaits, Normal, TURN_MS));
        assert_eq!(room.evicted, [1, 2]);
        assert!(!room.reserve(4, ONE, ReaderWaits, Normal, 10 * TURN_MS));
    }

    #[test]
    fn a_filling_volume_takes_even_objects_in_use() {
        let mut room = full();
        room.resize(0, 1);
        assert_eq!(room.used, Size::default());
    }
}
