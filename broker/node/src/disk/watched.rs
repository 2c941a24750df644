//! A [`Disk`] that hands its thread off before every call that is known to wait for the device.
//!
//! Reads and opens try the kernel's caches first. Within [`cache_only::attempt`] they go no further.

use super::activity::Operation::{Metadata, Read, Sync, Write};
use super::cached_pages::CachedPages;
use super::open_files::Counted;
use super::{DirActivities, DirActivity};
use ottla_runtime::clock;
use ottla_storage::{
    CacheTest, Capabilities, Descriptors, DirEntry, Disk, DiskFile, DiskLock, cache_only, read_full_at,
};
use ottla_types::fail_point;
use std::io::ErrorKind::{Unsupported, WouldBlock};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct WatchedDisk {
    pub inner: Arc<dyn Disk>,
    pub dirs: DirActivities,
}

#[derive(Debug, Clone)]
struct WatchedFile {
    inner: Arc<dyn DiskFile>,
    dir: Arc<DirActivity>,
    /// Exists only where each test of the cache needs a mapping.
    cached_pages: Option<Arc<CachedPages>>,
    _counted: Counted,
}

impl WatchedDisk {
    fn watch(&self, inner: Arc<dyn DiskFile>, dir: Arc<DirActivity>) -> Arc<dyn DiskFile> {
        let cached_pages = (dir.cache_test() == CacheTest::Mapping).then(Arc::default);
        Arc::new(WatchedFile { inner, dir, cached_pages, _counted: self.dirs.open_files.add() })
    }
}

impl WatchedFile {
    fn test_pages(&self, range: Range<u64>) -> io::Result<bool> {
        let Some(known) = &self.cached_pages else { return self.inner.is_cached(range) };
        if known.contains(&range, clock::recent()) {
            return Ok(true);
        }
        let is_cached = self.inner.is_cached(range.clone())?;
        if is_cached {
            known.insert(&range, clock::recent());
        }
        Ok(is_cached)
    }
}

impl Disk for WatchedDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let dir = self.dirs.of(path).clone();
        let inner = match dir.cached(Metadata, || self.inner.open_cached(path)) {
            Err(error) if error.kind() == WouldBlock && cache_only::is_attempting() => {
                let (disk, path) = (self.clone(), path.to_owned());
                Err(cache_only::miss(move || {
                    disk.open(&path).is_ok() && disk.inner.open_cached(&path).is_ok()
                }))
            }
            Err(error) if error.kind() == WouldBlock => dir.waiting(Read, || self.inner.open(path)),
            opened => opened,
        }?;
        Ok(self.watch(inner, dir))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let dir = self.dirs.of(path).clone();
        let inner = dir.brief(Metadata, || self.inner.create(path))?;
        Ok(self.watch(inner, dir))
    }

    fn probe(&self, sample: &Path) -> io::Result<Capabilities> {
        self.dirs.of(sample).waiting(Read, || self.inner.probe(sample))
    }

    fn descriptors(&self) -> Descriptors {
        self.dirs.open_files.descriptors()
    }

    fn is_hung(&self, path: &Path) -> bool {
        self.dirs.of(path).is_hung()
    }

    fn rename(&self, path: &Path, to: &Path) -> io::Result<()> {
        self.dirs.of(path).brief(Metadata, || self.inner.rename(path, to))
    }

    fn hard_link(&self, path: &Path, to: &Path) -> io::Result<()> {
        self.dirs.of(path).waiting(Metadata, || self.inner.hard_link(path, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.dirs.of(path).waiting(Metadata, || self.inner.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.dirs.of(path).waiting(Metadata, || self.inner.remove_dir_all(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.dirs.of(path).brief(Metadata, || self.inner.create_dir(path))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.dirs.of(path).waiting(Metadata, || self.inner.create_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.dirs.of(path).waiting(Metadata, || self.inner.list(path))
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        self.dirs.of(path).waiting(Metadata, || self.inner.try_exists(path))
    }

    fn mounts_above(&self, path: &Path) -> io::Result<ottla_storage::Mounts> {
        self.inner.mounts_above(path)
    }

    fn free_inodes(&self, path: &Path) -> io::Result<Option<u64>> {
        self.dirs.of(path).waiting(Metadata, || self.inner.free_inodes(path))
    }

    fn is_link(&self, path: &Path) -> bool {
        self.dirs.of(path).waiting(Metadata, || self.inner.is_link(path))
    }

    fn identity(&self, path: &Path) -> io::Result<String> {
        self.dirs.of(path).waiting(Metadata, || self.inner.identity(path))
    }

    fn space_bytes(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.dirs.of(path).waiting(Metadata, || self.inner.space_bytes(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.dirs.of(path).waiting(Metadata, || self.inner.lock(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.dirs.of(path).waiting(Sync, || self.inner.sync_dir(path))
    }

    fn sync_volume(&self, path: &Path) -> io::Result<bool> {
        self.dirs.of(path).waiting(Sync, || self.inner.sync_volume(path))
    }
}

impl DiskFile for WatchedFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        fail_point!("read-on-serving-thread", return self.inner.read_at(buffer, position));
        let is_attempting = cache_only::is_attempting();
        let loads_first = self.dir.reads_block_writes();
        if is_attempting || loads_first || ottla_runtime::is_serving() {
            match self.read_cached_at(buffer, position) {
                Err(error) if error.kind() == WouldBlock && is_attempting => {
                    let file = self.clone();
                    let bytes = buffer.len();
                    return Err(cache_only::miss(move || {
                        read_full_at(&file, &mut vec![0; bytes], position).is_ok()
                    }));
                }
                // An attempt must wait too if the file system cannot tell, because no load would change that answer.
                Err(error) if matches!(error.kind(), WouldBlock | Unsupported) => {}
                read => return read,
            }
        }
        self.dir.waiting(Read, || {
            if loads_first {
                self.inner.load(position..position + buffer.len() as u64);
            }
            self.inner.read_at(buffer, position)
        })
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.dir.cached(Read, || match self.dir.cache_test() {
            CacheTest::Read => self.inner.read_cached_at(buffer, position),
            CacheTest::Mapping => match self.test_pages(position..position + buffer.len() as u64) {
                Ok(true) => self.inner.read_at(buffer, position),
                Ok(false) => Err(WouldBlock.into()),
                // A refused mapping is no fault of the disk.
                Err(_) => Err(Unsupported.into()),
            },
            CacheTest::Needless => self.inner.read_at(buffer, position),
            CacheTest::Missing => Err(Unsupported.into()),
        })
    }

    fn is_cached(&self, range: Range<u64>) -> io::Result<bool> {
        if !self.dir.tests_ranges() {
            return Err(Unsupported.into());
        }
        self.dir.cached(Read, || self.test_pages(range))
    }

    fn load(&self, range: Range<u64>) {
        self.dir.waiting(Read, || self.inner.load(range));
    }

    fn write_all_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        self.dir.writing(bytes, || self.inner.write_all_at(slices, position))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.dir.waiting(Sync, || self.inner.sync_data())
    }

    fn check_writeback(&self) -> io::Result<()> {
        self.dir.waiting(Sync, || self.inner.check_writeback())
    }

    fn evict(&self, range: Range<u64>) {
        self.dir.waiting(Metadata, || self.inner.evict(range))
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.dir.waiting(Write, || self.inner.set_len(len_bytes))
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        self.dir.waiting(Write, || self.inner.allocate(len_bytes))
    }

    fn len(&self) -> io::Result<u64> {
        self.dir.cached(Metadata, || self.inner.len())
    }

    fn raw_fd(&self) -> Option<RawFd> {
        self.inner.raw_fd()
    }
}
