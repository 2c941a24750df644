//! The records whose headers ask for a later delivery.
//!
//! Their times stay in the log. They leave the schedule in the order of time and offset, so one cursor tells which
//! of them still wait. Memory holds only the earliest records of each block, and a block is read again before
//! these run out.
//!
//! Invariant: the cursor never passes a record that has not left the schedule.

use super::ranges::len;
use super::{Notes, Wait};
use crate::log::{Log, Lookup};
use crate::stored::{Removed, SchedulePosition};
use ottla_types::{Offset, TimestampMs};
use std::collections::VecDeque;
use std::ops::Range;

/// A block holds this many of its records in memory at least. The tests use small blocks, to reach every case.
const CACHED_PER_BLOCK: usize = if cfg!(test) { 4 } else { 128 };
const BLOCK_RECORDS: usize = 16 * CACHED_PER_BLOCK;
/// Blocks hold all their records while the schedule holds fewer than this.
const FULLY_CACHED: usize = if cfg!(test) { 8 } else { 16_384 };
/// A block is read again once it has only this many of its records in memory.
const REFILL_AT: usize = CACHED_PER_BLOCK / 4;

type Entry = (TimestampMs, Offset);

#[derive(Debug)]
struct Block {
    offsets: Range<Offset>,
    /// The number of further records that this block accepts.
    room: usize,
    /// The first records in order, which precede all `uncached` ones.
    earliest: VecDeque<Entry>,
    uncached: i64,
}

impl Block {
    fn records(&self) -> i64 {
        self.earliest.len() as i64 + self.uncached
    }

    /// The block will be read again.
    fn evict(&mut self) {
        self.uncached = self.records();
        self.earliest = VecDeque::new();
    }

    /// The offset of the first waiting record, which is known only while all are in memory.
    fn lowest_offset(&self) -> Option<Offset> {
        self.earliest.iter().filter(|_| self.uncached == 0).map(|(_, offset)| *offset).min()
    }
}

/// Blocks in the order of their offsets, none of them empty.
#[derive(Debug, Default)]
struct Blocks {
    list: Vec<Block>,
    cached: usize,
}

impl Blocks {
    fn push(&mut self, entry @ (_, offset): Entry, cached_elsewhere: usize) {
        if self.list.last().is_none_or(|block| block.room == 0) {
            self.list.push(Block {
                offsets: offset..offset,
                room: BLOCK_RECORDS,
                earliest: VecDeque::new(),
                uncached: 0,
            });
        }
        let Some(block) = self.list.last_mut() else { return };
        (block.offsets.end, block.room) = (offset + 1, block.room - 1);
        if block.uncached == 0
            && (block.earliest.len() < CACHED_PER_BLOCK || self.cached + cached_elsewhere < FULLY_CACHED)
        {
            self.cached += 1;
        } else {
            // From now on the block's start stands for its first waiting record. The start offset of the
            // share-partition may have passed the earlier ones, whose stored state is then gone.
            if let Some(lowest) = block.lowest_offset() {
                block.offsets.start = lowest;
            }
            block.uncached += 1;
            if block.earliest.pop_back_if(|last| entry < *last).is_none() {
                return;
            }
        }
        block.earliest.insert(block.earliest.partition_point(|other| *other < entry), entry);
    }
}

/// The blocks that will replace the one that ends where `unread` does.
#[derive(Debug)]
struct Refill {
    unread: Range<Offset>,
    found: Blocks,
    /// The offsets that the log no longer has.
    missing: Option<Removed>,
}

impl Refill {
    fn miss(&mut self, offsets: Range<Offset>, count: i64) {
        if count > 0 {
            let missing = self.missing.get_or_insert(Removed { offsets: offsets.clone(), jobs: 0 });
            missing.offsets.end = offsets.end;
            missing.jobs += count;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    cursor: Entry,
    blocks: Blocks,
    refill: Option<Refill>,
    /// The waiting records that a refill has not found again. The share-partition takes them.
    pub lost: Option<Removed>,
}

impl Schedule {
    /// No record leaves a restored schedule until [`Self::refill`] has read the log up to `end_offset`.
    pub fn restore(position: SchedulePosition, end_offset: Offset) -> Self {
        let offsets = position.first_offset.min(end_offset)..end_offset;
        let block = Block { offsets, room: 0, earliest: VecDeque::new(), uncached: position.waiting.max(1) };
        Self { cursor: position.cursor, blocks: Blocks { list: vec![block], cached: 0 }, ..Self::default() }
    }

    pub fn position(&self) -> Option<SchedulePosition> {
        let first = self.blocks.list.first()?;
        let waiting =
            self.blocks.cached as i64 + self.blocks.list.iter().map(|block| block.uncached).sum::<i64>();
        Some(SchedulePosition {
            first_offset: first.lowest_offset().unwrap_or(first.offsets.start),
            cursor: self.cursor,
            waiting,
        })
    }

    pub const fn is_empty(&self) -> bool {
        self.blocks.list.is_empty()
    }

    pub const fn blocks(&self) -> usize {
        self.blocks.list.len()
    }

    pub fn is_fully_cached(&self) -> bool {
        self.blocks.list.iter().all(|block| block.uncached == 0)
    }

    pub fn cached(&self) -> impl Iterator<Item = Entry> {
        self.blocks.list.iter().flat_map(|block| block.earliest.iter().copied())
    }

    /// The number of records that are certainly not due.
    pub fn known_to_wait(&self, now: TimestampMs) -> i64 {
        let of_block = |block: &Block| {
            let due = block.earliest.partition_point(|(at, _)| *at <= now);
            if due < block.earliest.len() { block.records() - due as i64 } else { 0 }
        };
        self.blocks.list.iter().map(of_block).sum()
    }

    pub fn is_all_waiting(&self, now: TimestampMs) -> bool {
        self.next_due().is_some_and(|(at, _)| at > now)
    }

    fn block_of(&self, offset: Offset) -> Option<usize> {
        let index = self.blocks.list.partition_point(|block| block.offsets.end <= offset);
        let block = self.blocks.list.get(index)?;
        (offset >= block.offsets.start).then_some(index)
    }

    /// Whether a job with this time and offset waits here, unless it was withdrawn.
    pub fn covers(&self, entry @ (_, offset): Entry) -> bool {
        let has = |block: &Block| block.uncached > 0 || block.earliest.binary_search(&entry).is_ok();
        entry > self.cursor && self.block_of(offset).is_some_and(|index| has(&self.blocks.list[index]))
    }

    /// Removes a waiting record. Its note must keep a refill from finding it again.
    pub fn withdraw(&mut self, entry @ (_, offset): Entry) {
        let Some(index) = self.block_of(offset) else { return };
        let block = &mut self.blocks.list[index];
        if let Ok(place) = block.earliest.binary_search(&entry) {
            block.earliest.remove(place);
            self.blocks.cached -= 1;
        } else {
            block.uncached -= 1;
        }
        if block.records() == 0 {
            self.blocks.list.remove(index);
        }
        self.refill = None;
    }

    /// Forgets the records before `offset`. The count of a block that is not in memory stays until its refill.
    pub fn drop_before(&mut self, offset: Offset) {
        self.remove_before(offset);
        self.blocks.list.retain(|block| block.offsets.end > offset);
        self.blocks.list.iter_mut().for_each(|block| block.offsets.start = block.offsets.start.max(offset));
        self.refill = None;
    }

    /// Reads all records up to `end_offset` again, because the log or the group's selection has changed.
    pub fn reload(&mut self, end_offset: Offset) {
        if let Some(position) = self.position() {
            *self = Self::restore(position, end_offset);
        }
    }

    /// Returns the removed offsets in ascending order. A refill finds those that are not in memory as [`Self::lost`].
    pub fn remove_before(&mut self, log_start_offset: Offset) -> Vec<Offset> {
        let mut removed = Vec::new();
        for block in self.blocks.list.iter_mut().take_while(|block| block.offsets.start < log_start_offset) {
            self.blocks.cached -= block.earliest.len();
            if block.uncached > 0 {
                block.evict();
                continue;
            }
            removed.extend(
                block.earliest.iter().map(|(_, offset)| *offset).filter(|offset| *offset < log_start_offset),
            );
            block.earliest.retain(|(_, offset)| *offset >= log_start_offset);
            block.offsets.start = log_start_offset;
            self.blocks.cached += block.earliest.len();
        }
        if !removed.is_empty() {
            self.blocks.list.retain(|block| block.records() > 0);
            removed.sort_unstable();
        }
        removed
    }

    pub const fn memory_bytes(&self) -> usize {
        self.blocks.cached * size_of::<Entry>() + self.blocks.list.len() * 2 * size_of::<Block>()
    }

    /// Takes a record that follows all earlier ones in the log. Returns false if it is due instead.
    pub fn push(&mut self, entry: Entry, now: TimestampMs) -> bool {
        if self.is_empty() {
            self.cursor = (now, Offset::MAX);
        }
        if entry > self.cursor {
            self.blocks.push(entry, 0);
        }
        entry > self.cursor
    }

    /// The next record and its block. A block without cached records could have an earlier one, and yields `None`.
    fn next(&self) -> Option<(Entry, usize)> {
        self.blocks
            .list
            .iter()
            .enumerate()
            .map(|(index, block)| Some((*block.earliest.front()?, index)))
            .min()?
    }

    pub fn next_due(&self) -> Option<Entry> {
        self.next().map(|(entry, _)| entry)
    }

    pub fn pop_due(&mut self, now: TimestampMs) -> Option<Offset> {
        let (entry, index) = self.next()?;
        if entry.0 > now {
            self.cursor = self.cursor.max((now, Offset::MAX));
            return None;
        }
        let block = &mut self.blocks.list[index];
        block.earliest.pop_front();
        if block.earliest.is_empty() && block.uncached == 0 {
            self.blocks.list.remove(index);
        } else if block.earliest.capacity() > 3 * block.earliest.len() {
            block.earliest.shrink_to_fit();
        }
        (self.cursor, self.blocks.cached) = (entry, self.blocks.cached - 1);
        Some(entry.1)
    }

    pub fn needs_refill(&self) -> bool {
        self.blocks.list.iter().any(|block| block.uncached > 0 && block.earliest.len() <= REFILL_AT)
    }

    /// Reads about `max_bytes` for the block that runs out first. Returns false if the log cannot be read now.
    pub fn refill(&mut self, log: &mut impl Log, mut max_bytes: usize, notes: &Notes) -> bool {
        if self.refill.is_none() {
            let low = self
                .blocks
                .list
                .iter_mut()
                .filter(|block| block.uncached > 0 && block.earliest.len() <= REFILL_AT);
            let Some(block) = low.min_by_key(|block| block.earliest.back().copied()) else { return true };
            block.room = 0;
            self.refill =
                Some(Refill { unread: block.offsets.clone(), found: Blocks::default(), missing: None });
        }
        while let Some(refill) =
            self.refill.as_mut().filter(|refill| !refill.unread.is_empty() && max_bytes > 0)
        {
            let lookup = log.batch_at(refill.unread.start);
            let Ok(end) = Wait::end_of(&lookup) else { return false };
            let offsets = refill.unread.start..end.min(refill.unread.end);
            let mut missing = len(&offsets);
            if let Lookup::Batch(batch) = lookup {
                let entries =
                    batch.jobs(&offsets).filter_map(|record| Some((record.deliver_at?, record.offset)));
                for entry in entries.filter(|entry| *entry > self.cursor && !notes.is_withdrawn(entry.1)) {
                    refill.found.push(entry, self.blocks.cached);
                }
                missing -= batch.infos(&offsets).map_or(0, |records| records.len() as i64);
                max_bytes = max_bytes.saturating_sub(batch.memory_bytes());
            }
            refill.miss(offsets, missing);
            refill.unread.start = end;
        }
        if let Some(refill) = self.refill.take_if(|it| it.unread.is_empty()) {
            self.replace(refill);
        }
        true
    }

    fn replace(&mut self, refill: Refill) {
        let end_offset = refill.unread.end;
        let mut found = refill.found.list;
        found.retain_mut(|block| {
            block.earliest.retain(|entry| *entry > self.cursor);
            block.uncached > 0 || !block.earliest.is_empty()
        });
        let list = &mut self.blocks.list;
        let index = list.partition_point(|block| block.offsets.end < end_offset);
        let shortfall = list[index].records() - found.iter().map(Block::records).sum::<i64>();
        let missing = refill.missing.filter(|_| shortfall > 0);
        self.lost = missing.map(|missing| Removed { jobs: missing.jobs.min(shortfall), ..missing });
        list.splice(index..=index, found);
        self.blocks.cached = list.iter().map(|block| block.earliest.len()).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_offset_does_not_go_back_when_a_block_outgrows_the_memory() {
        let mut schedule = Schedule::default();
        assert!(schedule.push((10, 0), 0) && schedule.push((20, 1), 0));
        assert_eq!(schedule.pop_due(10), Some(0));
        for offset in 2..2 + FULLY_CACHED as Offset {
            assert!(schedule.push((30, offset), 10));
            assert_eq!(schedule.position().unwrap().first_offset, 1);
        }
        assert!(schedule.blocks.list[0].uncached > 0);
    }
}
