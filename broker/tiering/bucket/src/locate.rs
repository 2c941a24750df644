//! Finds batches in the local copy of an object, through its sparse index.

use crate::object::{Footer, INDEX_INTERVAL_BYTES, IndexPoint};
use ottla_records::{BatchHeader, HEADER_BYTES};
use ottla_types::{Offset, TimestampMs};
use std::io;
use std::ops::Range;

/// Consecutive batches of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    pub bytes: Range<u64>,
    pub offsets: Range<Offset>,
}

impl Span {
    #[must_use]
    pub const fn len_bytes(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }
}

pub struct Locator<'a> {
    pub footer: &'a Footer,
    pub data_bytes: u64,
    /// Returns exactly the requested bytes of the object.
    pub read: &'a dyn Fn(Range<u64>) -> io::Result<Vec<u8>>,
}

impl Locator<'_> {
    /// The batches that overlap `offsets`, up to `max_bytes` but at least one. `None` if those offsets have no batch.
    pub fn batches(&self, offsets: Range<Offset>, max_bytes: u64) -> io::Result<Option<Span>> {
        let Some(mut span) = self.first_batch(offsets.clone(), TimestampMs::MIN)? else { return Ok(None) };
        let limit = span.bytes.start.saturating_add(max_bytes);
        let point = self.footer.last_point(|point| point.position <= limit && point.offset < offsets.end);
        if point.position > span.bytes.end {
            span.bytes.end = point.position;
            span.offsets.end = point.offset;
        }
        for (batch, _) in self.batches_at(point)? {
            if (span.bytes.end..=limit).contains(&batch.bytes.end) && batch.offsets.start < offsets.end {
                span.bytes.end = batch.bytes.end;
                span.offsets.end = batch.offsets.end;
            }
        }
        Ok(Some(span))
    }

    /// The first batch that overlaps `offsets` and has a timestamp of at least `min_timestamp`.
    pub fn first_batch(
        &self,
        offsets: Range<Offset>,
        min_timestamp: TimestampMs,
    ) -> io::Result<Option<Span>> {
        let begun = self.footer.index.partition_point(|point| point.offset <= offsets.start);
        let points = &self.footer.index[begun.saturating_sub(1)..];
        for point in points.iter().filter(|point| point.max_timestamp >= min_timestamp) {
            for (batch, max_timestamp) in self.batches_at(*point)? {
                if batch.offsets.end > offsets.start && max_timestamp >= min_timestamp {
                    return Ok(Some(batch).filter(|batch| batch.offsets.start < offsets.end));
                }
            }
        }
        Ok(None)
    }

    /// One read finds every batch up to the next point, because all of them begin within the index interval.
    fn batches_at(&self, point: IndexPoint) -> io::Result<Vec<(Span, TimestampMs)>> {
        let end = self.data_bytes.min(point.position + INDEX_INTERVAL_BYTES + HEADER_BYTES as u64);
        let window = (self.read)(point.position..end)?;
        let mut batches = Vec::new();
        let mut position = point.position;
        while position + HEADER_BYTES as u64 <= end {
            let header = BatchHeader::parse(&window[(position - point.position) as usize..])
                .map_err(io::Error::other)?;
            let bytes = position..position + header.total_bytes() as u64;
            if bytes.end > self.data_bytes {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            position = bytes.end;
            batches.push((
                Span { bytes, offsets: header.base_offset..header.next_offset() },
                header.max_timestamp,
            ));
        }
        Ok(batches)
    }
}
