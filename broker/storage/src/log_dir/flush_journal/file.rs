//! The file format of the flush journal. Integers are big-endian.
//!
//! ```text
//! file  = salt:16 frame* 0*
//! frame = length:u32 crc:u32 entry*          the CRC-32C covers the salt and the entries
//! entry = name_length:u16 name position:u64 length:u32 bytes
//! ```
//!
//! The salt is random. Some file systems expose old blocks at the end of a file after a power loss, and frames of
//! a deleted journal must not be valid there. A journal's successor has the next higher salt.
//!
//! Frames overwrite zeros that were written ahead, because the sync of a file that has grown must also write its size.

use super::{MAX_TAIL_BYTES, Tail};
use crate::disk::{Disk, DiskFile, read_full_at, write_all_at};
use crate::error::{DiskError, IoContext};
use crate::names::{FLUSH_JOURNAL, NEXT_FLUSH_JOURNAL};
use bytes::{Buf, BufMut};
use ottla_records::crc32c_parts;
use ottla_types::{TimestampMs, random_uuid};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const SALT_BYTES: usize = 16;
const FRAME_HEADER_BYTES: usize = 8;
/// A frame ends with the entry that reaches this size, which bounds the memory for writing and reading.
const FRAME_BYTES: usize = 64 << 10;
/// Zeros are written in pieces of this size. The page cache would keep a larger one as a unit that is slow to sync.
static ZEROS: [u8; 16 << 10] = [0; _];
const MAX_BYTES_AHEAD: u64 = 256 << 10;
/// For a larger append, as many zeros cost more than the update of the file's size.
const SMALL_APPEND_BYTES: u64 = 32 << 10;

/// Bytes that belong at `position` of the segment `name`.
pub(super) struct Entry<'a> {
    pub(super) name: &'a str,
    pub(super) position: u64,
    pub(super) bytes: &'a [u8],
}

impl<'a> Entry<'a> {
    fn decode(frame: &mut &'a [u8]) -> Option<Self> {
        let name_length = usize::from(frame.try_get_u16().ok()?);
        let name = str::from_utf8(frame.split_off(..name_length)?).ok()?;
        let position = frame.try_get_u64().ok()?;
        let length = frame.try_get_u32().ok()? as usize;
        Some(Self { name, position, bytes: frame.split_off(..length)? })
    }
}

fn encode_entry(tail: &Tail<'_>, frame: &mut Vec<u8>) -> io::Result<()> {
    let length = (tail.range.end - tail.range.start) as usize;
    assert!(length as u64 <= MAX_TAIL_BYTES, "a tail of {length} bytes is too large for the flush journal");
    frame.put_u16(tail.name.len() as u16);
    frame.put_slice(tail.name.as_bytes());
    frame.put_u64(tail.range.start);
    frame.put_u32(length as u32);
    let start = frame.len();
    frame.resize(start + length, 0);
    if read_full_at(&**tail.file, &mut frame[start..], tail.range.start)? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

#[derive(Debug)]
pub(super) struct JournalFile {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    salt: [u8; SALT_BYTES],
    /// The end of the last frame.
    len_bytes: u64,
    /// The end of the zeros.
    allocated_bytes: u64,
    /// The wall clock when maintenance first found this file.
    pub(super) first_seen: Option<TimestampMs>,
}

impl JournalFile {
    /// Durably creates a journal without frames in the log directory `dir`.
    pub(super) fn create(disk: &dyn Disk, dir: &Path) -> Result<Self, DiskError> {
        Self::create_at(disk, dir, FLUSH_JOURNAL, random_uuid().into_bytes())
    }

    /// Durably creates the journal that continues this one.
    pub(super) fn create_successor(&self, disk: &dyn Disk, dir: &Path) -> Result<Self, DiskError> {
        Self::create_at(disk, dir, NEXT_FLUSH_JOURNAL, self.next_salt())
    }

    fn next_salt(&self) -> [u8; SALT_BYTES] {
        u128::from_be_bytes(self.salt).wrapping_add(1).to_be_bytes()
    }

    fn create_at(disk: &dyn Disk, dir: &Path, name: &str, salt: [u8; SALT_BYTES]) -> Result<Self, DiskError> {
        let path = dir.join(name);
        let file = disk.create(&path).during("create", &path)?;
        write_all_at(&*file, &salt, 0).and_then(|()| file.sync_data()).during("write", &path)?;
        disk.sync_dir(dir).during("sync", dir)?;
        Ok(Self::new(path, file, salt))
    }

    fn new(path: PathBuf, file: Arc<dyn DiskFile>, salt: [u8; SALT_BYTES]) -> Self {
        Self { path, file, salt, len_bytes: SALT_BYTES as u64, allocated_bytes: 0, first_seen: None }
    }

    /// Opens a journal that the previous process left in `dir`, if any, to read or delete it.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, name: &str) -> Result<Option<Self>, DiskError> {
        let path = dir.join(name);
        let file = match disk.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.during("open", &path)?,
        };
        let mut salt = [0; SALT_BYTES];
        read_full_at(&*file, &mut salt, 0).during("read", &path)?;
        Ok(Some(Self::new(path, file, salt)))
    }

    pub(super) fn continues(&self, earlier: &Self) -> bool {
        self.salt == earlier.next_salt()
    }

    /// Durably takes the name of `earlier`, whose entries are discarded.
    pub(super) fn replace(&mut self, disk: &dyn Disk, dir: &Path, earlier: &Self) -> Result<(), DiskError> {
        assert!(self.continues(earlier), "a flush journal replaces only its predecessor");
        disk.rename(&self.path, &earlier.path).during("rename", &self.path)?;
        self.path.clone_from(&earlier.path);
        disk.sync_dir(dir).during("sync", dir)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len_bytes == SALT_BYTES as u64
    }

    pub(super) fn len_bytes(&self) -> u64 {
        self.len_bytes
    }

    /// Copies `tails` from their segments to the end of the journal, without a sync.
    pub(super) fn append(&mut self, tails: &[Tail<'_>]) -> Result<(), DiskError> {
        let (start, mut frame) = (self.len_bytes, Vec::new());
        for (index, tail) in tails.iter().enumerate() {
            encode_entry(tail, &mut frame).during("read", Path::new(tail.name))?;
            if frame.len() >= FRAME_BYTES || index + 1 == tails.len() {
                let header = [frame.len() as u32, crc32c_parts(&[&self.salt, &frame])].map(u32::to_be_bytes);
                let slices = [IoSlice::new(header.as_flattened()), IoSlice::new(&frame)];
                self.file.write_all_at(&slices, self.len_bytes).during("append to", &self.path)?;
                self.len_bytes += (FRAME_HEADER_BYTES + frame.len()) as u64;
                frame.clear();
            }
        }
        if self.len_bytes > self.allocated_bytes && self.len_bytes - start <= SMALL_APPEND_BYTES {
            self.write_ahead().during("append to", &self.path)?;
        }
        Ok(())
    }

    fn write_ahead(&mut self) -> io::Result<()> {
        self.allocated_bytes = self.len_bytes;
        while self.allocated_bytes < self.len_bytes + self.len_bytes.min(MAX_BYTES_AHEAD) {
            write_all_at(&*self.file, &ZEROS, self.allocated_bytes)?;
            self.allocated_bytes += ZEROS.len() as u64;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<(), DiskError> {
        self.file.sync_data().during("sync", &self.path)
    }

    /// Visits the entries in order, up to the first invalid frame. Returns the position of that frame.
    pub(super) fn for_each_entry(
        &self,
        mut visit: impl FnMut(Entry<'_>) -> Result<(), DiskError>,
    ) -> Result<u64, DiskError> {
        let mut position = SALT_BYTES as u64;
        while let Some(frame) = self.read_frame(position).during("read", &self.path)? {
            let mut rest = &frame[..];
            std::iter::from_fn(|| Entry::decode(&mut rest)).try_for_each(&mut visit)?;
            position += (FRAME_HEADER_BYTES + frame.len()) as u64;
        }
        Ok(position)
    }

    fn read_frame(&self, position: u64) -> io::Result<Option<Vec<u8>>> {
        let mut header = [[0; 4]; 2];
        read_full_at(&*self.file, header.as_flattened_mut(), position)?;
        let [length, crc] = header.map(u32::from_be_bytes);
        if !(1..=2 * FRAME_BYTES).contains(&(length as usize)) {
            return Ok(None);
        }
        let mut frame = vec![0; length as usize];
        let read = read_full_at(&*self.file, &mut frame, position + FRAME_HEADER_BYTES as u64)?;
        Ok((read == frame.len() && crc32c_parts(&[&self.salt, &frame]) == crc).then_some(frame))
    }

    /// Durably discards all entries and removes the file.
    pub(super) fn delete(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        // Removing the file and syncing the directory is not enough. If the process were killed in between, the
        // next one would see no journal and truncate logs, and a power loss could then restore the journal.
        self.file.set_len(0).and_then(|()| self.file.sync_data()).during("truncate", &self.path)?;
        match disk.remove_file(&self.path) {
            // A successor that has taken the journal's name was removed together with it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.during("remove", &self.path),
        }
    }
}
