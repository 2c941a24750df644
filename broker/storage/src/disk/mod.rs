//! The blocking file system interface behind all storage I/O, implemented by [`FsDisk`] and by the
//! fault-injecting [`crate::sim_disk::SimDisk`].
//!
//! Implementations guarantee only the following, which the conformance tests check:
//! - `sync_data` makes all earlier writes to a file durable;
//! - `sync_dir` makes a directory's entries durable;
//! - `rename` replaces its target atomically.

mod capabilities;
mod fs;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
mod mapping;
mod mounts;
#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(target_os = "linux", expect(dead_code, reason = "compiled only to be checked"))]
mod portable;

pub use capabilities::{CacheTest, Capabilities, Completed, DeviceCounters, DeviceWork};
pub use fs::FsDisk;
#[cfg(target_os = "linux")]
use linux as system;
pub use mounts::Mounts;
#[cfg(not(target_os = "linux"))]
use portable as system;

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The file name. Names that are not UTF-8 are omitted from listings.
    pub name: String,
    pub is_dir: bool,
    /// The file size, or 0 for a directory.
    pub len_bytes: u64,
    /// The modification time in milliseconds since the Unix epoch, or 0 if unknown.
    pub modified_ms: i64,
}

/// How many more files the process should open.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Descriptors {
    #[default]
    Ample,
    /// A file that is opened now is closed after each use.
    Scarce,
    /// In addition, a fetch leaves out the partitions that would need another file, unless it has no records yet.
    Exhausted,
}

/// An exclusive file lock, released on drop.
pub trait DiskLock: Send + Sync + Debug {}

/// Path-based operations on a file system.
pub trait Disk: Send + Sync + Debug {
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates a file or truncates an existing one.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file or directory, replacing a file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory. Fails if it exists or its parent does not.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and its missing parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The entries of a directory, in no particular order. A symbolic link is described by its target.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Fails if the answer is unknown, as without the permission to search the parent.
    fn try_exists(&self, path: &Path) -> io::Result<bool>;
    fn is_link(&self, _path: &Path) -> bool {
        false
    }
    /// Makes the directory's entries durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// The available and total bytes of the volume that contains `path`. Fails with `Unsupported` if it has no size.
    fn space_bytes(&self, path: &Path) -> io::Result<(u64, u64)>;
    /// The number of files that can still be created on that volume; `None` if it sets no limit.
    fn free_inodes(&self, _path: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }
    /// The mount points at or above `path`, which need not exist.
    fn mounts_above(&self, _path: &Path) -> io::Result<Mounts> {
        Ok(Mounts::default())
    }
    /// Locks a file exclusively, creating it if necessary. Fails with `WouldBlock` if it is already locked.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;

    /// Syncs the whole file system that holds `dir`, which is much cheaper than syncing many small files one
    /// by one. Returns false, having done nothing, where that does not guarantee durability. A file counts as
    /// synced only if [`DiskFile::check_writeback`] succeeds afterwards.
    fn sync_volume(&self, dir: &Path) -> io::Result<bool>;

    /// A text that stays the same during one boot as long as an unchanged file keeps its page cache. A copy
    /// has another, and so has the file itself after its file system was mounted again, where that is visible.
    fn identity(&self, _path: &Path) -> io::Result<String> {
        Ok(String::new())
    }

    /// Like [`Self::open`], but fails with `WouldBlock` instead of reading a directory from the device.
    fn open_cached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    /// Finds out what the file system can do, by reading a file that is not empty. It needs no free space.
    fn probe(&self, _sample: &Path) -> io::Result<Capabilities> {
        Ok(Capabilities::default())
    }

    /// True while a call below `path` has been overdue for seconds. Periodic work then skips that directory.
    fn is_hung(&self, _path: &Path) -> bool {
        false
    }

    fn descriptors(&self) -> Descriptors {
        Descriptors::Ample
    }

    /// Gives a file a second name on the same file system, if that supports it.
    fn hard_link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read_all(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path)?;
        let mut content = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        let read = read_full_at(&*file, &mut content, 0)?;
        content.truncate(read);
        Ok(content)
    }
}

/// An open file with positional I/O and no cursor.
pub trait DiskFile: Send + Sync + Debug {
    /// Reads up to `buffer.len()` bytes; 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Like [`Self::read_at`], but fails with `WouldBlock` instead of waiting for the device, and with
    /// `Unsupported` if the file system cannot tell.
    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(buffer, position)
    }
    /// True if the page cache has all the bytes of `range` that exist. See [`CacheTest::Mapping`].
    fn is_cached(&self, _range: Range<u64>) -> io::Result<bool> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Reads these bytes into the page cache without blocking writes. An error is left for a read to find.
    fn load(&self, _range: Range<u64>) {}
    /// Writes all slices contiguously. On error any prefix may have been written.
    fn write_all_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Makes all earlier writes durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Fails if writing this file back to the device has failed since its last sync.
    fn check_writeback(&self) -> io::Result<()> {
        Ok(())
    }

    /// Advises the page cache to drop its clean copy of these bytes.
    fn evict(&self, _range: Range<u64>) {}

    /// Truncates the file or extends it with zeros.
    fn set_len(&self, len_bytes: u64) -> io::Result<()>;
    /// Extends the file to `len_bytes` and allocates its blocks.
    fn allocate(&self, len_bytes: u64) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// The descriptor for `sendfile`, if there is one. It is valid for the lifetime of `self`.
    fn raw_fd(&self) -> Option<RawFd>;
}

/// True if the kernel, a sandbox or the file system does not offer an optional call. That says nothing about the disk.
pub fn is_unsupported(error: &io::Error) -> bool {
    // Seccomp profiles answer with `EPERM`, and file systems without an operation with `EINVAL`.
    error.kind() == io::ErrorKind::Unsupported
        || matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EOPNOTSUPP | libc::EINVAL | libc::EPERM))
}

/// Reads until `buffer` is full or the file ends, and returns the number of bytes read.
pub fn read_full_at(file: &dyn DiskFile, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], position + filled as u64) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

pub fn write_all_at(file: &dyn DiskFile, bytes: &[u8], position: u64) -> io::Result<()> {
    file.write_all_at(&[IoSlice::new(bytes)], position)
}

/// The read-only content of a [`crate::LogSlice`] that is in no segment.
#[derive(Debug)]
pub struct MemoryFile(pub Vec<u8>);

impl DiskFile for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        io::Read::read(&mut self.0.get(position as usize..).unwrap_or_default(), buffer)
    }
    fn write_all_at(&self, _slices: &[IoSlice<'_>], _position: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
    fn set_len(&self, _len_bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn allocate(&self, _len_bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }
    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
