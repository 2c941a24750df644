//! Chooses which segments are merged (Kafka's `Cleaner.groupSegmentsBySize`).

use ottla_types::Offset;
use std::ops::Range;

/// A larger segment is not merged with others, so that it is rewritten only if it changes itself.
const MAX_MERGED_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentSizes {
    pub(crate) base_offset: Offset,
    /// The base offset of the next segment.
    pub(crate) end_offset: Offset,
    pub(crate) log_bytes: u64,
    /// The size of the largest index.
    pub(crate) index_bytes: u64,
}

/// Partitions `segments` into consecutive ranges that fit `segment_bytes`, `index_bytes` and the 31-bit
/// relative offsets of an index.
pub(crate) fn group(segments: &[SegmentSizes], segment_bytes: u64, index_bytes: u64) -> Vec<Range<usize>> {
    let mut groups = Vec::new();
    let mut start = 0;
    while start < segments.len() {
        let first = segments[start];
        let (mut log, mut index) = (first.log_bytes, first.index_bytes);
        let mut end = start + 1;
        while let Some(next) = segments.get(end) {
            log += next.log_bytes;
            index += next.index_bytes;
            let span = next.end_offset - 1 - first.base_offset;
            let is_large = first.log_bytes.max(next.log_bytes) > MAX_MERGED_BYTES;
            if is_large || log > segment_bytes || index > index_bytes || span > i64::from(i32::MAX) {
                break;
            }
            end += 1;
        }
        groups.push(start..end);
        start = end;
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(sizes: &[(Offset, u64)]) -> Vec<SegmentSizes> {
        let mut base_offset = 0;
        let each = sizes.iter().map(|&(span, log_bytes)| {
            let segment = SegmentSizes {
                base_offset,
                end_offset: base_offset + span,
                log_bytes,
                index_bytes: log_bytes / 10,
            };
            base_offset += span;
            segment
        });
        each.collect()
    }

    #[test]
    fn small_segments_are_grouped_up_to_the_segment_size() {
        let all = segments(&[(10, 400), (10, 400), (10, 300), (10, 900), (10, 100), (10, 100)]);
        assert_eq!(group(&all, 1_000, 1_000), [0..2, 2..3, 3..5, 5..6]);
    }

    #[test]
    fn an_oversized_segment_forms_its_own_group() {
        assert_eq!(group(&segments(&[(10, 5_000), (10, 10)]), 1_000, 1_000), [0..1, 1..2]);
    }

    #[test]
    fn a_large_segment_is_not_merged_although_it_would_fit() {
        let all = segments(&[(10, 1), (10, MAX_MERGED_BYTES + 1), (10, MAX_MERGED_BYTES), (10, 1)]);
        assert_eq!(group(&all, u64::MAX, u64::MAX), [0..1, 1..2, 2..4]);
    }

    #[test]
    fn the_indexes_bound_a_group_too() {
        assert_eq!(group(&segments(&[(10, 100), (10, 100), (10, 100)]), 1_000, 20), [0..2, 2..3]);
    }

    #[test]
    fn offsets_in_a_group_fit_into_31_bits() {
        let half = i64::from(i32::MAX) / 2;
        let all = segments(&[(half, 1), (half, 1), (half, 1)]);
        assert_eq!(group(&all, 1_000, 1_000), [0..2, 2..3]);
    }
}
