//! A verified copy of an object's batches, in a file or in memory.

use super::chunks::Chunks;
use ottla_bucket::locate::Locator;
use ottla_bucket::manifest::Entry;
use ottla_bucket::object::Footer;
use ottla_node::process::clock::Clock;
use ottla_records::RecordBatch;
use ottla_storage::{
    AbortedTransaction, Disk, DiskFile, LogSlice, MemoryFile, TimestampOffset, cache_only, read_full_at,
};
use ottla_types::{Offset, ProducerId, TimestampMs};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

/// A response gets its own copy of records that are in memory, so that it does not keep a whole object there.
const MAX_COPY_BYTES: u64 = 64 << 10;

#[derive(Debug)]
pub(super) enum Content {
    File { disk: Arc<dyn Disk>, path: PathBuf, chunks: Chunks, clock: Clock },
    Memory(Arc<MemoryFile>),
}

#[derive(Debug)]
pub(crate) struct CachedObject {
    pub entry: Entry,
    pub(super) footer: Footer,
    pub(super) content: Content,
}

/// The file outlives its eviction for the readers that have already found the object.
impl Drop for CachedObject {
    fn drop(&mut self) {
        if let Content::File { disk, path, .. } = &self.content {
            // The next start empties the directory.
            let _ = disk.remove_file(path);
        }
    }
}

pub(crate) struct OpenObject<'a> {
    object: &'a CachedObject,
    file: Arc<dyn DiskFile>,
}

impl CachedObject {
    pub fn open(&self) -> io::Result<OpenObject<'_>> {
        let file: Arc<dyn DiskFile> = match &self.content {
            Content::File { disk, path, .. } => disk.open(path)?,
            Content::Memory(file) => file.clone(),
        };
        Ok(OpenObject { object: self, file })
    }

    /// The memory of the index and the checksums.
    pub(super) fn overhead_bytes(&self) -> usize {
        match &self.content {
            Content::File { chunks, .. } => self.footer.memory_bytes() + chunks.memory_bytes(),
            Content::Memory(_) => self.footer.memory_bytes(),
        }
    }

    pub fn aborted_in(&self, slice: &LogSlice) -> Vec<AbortedTransaction> {
        let overlapping = self.footer.aborted_in(slice.start..slice.next_offset);
        overlapping
            .map(|aborted| AbortedTransaction {
                producer_id: ProducerId(aborted.producer_id),
                first_offset: aborted.first_offset,
            })
            .collect()
    }
}

impl OpenObject<'_> {
    fn read(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        self.verify(&range)?;
        self.read_unverified(range)
    }

    /// A [`cache_only`] attempt fails instead of computing checksums, because it runs on a thread for connections.
    fn verify(&self, range: &Range<u64>) -> io::Result<()> {
        let Content::File { chunks, clock, .. } = &self.object.content else { return Ok(()) };
        chunks.verify(range, clock.now_ms(), |chunk| {
            if cache_only::is_attempting() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            self.read_unverified(chunk)
        })
    }

    fn read_unverified(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let read = read_full_at(&*self.file, &mut bytes, range.start)?;
        if read == bytes.len() { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    fn locate<T>(&self, search: impl FnOnce(Locator<'_>) -> T) -> T {
        search(Locator {
            footer: &self.object.footer,
            data_bytes: self.object.entry.data_bytes,
            read: &|range| self.read(range),
        })
    }

    /// See [`Locator::batches`].
    pub fn slice(&self, offsets: Range<Offset>, max_bytes: u64) -> io::Result<Option<LogSlice>> {
        let is_in_memory = matches!(self.object.content, Content::Memory(_));
        let max_bytes = if is_in_memory { max_bytes.min(MAX_COPY_BYTES) } else { max_bytes };
        let offsets = offsets.start..offsets.end.min(self.object.entry.end_offset);
        let Some(span) = self.locate(|locator| locator.batches(offsets, max_bytes))? else { return Ok(None) };
        self.verify(&span.bytes)?;
        let mut slice = LogSlice {
            file: self.file.clone(),
            position: span.bytes.start,
            bytes: span.len_bytes(),
            start: span.offsets.start,
            next_offset: span.offsets.end,
            suspicion: None,
        };
        if is_in_memory {
            slice.file = Arc::new(MemoryFile(self.read(span.bytes)?));
            slice.position = 0;
        }
        Ok(Some(slice))
    }

    /// The first record within `offsets` whose timestamp is at least `target`.
    pub fn find(&self, offsets: Range<Offset>, target: TimestampMs) -> io::Result<Option<TimestampOffset>> {
        let mut rest = offsets.start..offsets.end.min(self.object.entry.end_offset);
        while let Some(span) = self.locate(|locator| locator.first_batch(rest.clone(), target))? {
            let batch = RecordBatch::new(&self.read(span.bytes)?.into()).map_err(io::Error::other)?;
            if let Some(found) = TimestampOffset::find_in(batch, target, rest.start) {
                return Ok(Some(found));
            }
            rest.start = span.offsets.end;
        }
        Ok(None)
    }
}
