//! Notices a changed byte in a file of the cache, which no scrub reads.
//!
//! A reader that keeps up with the downloads gets bytes that were verified a moment ago. For any other reader, the
//! chunks that it needs are compared with their checksums first.

use ottla_records::crc32c_parts;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const CHUNK_BYTES: u64 = 64 << 10;
/// A chunk is not verified again within this time.
const TRUST_MS: u64 = 2_000;

#[derive(Debug)]
struct Chunk {
    checksum: u32,
    trusted_until_ms: AtomicU64,
}

/// The checksums of a file.
#[derive(Debug)]
pub(super) struct Chunks {
    chunks: Box<[Chunk]>,
    file_bytes: u64,
}

/// Computes the checksums of a file while it is written.
#[derive(Debug, Default)]
pub(super) struct ChunksBuilder {
    checksums: Vec<u32>,
    /// The beginning of the next chunk.
    rest: Vec<u8>,
}

impl ChunksBuilder {
    pub fn add(&mut self, mut bytes: &[u8]) {
        while let Some((missing, later)) = bytes.split_at_checked(CHUNK_BYTES as usize - self.rest.len()) {
            self.checksums.push(crc32c_parts(&[&self.rest, missing]));
            self.rest.clear();
            bytes = later;
        }
        self.rest.extend_from_slice(bytes);
    }

    pub fn finish(mut self, now_ms: u64) -> Chunks {
        let file_bytes = self.checksums.len() as u64 * CHUNK_BYTES + self.rest.len() as u64;
        if !self.rest.is_empty() {
            self.checksums.push(crc32c_parts(&[&self.rest]));
        }
        let trusted = |checksum| Chunk { checksum, trusted_until_ms: AtomicU64::new(now_ms + TRUST_MS) };
        Chunks { chunks: self.checksums.into_iter().map(trusted).collect(), file_bytes }
    }
}

impl Chunks {
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&*self.chunks)
    }

    /// Fails if a chunk that overlaps `bytes` has changed. `read` returns exactly the requested bytes of the file.
    pub fn verify(
        &self,
        bytes: &Range<u64>,
        now_ms: u64,
        read: impl Fn(Range<u64>) -> io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        assert!(bytes.end <= self.file_bytes, "the locator stays within the object");
        for index in bytes.start / CHUNK_BYTES..bytes.end.div_ceil(CHUNK_BYTES) {
            let chunk = &self.chunks[index as usize];
            if now_ms < chunk.trusted_until_ms.load(Relaxed) {
                continue;
            }
            let start = index * CHUNK_BYTES;
            let content = read(start..self.file_bytes.min(start + CHUNK_BYTES))?;
            if crc32c_parts(&[&content]) != chunk.checksum {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the file has changed on the disk"));
            }
            chunk.trusted_until_ms.store(now_ms + TRUST_MS, Relaxed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn chunks_of(file: &[u8], piece_bytes: usize) -> Chunks {
        let mut builder = ChunksBuilder::default();
        file.chunks(piece_bytes).for_each(|piece| builder.add(piece));
        builder.finish(0)
    }

    fn is_intact(chunks: &Chunks, file: &[u8], bytes: Range<u64>, now_ms: u64) -> bool {
        chunks.verify(&bytes, now_ms, |at| Ok(file[at.start as usize..at.end as usize].to_vec())).is_ok()
    }

    proptest! {
        #[test]
        fn a_changed_byte_fails_only_the_reads_of_its_chunk(
            file_bytes in prop_oneof![1..4 * CHUNK_BYTES, Just(2 * CHUNK_BYTES)],
            piece_bytes in 1_000..200_000_usize,
            place in any::<u64>(),
        ) {
            let mut file: Vec<u8> = (0..file_bytes).map(|position| (position % 251) as u8).collect();
            let chunks = chunks_of(&file, piece_bytes);
            prop_assert!(is_intact(&chunks, &file, 0..file_bytes, TRUST_MS));

            let position = place % file_bytes;
            file[position as usize] ^= 1;
            let chunk_start = position - position % CHUNK_BYTES;
            prop_assert!(is_intact(&chunks, &file, 0..chunk_start, 2 * TRUST_MS));
            prop_assert!(!is_intact(&chunks, &file, position..position + 1, 2 * TRUST_MS));
            prop_assert!(!is_intact(&chunks, &file, 0..file_bytes, 2 * TRUST_MS));
        }
    }

    #[test]
    fn a_chunk_is_read_again_only_when_its_trust_has_ended() {
        let chunks = chunks_of(b"intact", 2);
        assert!(is_intact(&chunks, b"broken", 0..6, TRUST_MS - 1));
        assert!(is_intact(&chunks, b"intact", 0..6, TRUST_MS));
        assert!(is_intact(&chunks, b"broken", 0..6, 2 * TRUST_MS - 1));
        assert!(!is_intact(&chunks, b"broken", 0..6, 2 * TRUST_MS));
    }
}
