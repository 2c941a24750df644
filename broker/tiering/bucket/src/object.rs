//! An object with records: whole batches as they are in the log, followed by a [`Footer`].

use crate::manifest::{Author, Entry};
use crate::names::Folder;
use crate::{BucketError, Pieces, TierError, frame};
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures::{StreamExt, TryStreamExt};
use ottla_records::{BatchHeader, HEADER_BYTES};
use ottla_types::{Offset, TimestampMs};
use std::ops::Range;

pub(crate) const INDEX_INTERVAL_BYTES: u64 = 32 << 10;
/// A quiet partition gets a point for each second with records, up to this number.
const MAX_TIMED_POINTS: usize = 512;
const MAX_FOOTER_BYTES: usize = 32 << 20;
const MAX_RESERVED_BYTES: u64 = 32 << 20;

/// The beginning of a batch.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct IndexPoint {
    #[prost(int64, tag = "1")]
    pub offset: Offset,
    #[prost(uint64, tag = "2")]
    pub position: u64,
    /// The greatest timestamp up to the next point.
    #[prost(int64, tag = "3")]
    pub max_timestamp: TimestampMs,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Aborted {
    #[prost(int64, tag = "1")]
    pub producer_id: i64,
    #[prost(int64, tag = "2")]
    pub first_offset: Offset,
    #[prost(int64, tag = "3")]
    pub marker_offset: Offset,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Footer {
    /// Begins with the first batch.
    #[prost(message, repeated, tag = "1")]
    pub index: Vec<IndexPoint>,
    /// Every aborted transaction that overlaps the object, even if its marker is elsewhere.
    #[prost(message, repeated, tag = "2")]
    pub aborted: Vec<Aborted>,
    /// A snapshot of the producer state at `end_offset`.
    #[prost(bytes = "vec", tag = "3")]
    pub producers: Vec<u8>,
    #[prost(int64, tag = "4")]
    pub end_offset: Offset,
}

impl Footer {
    pub fn parse(name: &str, entry: &Entry, framed: &Bytes) -> Result<Self, TierError> {
        let footer: Self = frame::decode(name, framed)?;
        let is_consistent = footer.index.first().is_some_and(|first| first.position == 0)
            && footer.index.is_sorted_by(|a, b| a.offset < b.offset && a.position < b.position)
            && footer.index.iter().all(|point| point.position < entry.data_bytes)
            && footer.end_offset >= entry.end_offset;
        if is_consistent { Ok(footer) } else { Err(TierError::damaged(name, "has an inconsistent footer")) }
    }

    /// The last point that `is_before` a place, or else the first.
    pub fn last_point(&self, is_before: impl Fn(&IndexPoint) -> bool) -> IndexPoint {
        self.index[self.index.partition_point(is_before).saturating_sub(1)]
    }

    pub fn aborted_in(&self, offsets: Range<Offset>) -> impl Iterator<Item = &Aborted> {
        self.aborted.iter().filter(move |aborted| {
            aborted.first_offset < offsets.end && aborted.marker_offset >= offsets.start
        })
    }

    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.index.capacity() * size_of::<IndexPoint>()
            + self.aborted.capacity() * size_of::<Aborted>()
            + self.producers.len()
    }
}

/// Collects the batches of a new object.
#[derive(Debug, Default)]
pub struct Builder {
    parts: Vec<Bytes>,
    index: Vec<IndexPoint>,
    point_timestamp: TimestampMs,
    data_bytes: u64,
    offsets: Range<Offset>,
}

/// An object that is ready for its upload.
#[derive(Debug)]
pub struct NewObject {
    pub entry: Entry,
    parts: Vec<Bytes>,
}

impl Builder {
    #[must_use]
    pub fn new(base_offset: Offset) -> Self {
        Self { offsets: base_offset..base_offset, ..Self::default() }
    }

    /// Only the first batch may begin below the end, because a log can start within a batch.
    #[must_use]
    pub const fn is_continued_by(&self, header: &BatchHeader) -> bool {
        header.next_offset() > self.offsets.end
            && (self.data_bytes == 0 || header.base_offset >= self.offsets.end)
    }

    /// Adds a batch, which the caller has verified. Its bytes follow through [`Self::add_bytes`].
    pub fn add_header(&mut self, header: &BatchHeader) {
        assert!(self.is_continued_by(header), "the offsets of an object must increase");
        let is_later = header.max_timestamp.abs_diff(self.point_timestamp) >= 1_000
            && self.index.len() < MAX_TIMED_POINTS;
        match self.index.last_mut() {
            Some(last) if !is_later && self.data_bytes - last.position < INDEX_INTERVAL_BYTES => {
                last.max_timestamp = last.max_timestamp.max(header.max_timestamp);
            }
            _ => {
                self.point_timestamp = header.max_timestamp;
                self.index.push(IndexPoint {
                    offset: header.base_offset,
                    position: self.data_bytes,
                    max_timestamp: header.max_timestamp,
                });
            }
        }
        self.data_bytes += header.total_bytes() as u64;
        self.offsets.end = header.next_offset();
    }

    pub fn add_bytes(&mut self, batches: Bytes) {
        self.parts.push(batches);
    }

    #[must_use]
    pub fn finish(
        self,
        id: u64,
        author: Author,
        aborted: Vec<Aborted>,
        producers: Vec<u8>,
        now: TimestampMs,
    ) -> NewObject {
        let Self { mut parts, index, data_bytes, offsets, .. } = self;
        assert_eq!(
            parts.iter().map(|part| part.len() as u64).sum::<u64>(),
            data_bytes,
            "the headers describe other bytes"
        );
        let max_timestamp =
            index.iter().map(|point| point.max_timestamp).max().expect("an object has a batch");
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        parts.iter().for_each(|part| digest.update(part));
        let footer = frame::encode(&Footer { index, aborted, producers, end_offset: offsets.end });
        let entry = Entry {
            id,
            author,
            base_offset: offsets.start,
            end_offset: offsets.end,
            data_bytes,
            max_timestamp,
            retained_since: if max_timestamp < 0 { now } else { max_timestamp.min(now) },
            level: 0,
            data_checksum: digest.finalize() as u32,
            footer_bytes: footer.len() as u32,
            is_merged: false,
        };
        parts.push(footer);
        NewObject { entry, parts }
    }
}

/// The read of a whole object. Its batches may be used only after [`Self::finish`] has succeeded.
pub struct Download {
    name: String,
    entry: Entry,
    pieces: Pieces<Bytes>,
    digest: Digest,
    missing_bytes: u64,
    footer: Vec<u8>,
}

impl Download {
    /// The next bytes of the batches.
    pub async fn next(&mut self) -> Result<Option<Bytes>, TierError> {
        loop {
            let piece = self.pieces.try_next().await;
            let piece = piece.map_err(|error| self.entry.explain(TierError::of_read(&self.name, error)))?;
            let Some(mut piece) = piece else { return Ok(None) };
            let data = piece.split_to(self.missing_bytes.min(piece.len() as u64) as usize);
            if self.footer.len() + piece.len() > MAX_FOOTER_BYTES.min(self.entry.footer_bytes as usize) {
                return Err(self.damaged("is too long"));
            }
            self.footer.extend_from_slice(&piece);
            if !data.is_empty() {
                self.missing_bytes -= data.len() as u64;
                self.digest.update(&data);
                return Ok(Some(data));
            }
        }
    }

    /// Reads the rest, and verifies the whole.
    pub async fn finish(mut self) -> Result<Footer, TierError> {
        while self.next().await?.is_some() {}
        if self.missing_bytes > 0 {
            return Err(self.damaged("is too short"));
        }
        if self.digest.finalize() as u32 != self.entry.data_checksum {
            return Err(self.damaged("has a wrong checksum"));
        }
        Footer::parse(&self.name, &self.entry, &self.footer.into()).map_err(|error| self.entry.explain(error))
    }

    fn damaged(&self, defect: &str) -> TierError {
        self.entry.explain(TierError::damaged(&self.name, defect))
    }
}

impl Folder {
    /// Stores an object. It may enter a manifest once a [`Self::download`] has verified it.
    pub async fn upload(&self, object: NewObject) -> Result<(), TierError> {
        self.create_object(&object.entry, object.parts).await
    }

    pub(crate) async fn create_object(&self, entry: &Entry, parts: Vec<Bytes>) -> Result<(), TierError> {
        match self.bucket.create(&self.object(entry), parts).await {
            // The name is random, so an earlier attempt of the same request has taken it.
            Ok(()) | Err(BucketError::Exists) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    #[must_use]
    pub fn download(&self, entry: &Entry) -> Download {
        let name = self.object(entry);
        Download {
            pieces: self.bucket.read(&name, None).fuse().boxed(),
            name,
            entry: *entry,
            digest: Digest::new(CrcAlgorithm::Crc32Iscsi),
            missing_bytes: entry.data_bytes,
            footer: Vec::new(),
        }
    }

    /// The verified batches of an object, in memory.
    pub async fn read_whole(&self, entry: &Entry) -> Result<(Bytes, Footer), TierError> {
        let mut download = self.download(entry);
        let mut batches = Vec::with_capacity(MAX_RESERVED_BYTES.min(entry.data_bytes) as usize);
        while let Some(piece) = download.next().await? {
            batches.extend_from_slice(&piece);
        }
        Ok((batches.into(), download.finish().await?))
    }

    /// The header of the batch that has `offset`. Only a small part of the object is read, and it is not verified.
    pub async fn header_at(&self, entry: &Entry, offset: Offset) -> Result<Option<BatchHeader>, TierError> {
        const WINDOW_BYTES: u64 = INDEX_INTERVAL_BYTES + HEADER_BYTES as u64;
        let start = self.footer(entry).await?.last_point(|point| point.offset <= offset).position;
        let range = start..entry.data_bytes.min(start + WINDOW_BYTES);
        let window = self.bucket.get(&self.object(entry), Some(range), WINDOW_BYTES as usize).await?;
        let mut rest = &window[..];
        while let Ok(header) = BatchHeader::parse(rest) {
            if header.next_offset() > offset {
                return Ok((header.base_offset <= offset).then_some(header));
            }
            rest = rest.get(header.total_bytes()..).unwrap_or_default();
        }
        Ok(None)
    }

    pub async fn footer(&self, entry: &Entry) -> Result<Footer, TierError> {
        let name = self.object(entry);
        let range = entry.data_bytes..entry.data_bytes.saturating_add(entry.footer_bytes.into());
        match self.bucket.get(&name, Some(range), MAX_FOOTER_BYTES).await {
            Ok(framed) => Footer::parse(&name, entry, &framed).map_err(|error| entry.explain(error)),
            // A range beyond the end fails like an outage. Only the whole object shows which it was.
            Err(_) => self.download(entry).finish().await,
        }
    }
}
