//! The disk as a broker sees it, which fails the run if it would stall a thread that serves connections.
//!
//! While a volume is slow, its page cache holds only what has been read since, and every write waits. A write cannot
//! know that in advance, so the first one is rescued as by the pool's watchdog. The following ones must hand off.

use crate::process::Volume;
use crate::scenario::LOG_DIRS;
use crate::system::now_ms;
use ottla_runtime::simulated::ThreadRole;
use ottla_storage::{DirEntry, Disk, DiskFile, DiskLock};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::Arc;

const PAGE_BYTES: u64 = 4_096;
/// The watchdog may be needed once in this time for each directory.
const RESCUE_INTERVAL_MS: u64 = 900;

#[derive(Debug, Clone)]
pub struct CheckedDisk {
    volume: Volume,
    rescued_at_ms: Arc<Mutex<BTreeMap<&'static str, u64>>>,
}

#[derive(Debug)]
struct CheckedFile {
    inner: Arc<dyn DiskFile>,
    disk: CheckedDisk,
    dir: &'static str,
    cached_pages: Mutex<BTreeSet<u64>>,
}

impl CheckedDisk {
    pub fn new(volume: Volume) -> Self {
        Self { volume, rescued_at_ms: Arc::default() }
    }

    fn wait(&self, call: &str) {
        assert_eq!(
            ThreadRole::current(),
            ThreadRole::Blocking,
            "{call} stalls a thread that serves connections"
        );
    }

    fn file(&self, path: &Path, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let dir = LOG_DIRS.into_iter().find(|dir| path.starts_with(dir)).unwrap_or_default();
        Arc::new(CheckedFile { inner, disk: self.clone(), dir, cached_pages: Mutex::default() })
    }
}

impl Disk for CheckedDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.wait("open");
        Ok(self.file(path, self.volume.disk.open(path)?))
    }

    fn open_cached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if self.volume.is_slow() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(self.file(path, self.volume.disk.open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.wait("create");
        Ok(self.file(path, self.volume.disk.create(path)?))
    }

    fn rename(&self, path: &Path, to: &Path) -> io::Result<()> {
        self.wait("rename");
        self.volume.disk.rename(path, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.wait("remove_file");
        self.volume.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.wait("remove_dir_all");
        self.volume.disk.remove_dir_all(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.wait("create_dir");
        self.volume.disk.create_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.wait("create_dir_all");
        self.volume.disk.create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.wait("sync_dir");
        self.volume.disk.sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.wait("list");
        self.volume.disk.list(path)
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        self.wait("exists");
        self.volume.disk.try_exists(path)
    }

    fn identity(&self, path: &Path) -> io::Result<String> {
        self.wait("identity");
        self.volume.disk.identity(path)
    }

    fn space_bytes(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.wait("space_bytes");
        self.volume.disk.space_bytes(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.wait("lock");
        self.volume.disk.lock(path)
    }

    fn sync_volume(&self, path: &Path) -> io::Result<bool> {
        self.wait("sync_volume");
        self.volume.disk.sync_volume(path)
    }
}

impl DiskFile for CheckedFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.wait("read");
        let read = self.inner.read_at(buffer, position)?;
        if self.disk.volume.is_slow() {
            self.cached_pages.lock().extend(position / PAGE_BYTES..=(position + read as u64) / PAGE_BYTES);
        }
        Ok(read)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        if !self.disk.volume.is_slow() {
            self.cached_pages.lock().clear();
            return self.inner.read_at(buffer, position);
        }
        if !self.cached_pages.lock().contains(&(position / PAGE_BYTES)) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let bytes = buffer.len().min((PAGE_BYTES - position % PAGE_BYTES) as usize);
        self.inner.read_at(&mut buffer[..bytes], position)
    }

    fn write_all_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        if ThreadRole::current() != ThreadRole::Serving {
            self.disk.wait("write");
        } else if self.disk.volume.is_slow() {
            let previous = self.disk.rescued_at_ms.lock().insert(self.dir, now_ms());
            assert!(
                previous.is_none_or(|at| now_ms() >= at + RESCUE_INTERVAL_MS),
                "writes to {} keep stalling a thread that serves connections",
                self.dir
            );
            ottla_runtime::hand_off();
        }
        self.inner.write_all_at(slices, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.wait("sync_data");
        self.inner.sync_data()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.disk.wait("set_len");
        self.inner.set_len(len_bytes)
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        self.disk.wait("allocate");
        self.inner.allocate(len_bytes)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
