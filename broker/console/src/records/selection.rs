//! Decides which partition a search reads next, and which matches make up its page.
//!
//! A page is the beginning of a merge of all partitions by time. Within a partition the offsets decide, whatever the
//! timestamps say, so that consecutive pages neither skip nor repeat a record.

use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

impl Direction {
    /// Maps a time or an offset to a number that grows in this direction.
    fn rank(self, value: i64) -> i64 {
        if self == Self::Forward { value } else { !value }
    }
}

#[derive(Debug)]
struct Partition {
    unread: Range<i64>,
    /// The highest rank of a time that was read. No unread record ranks before it.
    edge: i64,
    /// The rank of the first matching offset that the page has no room for.
    left_out: Option<i64>,
    /// The offsets below this one are only in the bucket.
    local_start: i64,
}

#[derive(Debug)]
pub struct Selection {
    pub direction: Direction,
    pub limit: usize,
    partitions: BTreeMap<i32, Partition>,
    /// The ranks of time, partition and offset, sorted.
    page: Vec<(i64, i32, i64)>,
    searched: u64,
}

impl Selection {
    pub fn new(direction: Direction, limit: usize, ranges: impl Iterator<Item = (i32, Range<i64>)>) -> Self {
        let partitions = ranges
            .map(|(index, unread)| {
                (index, Partition { unread, edge: i64::MIN, left_out: None, local_start: 0 })
            })
            .collect();
        Self { direction, limit, partitions, page: Vec::new(), searched: 0 }
    }

    /// Postpones the offsets below `offset`, so that the local matches appear even if the bucket is absent.
    pub fn set_local_start(&mut self, index: i32, offset: i64) {
        if let Some(partition) = self.partitions.get_mut(&index) {
            partition.local_start = offset;
        }
    }

    /// The partition that may have the best unread match, and up to `length` of its offsets. `None` ends the search.
    pub fn next_window(&self, length: impl Fn(i32) -> i64) -> Option<(i32, Range<i64>)> {
        let last_row = self.page.get(self.limit - 1);
        let candidates = self.partitions.iter().filter(|(index, partition)| {
            !partition.unread.is_empty()
                && last_row.is_none_or(|last| (partition.edge, **index) < (last.0, last.1))
        });
        let needs_bucket = |partition: &Partition| match self.direction {
            Direction::Forward => partition.unread.start < partition.local_start,
            Direction::Backward => partition.unread.end <= partition.local_start,
        };
        let (&index, partition) =
            candidates.min_by_key(|(_, partition)| (needs_bucket(partition), partition.edge))?;
        let mut unread = partition.unread.clone();
        if !needs_bucket(partition) {
            unread.start = unread.start.max(partition.local_start);
        }
        let length = length(index).min(unread.end - unread.start);
        Some((
            index,
            match self.direction {
                Direction::Forward => unread.start..unread.start + length,
                Direction::Backward => unread.end - length..unread.end,
            },
        ))
    }

    /// Takes the next match of a partition, and returns its place in the page. The last row may have to make room.
    pub fn offer(&mut self, index: i32, offset: i64, time_ms: i64) -> Option<usize> {
        let rank = (self.advance(index, offset, Some(time_ms))?, index, self.direction.rank(offset));
        let place = self.page.partition_point(|other| *other < rank);
        self.page.insert(place, rank);
        if self.page.len() > self.limit {
            let (_, index, offset) = self.page.pop()?;
            let left_out = &mut self.partitions.get_mut(&index)?.left_out;
            *left_out = Some(left_out.map_or(offset, |known| known.min(offset)));
        }
        (place < self.limit).then_some(place)
    }

    /// Notes that all matches in `window` were offered. `time_ms` is that of its furthest record.
    pub fn finish(&mut self, index: i32, window: &Range<i64>, time_ms: Option<i64>) {
        self.advance(
            index,
            if self.direction == Direction::Forward { window.end - 1 } else { window.start },
            time_ms,
        );
    }

    fn advance(&mut self, index: i32, offset: i64, time_ms: Option<i64>) -> Option<i64> {
        let partition = self.partitions.get_mut(&index)?;
        let (position, reached) = match self.direction {
            Direction::Forward => (&mut partition.unread.start, offset + 1),
            Direction::Backward => (&mut partition.unread.end, offset),
        };
        self.searched = self.searched.saturating_add(position.abs_diff(reached));
        *position = reached;
        partition.edge = partition.edge.max(time_ms.map_or(i64::MIN, |time| self.direction.rank(time)));
        Some(partition.edge)
    }

    /// Reads no more of a partition. The next page tries it again.
    pub fn give_up(&mut self, index: i32) {
        if let Some(Partition { unread, .. }) = self.partitions.get_mut(&index) {
            let reached = if self.direction == Direction::Forward { unread.start } else { unread.end };
            *unread = reached..reached;
        }
    }

    /// Leaves out the offsets below `start`, and returns whether any of them were unread.
    pub fn skip_below(&mut self, index: i32, start: i64) -> bool {
        let partition = self.partitions.get_mut(&index).filter(|it| it.unread.start < start);
        partition.map(|it| it.unread.start = start.min(it.unread.end)).is_some()
    }

    pub fn searched(&self) -> u64 {
        self.searched
    }

    pub fn found(&self) -> usize {
        self.page.len()
    }

    pub fn unread(&self) -> u64 {
        self.partitions
            .values()
            .map(|it| it.unread.end.abs_diff(it.unread.start))
            .fold(0, u64::saturating_add)
    }

    /// The offsets at which the next page begins or, backward, below which; `None` if there is none.
    pub fn cursor(&self) -> Option<BTreeMap<i32, i64>> {
        let position = |it: &Partition| match self.direction {
            Direction::Forward => it.left_out.unwrap_or(it.unread.start),
            Direction::Backward => it.left_out.map_or(it.unread.end, |rank| !rank + 1),
        };
        let has_more = self.partitions.values().any(|it| it.left_out.is_some() || !it.unread.is_empty());
        has_more.then(|| self.partitions.iter().map(|(index, it)| (*index, position(it))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: i64 = 40;

    /// Pages through the even offsets of three partitions, as a browser would show them.
    fn all_pages(direction: Direction, length: i64, time: fn(i32, i64) -> i64) -> Vec<(i32, i64)> {
        let range = |at| if direction == Direction::Forward { at..END } else { 0..at };
        let (mut ranges, mut rows) = (Vec::from_iter((0..3).map(|index| (index, 0..END))), Vec::new());
        loop {
            let (mut selection, mut page) = (Selection::new(direction, 7, ranges.into_iter()), Vec::new());
            selection.set_local_start(1, 17);
            while let Some((index, window)) = selection.next_window(|_| length) {
                let mut offsets = Vec::from_iter(window.clone());
                offsets.sort_by_key(|offset| direction.rank(*offset));
                for &offset in offsets.iter().filter(|offset| *offset % 2 == 0) {
                    if let Some(place) = selection.offer(index, offset, time(index, offset)) {
                        page.insert(place, (index, offset));
                    }
                }
                selection.finish(index, &window, offsets.last().map(|offset| time(index, *offset)));
            }
            rows.extend(page.into_iter().take(7));
            let Some(cursor) = selection.cursor() else { return rows };
            ranges = cursor.into_iter().map(|(index, at)| (index, range(at))).collect();
        }
    }

    #[test]
    fn pages_have_each_match_once_whatever_the_timestamps() {
        let times: [fn(i32, i64) -> i64; 3] =
            [|_, _| -1, |_, offset| -offset, |index, offset| (offset * 37 + i64::from(index)) % 11];
        for direction in [Direction::Forward, Direction::Backward] {
            let mut expected = Vec::from_iter(
                (0..3).flat_map(|index| (0..END).step_by(2).map(move |offset| (index, offset))),
            );
            expected.sort_by_key(|(index, offset)| (*index, direction.rank(*offset)));
            for (time, length) in times.into_iter().flat_map(|time| [1, 5, 100].map(|length| (time, length)))
            {
                let mut rows = all_pages(direction, length, time);
                rows.sort_by_key(|(index, _)| *index);
                assert_eq!(rows, expected);
            }
        }
    }

    #[test]
    fn deleted_offsets_are_skipped_and_do_not_count_as_searched() {
        for direction in [Direction::Forward, Direction::Backward] {
            let mut selection = Selection::new(direction, 7, [(0, 0..END)].into_iter());
            assert!(!selection.skip_below(0, 0) && selection.skip_below(0, 30));
            assert_eq!(selection.next_window(|_| END), Some((0, 30..END)));
            selection.finish(0, &(30..END), None);
            assert_eq!((selection.searched(), selection.unread()), (10, 0));
        }
    }

    #[test]
    fn partitions_are_merged_by_time() {
        let time = |index, offset| offset * i64::from(1 + index * 3);
        for direction in [Direction::Forward, Direction::Backward] {
            assert!(
                all_pages(direction, 5, time)
                    .is_sorted_by_key(|(index, offset)| direction.rank(time(*index, *offset)))
            );
        }
    }
}
