//! The [`Disk`] implementation for real file systems.
//!
//! Syncs use the standard library, which also flushes the drive's cache on macOS (`F_FULLFSYNC`).

use super::{
    CacheTest, Capabilities, DirEntry, Disk, DiskFile, DiskLock, Mounts, is_unsupported, mounts, system,
};
use parking_lot::Mutex;
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

/// The maximum number of slices per `pwritev` call (`IOV_MAX`).
const MAX_SLICES: usize = 1_024;
const ZEROS_BYTES: usize = 64 << 10;

/// The host's real file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct FsDisk;

#[derive(Debug)]
struct FsFile {
    file: File,
    has_failed_sync: Mutex<bool>,
}

#[derive(Debug)]
#[expect(dead_code, reason = "held for its lock alone")]
struct FsLock(File);

impl DiskLock for FsLock {}

impl Disk for FsDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(FsFile::new(OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn open_cached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        match system::open_cached(path) {
            Ok(file) => Ok(Arc::new(FsFile::new(file))),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            Err(_) => self.open(path),
        }
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
        Ok(Arc::new(FsFile::new(file)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let metadata = match entry.metadata() {
                Ok(link) if link.is_symlink() => fs::metadata(entry.path()).unwrap_or(link),
                Ok(metadata) => metadata,
                // The file was removed between `readdir` and `stat`.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let is_dir = metadata.is_dir();
            let len_bytes = if is_dir { 0 } else { metadata.len() };
            let modified_ms = metadata.mtime() * 1_000 + metadata.mtime_nsec() / 1_000_000;
            entries.push(DirEntry { name, is_dir, len_bytes, modified_ms });
        }
        Ok(entries)
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        match path.try_exists() {
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(false),
            result => result,
        }
    }

    fn is_link(&self, path: &Path) -> bool {
        path.is_symlink()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all().map_err(|error| require("sync directories", error))
    }

    fn probe(&self, sample: &Path) -> io::Result<Capabilities> {
        let mut found = system::probe(&OpenOptions::new().read(true).write(true).open(sample)?)?;
        found.lacks.extend(match found.cache_test {
            CacheTest::Read | CacheTest::Needless => None,
            CacheTest::Mapping => Some("no RWF_NOWAIT, so cached records are found with mincore"),
            CacheTest::Missing => Some("no test for cached records, so they are read in the background"),
        });
        if found.device.is_none() && found.cache_test != CacheTest::Needless {
            found.lacks.push("no statistics of its device, so a hung read or sync may be noticed later");
        }
        if self.space_bytes(sample).is_err_and(|error| is_unsupported(&error)) {
            found.lacks.push("no size, so no space is reserved for a full volume");
        }
        Ok(found)
    }

    fn sync_volume(&self, dir: &Path) -> io::Result<bool> {
        system::sync_volume(dir)
    }

    fn identity(&self, path: &Path) -> io::Result<String> {
        let file = fs::metadata(path)?;
        let mount = system::mount_number(file.dev()).unwrap_or(0);
        // A restored file may have the inode of the original, but no tool can restore the time of its last change.
        Ok(format!("{}:{mount}:{}:{}.{}", file.dev(), file.ino(), file.ctime(), file.ctime_nsec()))
    }

    fn space_bytes(&self, path: &Path) -> io::Result<(u64, u64)> {
        let volume = rustix::fs::statvfs(path)?;
        if volume.f_blocks == 0 {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "the file system reports no size"));
        }
        let block_bytes = volume.f_frsize;
        Ok((volume.f_bavail.saturating_mul(block_bytes), volume.f_blocks.saturating_mul(block_bytes)))
    }

    fn free_inodes(&self, path: &Path) -> io::Result<Option<u64>> {
        let volume = rustix::fs::statvfs(path)?;
        Ok((volume.f_files > 0).then_some(volume.f_favail))
    }

    fn mounts_above(&self, path: &Path) -> io::Result<Mounts> {
        mounts::above(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(FsLock(file))),
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(error)) => Err(require("lock files", error)),
        }
    }
}

/// Tells a missing feature that has no safe replacement from a failed disk.
fn require(ability: &str, error: io::Error) -> io::Error {
    if !is_unsupported(&error) && error.raw_os_error() != Some(libc::ENOLCK) {
        return error;
    }
    let reason = format!("the file system cannot {ability} ({error}); use another one, such as ext4 or XFS");
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

/// Appends zeros, because `ftruncate` would leave a hole that occupies no space.
fn allocate_by_writing(file: &File, len_bytes: u64) -> io::Result<()> {
    let zeros = vec![0; ZEROS_BYTES];
    for position in (file.metadata()?.len()..len_bytes).step_by(ZEROS_BYTES) {
        let bytes = (len_bytes - position).min(ZEROS_BYTES as u64);
        file.write_all_at(&zeros[..bytes as usize], position)?;
    }
    Ok(())
}

impl FsFile {
    fn new(file: File) -> Self {
        system::skip_access_times(&file);
        Self { file, has_failed_sync: Mutex::new(false) }
    }

    /// Linux reports a writeback error only once per open file. Without this lock and flag, one of two threads
    /// that sync the same file would see a success although the data was dropped.
    fn sync_with(&self, sync: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        let mut has_failed = self.has_failed_sync.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync of this file failed"));
        }
        sync(&self.file).inspect_err(|_| *has_failed = true)
    }

    fn write_some_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let count = slices.len().min(MAX_SLICES);
        let offset = libc::off_t::try_from(position).map_err(io::Error::other)?;
        loop {
            // SAFETY: `IoSlice` has the layout of `iovec`, and `slices` holds at least `count` of them.
            let written = unsafe {
                libc::pwritev(self.file.as_raw_fd(), slices.as_ptr().cast(), count as libc::c_int, offset)
            };
            match usize::try_from(written) {
                Ok(0) if slices.iter().any(|slice| !slice.is_empty()) => {
                    return Err(io::ErrorKind::WriteZero.into());
                }
                Ok(written) => return Ok(written),
                Err(_) => {
                    let error = io::Error::last_os_error();
                    if error.kind() != io::ErrorKind::Interrupted {
                        return Err(error);
                    }
                }
            }
        }
    }
}

impl DiskFile for FsFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match system::read_cached_at(&self.file, buffer, position) {
            // Linux 5.9 and 5.10 may return 0 before the end.
            Ok(0) => self.read_at(buffer, position),
            Err(error) if is_unsupported(&error) => Err(io::ErrorKind::Unsupported.into()),
            read => read,
        }
    }

    fn is_cached(&self, range: Range<u64>) -> io::Result<bool> {
        let existing = range.start..range.end.min(self.len()?);
        Ok(existing.is_empty() || system::is_cached(&self.file, &existing)?)
    }

    fn load(&self, range: Range<u64>) {
        let _ = system::load(&self.file, &range);
    }

    fn write_all_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let total: usize = slices.iter().map(|slice| slice.len()).sum();
        let mut written = self.write_some_at(slices, position)?;
        if written == total {
            return Ok(());
        }
        // Short writes are rare: a signal, a full disk, or more than `IOV_MAX` slices.
        let mut rest = slices.to_vec();
        let mut rest = &mut rest[..];
        let mut last = written;
        while written < total {
            IoSlice::advance_slices(&mut rest, last);
            last = self.write_some_at(rest, position + written as u64)?;
            written += last;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync_with(File::sync_data)
    }

    fn check_writeback(&self) -> io::Result<()> {
        self.sync_with(|file| match system::check_writeback(file) {
            Err(error) if is_unsupported(&error) => file.sync_data(),
            checked => checked,
        })
    }

    fn evict(&self, range: Range<u64>) {
        system::evict(&self.file, range);
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.file.set_len(len_bytes)
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        match system::allocate(&self.file, len_bytes) {
            Err(error) if is_unsupported(&error) => allocate_by_writing(&self.file, len_bytes),
            allocated => allocated,
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn raw_fd(&self) -> Option<RawFd> {
        Some(self.file.as_raw_fd())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocation_by_writing_occupies_blocks_and_keeps_the_content() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"kept", 0).unwrap();
        allocate_by_writing(&file, 200_001).unwrap();
        allocate_by_writing(&file, 2).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.len(), 200_001);
        assert!(metadata.blocks() * 512 >= 200_001);
        let mut start = [1; 6];
        file.read_exact_at(&mut start, 0).unwrap();
        assert_eq!(&start, b"kept\0\0");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_load_caches_its_pages_and_may_reach_beyond_the_end() {
        let file = FsFile::new(tempfile::tempfile().unwrap());
        file.set_len(1_000_000).unwrap();
        assert!(!file.is_cached(900_001..1_100_000).unwrap());
        file.load(900_001..1_100_000);
        assert!(file.is_cached(900_001..1_100_000).unwrap());
        assert!(file.is_cached(2_000_000..2_000_001).unwrap());
    }
}
