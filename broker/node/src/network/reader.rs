//! Splits a connection's byte stream into frames, copying once from the socket.
//!
//! Small frames are slices of a shared chunk, so one read can return many. A read of at most
//! [`SMALL_READ_BYTES`] is copied out of its chunk, which the thread then reuses. A frame larger than
//! [`OWN_BUFFER_BYTES`] is received directly into a dedicated buffer. The read after such a frame is a short
//! probe, so that at most [`PROBE_BYTES`] of the next large frame are copied twice.
//!
//! Invariants:
//! - A buffer grows with the bytes received, not with the announced length.
//! - A frame that has fully arrived waits for the budget only while other requests wait for a disk.
//! - No memory is held between frames.

use std::cell::Cell;
use std::io;
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::{Buf, Bytes, BytesMut};

use super::budget::Charge;
use super::frame_pool::{FrameBuffer, FramePool, LARGEST_CLASS_BYTES, capacity_for};
use super::tls::HANDSHAKE_RECORD;
use super::transport::Transport;

/// Capacity of the chunk that small frames share.
pub(super) const CHUNK_BYTES: usize = 32 * 1024;
/// Up to this size, a copy costs less than a new chunk, which a waiting request would also keep allocated.
const SMALL_READ_BYTES: usize = 4 * 1024;
/// Reads up to this size are copied to a buffer that the thread reuses as soon as their frames have been dropped.
const TINY_READ_BYTES: usize = 512;
/// Incomplete frames above this size move to a dedicated buffer.
pub const OWN_BUFFER_BYTES: usize = 16 * 1024;
/// The read size when the next frame is likely to be large.
const PROBE_BYTES: usize = 512;
/// Ratio of buffer capacity to bytes received; a high ratio keeps copying on growth low.
const GROWTH: usize = 8;
/// A large frame stays in the chunk until this much of it has arrived.
const FIRST_BYTES: usize = 8 * 1024;
/// Receiving this many bytes, or the end of a frame, resets the slow-sender timeout.
pub(crate) const PROGRESS_BYTES: usize = 256 * 1024;

thread_local! {
    /// An empty chunk that no frame refers to.
    static SPARE_CHUNK: Cell<Option<BytesMut>> = const { Cell::new(None) };
    static TINY_BUFFER: Cell<Option<BytesMut>> = const { Cell::new(None) };
}

pub(crate) struct FrameReader {
    max_request_bytes: Arc<AtomicUsize>,
    /// The lower limit of a client that has not authenticated yet.
    sasl_limit_bytes: Option<usize>,
    pool: Arc<FramePool>,
    chunk: BytesMut,
    /// The size of the chunk's allocation, once [`FrameReader::shrink`] has cut it down to its content.
    shrunk_bytes: Option<usize>,
    large: Option<LargeFrame>,
    probing: bool,
    progress: u32,
    received: u64,
}

struct LargeFrame {
    buffer: FrameBuffer,
    length: usize,
    permits: Vec<Charge>,
    /// The last growth was not charged, because the whole frame seemed to have arrived.
    seemed_complete: bool,
}

/// The next step for the reader's caller.
pub(crate) enum Advance {
    /// A complete frame without its length prefix, and the budget charged for it.
    Frame(Bytes, Vec<Charge>),
    /// A large frame of this length needs a larger buffer: see [`FrameReader::plan_growth`].
    Grow(usize),
    /// Bytes must be read with [`FrameReader::fill`].
    Read,
}

/// A larger buffer for the current frame.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Growth {
    length: usize,
    capacity: usize,
    seems_complete: bool,
    /// The additional bytes to charge to the budget.
    pub charge: usize,
}

impl Growth {
    /// The growth to request when the budget is exhausted. Frames of ordinary size then wait only once, and
    /// hold no budget while they do.
    pub(crate) fn widened(self) -> Self {
        let capacity = self.capacity.max(capacity_for(self.length.min(LARGEST_CLASS_BYTES)));
        Self { capacity, charge: self.charge + capacity - self.capacity, ..self }
    }
}

/// A length prefix that is negative or exceeds the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("frame length {length} is outside 0..={max}: {}", self.likely_cause())]
pub(crate) struct BadLength {
    pub length: i32,
    pub max: usize,
}

impl BadLength {
    pub(crate) fn is_tls_handshake(&self) -> bool {
        matches!(self.length.to_be_bytes(), [HANDSHAKE_RECORD, 3, ..])
    }

    /// Recognizes the first four bytes of other protocols.
    pub(crate) fn likely_cause(&self) -> &'static str {
        match &self.length.to_be_bytes() {
            _ if self.is_tls_handshake() => {
                "this is a TLS handshake on a PLAINTEXT listener; set security.protocol=PLAINTEXT or SASL_PLAINTEXT in the client"
            }
            b"GET " | b"HEAD" | b"POST" | b"PUT " | b"OPTI" | b"PRI " => {
                "this is an HTTP request on a Kafka listener; metrics and probes are on ottla.http.listener"
            }
            b"PROX" | b"\r\n\r\n" => "this is a PROXY protocol header; turn it off in the load balancer",
            _ => {
                "the request exceeds socket.request.max.bytes or its share of memory (before authentication, \
                 sasl.server.max.receive.size), or is not Kafka's protocol"
            }
        }
    }
}

impl FrameReader {
    pub fn new(max_request_bytes: Arc<AtomicUsize>, pool: Arc<FramePool>) -> Self {
        Self {
            max_request_bytes,
            sasl_limit_bytes: None,
            pool,
            chunk: BytesMut::new(),
            shrunk_bytes: None,
            large: None,
            probing: false,
            progress: 0,
            received: 0,
        }
    }

    pub(crate) fn set_sasl_limit(&mut self, bytes: Option<usize>) {
        self.sasl_limit_bytes = bytes;
    }

    /// Returns the next buffered frame, or the step needed to complete it.
    pub fn advance(&mut self) -> Result<Advance, BadLength> {
        if let Some(large) = self.large.take() {
            return Ok(self.advance_large(large));
        }
        let Some(length) = self.head_length()? else { return Ok(Advance::Read) };
        if self.chunk.len() < 4 + length {
            return Ok(if length > OWN_BUFFER_BYTES { Advance::Grow(length) } else { Advance::Read });
        }
        self.chunk.advance(4);
        self.progress = self.progress.wrapping_add(1);
        self.probing = false;
        Ok(Advance::Frame(self.chunk.split_to(length).freeze(), Vec::new()))
    }

    /// Sizes the buffer by what was read and what the kernel has queued; `None` while the chunk is enough.
    pub(crate) fn plan_growth(
        &self,
        length: usize,
        stream: &Transport,
        is_disk_behind: bool,
    ) -> Option<Growth> {
        let held = self.large.as_ref().map_or(0, |large| large.buffer.bytes.len());
        let queued = stream.queued_bytes();
        let arrived = held + self.chunk.len().saturating_sub(4) + queued;
        let capacity = capacity_for(length.min(arrived.saturating_mul(GROWTH)));
        let mut permits = self.large.iter().flat_map(|large| &large.permits);
        // A complete frame is read and handled in one step, so each thread has at most one of them.
        let seems_complete = arrived >= length && length <= LARGEST_CLASS_BYTES && !is_disk_behind;
        let is_free = seems_complete || permits.any(|permit| matches!(permit, Charge::Overdraft { .. }));
        (arrived >= FIRST_BYTES).then(|| Growth {
            length,
            capacity,
            seems_complete,
            charge: if is_free { 0 } else { capacity - held },
        })
    }

    /// Performs a planned growth, holding `permit` until the frame is handled.
    pub fn grow(&mut self, Growth { length, capacity, seems_complete, .. }: Growth, permit: Option<Charge>) {
        let copy_of = |bytes: &[u8]| {
            let mut buffer = self.pool.take(capacity);
            buffer.bytes.extend_from_slice(bytes);
            buffer
        };
        let mut large = match self.large.take() {
            None => LargeFrame {
                buffer: copy_of(&std::mem::take(&mut self.chunk)[4..]),
                length,
                permits: Vec::new(),
                seemed_complete: false,
            },
            Some(large) if capacity <= LARGEST_CLASS_BYTES => {
                LargeFrame { buffer: copy_of(&large.buffer.bytes), ..large }
            }
            Some(mut large) => {
                large.buffer.bytes.reserve_exact(capacity - large.buffer.bytes.len());
                large
            }
        };
        large.permits.extend(permit);
        large.seemed_complete = seems_complete;
        self.large = Some(large);
    }

    /// True if the current frame has a buffer of its own, which the budget was charged for.
    pub(crate) fn holds_buffer(&self) -> bool {
        self.large.is_some()
    }

    /// Reads once; `Ok(0)` is end of stream. A short read clears the socket's readiness, which saves the
    /// system call that would return `EAGAIN`.
    pub fn fill(&mut self, stream: &mut Transport) -> io::Result<usize> {
        let received = match &mut self.large {
            Some(large) => {
                let had = large.buffer.bytes.len();
                let wanted = large.length - had;
                let received = receive(stream, large.buffer.bytes.spare_capacity_mut(), wanted)?;
                // SAFETY: `receive` has initialised this many bytes from the start of the spare capacity.
                unsafe { large.buffer.bytes.set_len(had + received) };
                if had / PROGRESS_BYTES != (had + received) / PROGRESS_BYTES {
                    self.progress = self.progress.wrapping_add(1);
                }
                received
            }
            None => {
                self.reserve_chunk();
                self.shrunk_bytes = None;
                let wanted = if self.probing { PROBE_BYTES } else { usize::MAX };
                let had = self.chunk.len();
                let received = receive(stream, self.chunk.spare_capacity_mut(), wanted)?;
                // SAFETY: `receive` has initialised this many bytes from the start of the spare capacity.
                unsafe { self.chunk.set_len(had + received) };
                self.recycle_chunk();
                received
            }
        };
        self.received += received as u64;
        Ok(received)
    }

    /// Total bytes received on this connection.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Frees the unused part of the chunk before the connection waits; returns the bytes that remain
    /// allocated outside of the budget.
    pub(crate) fn shrink(&mut self) -> usize {
        if self.shrunk_bytes.is_none_or(|bytes| bytes > 0 && self.chunk.is_empty()) {
            self.chunk = BytesMut::from(&self.chunk[..]);
            self.shrunk_bytes = Some(self.chunk.len());
        }
        // With TLS, record overhead and padding can make an incomplete frame seem complete.
        let uncharged = self.large.as_ref().filter(|large| large.seemed_complete);
        self.shrunk_bytes.unwrap_or(0) + uncharged.map_or(0, |large| large.buffer.bytes.capacity())
    }

    /// Whether bytes of an undispatched frame are buffered.
    pub(crate) fn is_mid_frame(&self) -> bool {
        !self.chunk.is_empty() || self.large.is_some()
    }

    /// A wrapping counter of completed frames and [`PROGRESS_BYTES`] steps.
    pub fn progress(&self) -> u32 {
        self.progress
    }

    /// The length of a refused request, if it is from a client that has logged in and has spoken Kafka's protocol.
    pub fn oversized_bytes(&self, bad: BadLength) -> Option<usize> {
        usize::try_from(bad.length).ok().filter(|_| self.progress > 0 && self.sasl_limit_bytes.is_none())
    }

    fn head_length(&self) -> Result<Option<usize>, BadLength> {
        let Some(prefix) = self.chunk.first_chunk::<4>() else { return Ok(None) };
        let length = i32::from_be_bytes(*prefix);
        let max = self.max_request_bytes.load(Relaxed).min(self.sasl_limit_bytes.unwrap_or(usize::MAX));
        match usize::try_from(length) {
            Ok(bytes) if bytes <= max => Ok(Some(bytes)),
            _ => Err(BadLength { length, max }),
        }
    }

    fn advance_large(&mut self, large: LargeFrame) -> Advance {
        let received = large.buffer.bytes.len();
        if received == large.length {
            self.progress = self.progress.wrapping_add(1);
            self.probing = true;
            return Advance::Frame(Bytes::from_owner(large.buffer), large.permits);
        }
        let advance = if received == large.buffer.bytes.capacity() {
            Advance::Grow(large.length)
        } else {
            Advance::Read
        };
        self.large = Some(large);
        advance
    }

    fn reserve_chunk(&mut self) {
        let had = self.chunk.len();
        let needed = match self.chunk.first_chunk::<4>() {
            Some(prefix) => 4 + (i32::from_be_bytes(*prefix).max(0) as usize).min(OWN_BUFFER_BYTES),
            None => 64,
        };
        if self.chunk.capacity() < needed.max(had + 1) {
            let fresh = if self.probing { PROBE_BYTES } else { CHUNK_BYTES };
            if had == 0 {
                let spare = if self.probing { None } else { SPARE_CHUNK.take() };
                self.chunk = spare.unwrap_or_else(|| BytesMut::with_capacity(fresh));
            } else {
                self.chunk.reserve(needed.max(fresh) - had);
            }
        }
    }

    /// Moves the content of a nearly empty chunk to an allocation of its own size.
    fn recycle_chunk(&mut self) {
        if self.chunk.len() <= SMALL_READ_BYTES && self.chunk.capacity() == CHUNK_BYTES {
            let content = copy_small(&self.chunk);
            let mut spare = std::mem::replace(&mut self.chunk, content);
            spare.clear();
            SPARE_CHUNK.set(Some(spare));
        }
    }
}

fn copy_small(bytes: &[u8]) -> BytesMut {
    if bytes.len() > TINY_READ_BYTES {
        return BytesMut::from(bytes);
    }
    let mut buffer = TINY_BUFFER.take().unwrap_or_default();
    if !buffer.try_reclaim(bytes.len()) {
        buffer = BytesMut::with_capacity(TINY_READ_BYTES);
    }
    buffer.extend_from_slice(bytes);
    let copy = buffer.split();
    TINY_BUFFER.set(Some(buffer));
    copy
}

fn receive(stream: &mut Transport, spare: &mut [MaybeUninit<u8>], wanted: usize) -> io::Result<usize> {
    let wanted = wanted.min(spare.len());
    stream.try_read(&mut spare[..wanted])
}
