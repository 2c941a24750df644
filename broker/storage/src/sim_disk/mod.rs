//! A deterministic in-memory disk with fault injection. It guarantees no more than [`Disk`] requires:
//! - in [`SimDisk::crash_machine`] each unsynced sector survives or not, depending on the seed, and a file
//!   that grew may keep its new length with zeros in place of lost data;
//! - directory changes form one journal per [`SimDisk::mount`], as in ext4 and XFS, and a crash keeps a
//!   prefix that includes everything covered by `sync_dir`;
//! - [`SimDisk::crash_process`] loses only the tail of a write in progress.
//!
//! [`SimDisk::crash_at`] stops the disk partway through a chosen operation. All calls then fail until one of
//! the two crashes is applied.

mod file;
mod state;

use crate::disk::{Descriptors, DirEntry, Disk, DiskFile, DiskLock};
use file::SimFile;
use parking_lot::Mutex;
use state::{Change, Node, State, subtree};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A handle to a simulated disk. Clones share the same state.
#[derive(Debug, Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    /// The number of times that the content was restored from a snapshot.
    restores: u64,
}

impl SimDisk {
    /// An empty disk whose random faults are determined by `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { state: Arc::new(Mutex::new(State::new(seed))), restores: 0 }
    }

    /// An independent disk with the same content and random state.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self { state: Arc::new(Mutex::new(self.state.lock().clone())), restores: self.restores }
    }

    /// A snapshot of the block device, which lacks a random part of the unsynced data.
    #[must_use]
    pub fn snapshot(&self) -> Self {
        let snapshot = Self { restores: self.restores + 1, ..self.copy() };
        snapshot.crash_machine();
        snapshot
    }

    /// Like [`Self::snapshot`], for a volume that is reverted without another mount, and so keeps its identity.
    #[must_use]
    pub fn snapshot_in_place(&self) -> Self {
        Self { restores: self.restores, ..self.snapshot() }
    }

    /// Mounts a separate file system at `root`. It has its own journal, and renames cannot cross it. Mounts
    /// must not be nested.
    pub fn mount(&self, root: &Path) {
        self.state.lock().mount(root);
    }

    /// The number of mutating operations attempted so far.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.state.lock().operations
    }

    /// Stops the disk after `operation` more mutating operations; 0 interrupts the next one.
    pub fn crash_at(&self, operation: u64) {
        let mut state = self.state.lock();
        state.stop_at = Some(state.operations + operation);
    }

    #[must_use]
    pub fn has_stopped(&self) -> bool {
        self.state.lock().stopped
    }

    /// Simulates a process crash: written data survives, while open files and locks become invalid.
    pub fn crash_process(&self) {
        self.state.lock().restart();
    }

    /// Simulates a power loss: synced data and a random part of the rest survive.
    pub fn crash_machine(&self) {
        let mut state = self.state.lock();
        state.lose_unsynced();
        state.restart();
    }

    /// Makes every call that needs a file descriptor fail with `EMFILE`, or work again; returns the previous
    /// state.
    pub fn exhaust_descriptors(&self, exhausted: bool) -> bool {
        std::mem::replace(&mut self.state.lock().is_out_of_descriptors, exhausted)
    }

    pub fn set_descriptors(&self, descriptors: Descriptors) {
        self.state.lock().descriptors = descriptors;
    }

    /// Makes syncs fail or work again. As on Linux, the pages of a failed sync stay readable but are marked
    /// clean, so a later sync succeeds without writing them.
    pub fn fail_syncs(&self, fail: bool) {
        self.state.lock().fail_syncs = fail;
    }

    /// True while syncs fail or file descriptors are exhausted.
    #[must_use]
    pub fn fails(&self) -> bool {
        let state = self.state.lock();
        state.fail_syncs || state.is_out_of_descriptors
    }

    /// Makes all operations under `path` fail with `EIO`.
    pub fn fail_path(&self, path: &Path) {
        self.state.lock().failing = Some(path.to_owned());
    }

    /// Fails one open, read, listing or existence check with the error number `errno`, after `reads` more have
    /// succeeded.
    pub fn fail_read_at(&self, reads: u64, errno: i32) {
        self.state.lock().read_failure.set(Some((reads, errno)));
    }

    /// Ends the effect of [`Self::fail_read_at`], and returns true if its failure has happened.
    pub fn end_read_failure(&self) -> bool {
        self.state.lock().read_failure.take().is_none()
    }

    /// Whether `path` exists, regardless of any fault.
    #[must_use]
    pub fn exists(&self, path: &Path) -> bool {
        self.state.lock().live.contains_key(path)
    }

    /// Ends the effect of [`Self::fail_path`].
    pub fn repair_path(&self) {
        self.state.lock().failing = None;
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, capacity_bytes: u64) {
        self.state.lock().capacity_bytes = capacity_bytes;
    }

    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.state.lock().used_bytes()
    }

    /// Flips a bit in both the cached and the durable content of a file.
    pub fn flip_bit(&self, path: &Path, position: u64, bit: u8) -> io::Result<()> {
        self.state.lock().flip_bit(path, position, bit)
    }
}

impl Disk for SimDisk {
    fn descriptors(&self) -> Descriptors {
        self.state.lock().descriptors
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let state = self.state.lock();
        state.check_readable(path)?;
        state.check_descriptors()?;
        match state.live.get(path) {
            Some(Node::File(id)) => Ok(SimFile::open(&self.state, &state, path, *id)),
            Some(Node::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.change(path)?;
        state.check_parent(path)?;
        state.check_descriptors()?;
        let id = match state.live.get(path) {
            Some(Node::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            Some(Node::File(id)) => {
                let id = *id;
                state.set_len(id, 0);
                id
            }
            None => {
                let id = state.new_file();
                state.apply(Change::Put(path.to_owned(), Node::File(id)));
                id
            }
        };
        Ok(SimFile::open(&self.state, &state, path, id))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.change(from)?;
        state.check_parent(to)?;
        if !state.live.contains_key(from) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let root = |path: &Path| path.parent().map(|dir| state.root_of(dir));
        if root(from) != root(to) {
            return Err(io::ErrorKind::CrossesDevices.into());
        }
        state.apply(Change::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.change(path)?;
        match state.live.get(path) {
            Some(Node::File(_)) => state.apply(Change::Remove(path.to_owned())),
            Some(Node::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            None => return Err(io::ErrorKind::NotFound.into()),
        }
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        let all: Vec<PathBuf> = subtree(&state.live, path).map(|(known, _)| known.clone()).collect();
        if all.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        for known in all.into_iter().rev() {
            state.change(&known)?;
            state.apply(Change::Remove(known));
        }
        Ok(())
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.change(path)?;
        state.check_parent(path)?;
        if state.live.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        state.apply(Change::Put(path.to_owned(), Node::Dir));
        Ok(())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let ancestors: Vec<&Path> = path.ancestors().collect();
        for dir in ancestors.into_iter().rev() {
            let exists = match self.state.lock().live.get(dir) {
                Some(Node::Dir) => true,
                Some(Node::File(_)) => return Err(io::ErrorKind::NotADirectory.into()),
                None => dir.parent().is_none() || dir.as_os_str().is_empty(),
            };
            if !exists {
                self.create_dir(dir)?;
            }
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let state = self.state.lock();
        state.check_readable(path)?;
        if !matches!(state.live.get(path), Some(Node::Dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let children = subtree(&state.live, path).filter(|(known, _)| known.parent() == Some(path));
        Ok(children
            .filter_map(|(known, node)| {
                let name = known.file_name()?.to_str()?.to_owned();
                let len_bytes = match node {
                    Node::File(id) => state.files[*id].len(),
                    Node::Dir => 0,
                };
                Some(DirEntry { name, is_dir: *node == Node::Dir, len_bytes, modified_ms: 0 })
            })
            .collect())
    }

    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        self.state.lock().check_readable(path)?;
        Ok(self.exists(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.change(path)?;
        state.check_descriptors()?;
        state.check_sync()?;
        state.sync_dir(path);
        Ok(())
    }

    fn sync_volume(&self, dir: &Path) -> io::Result<bool> {
        let mut state = self.state.lock();
        state.check_descriptors()?;
        state.change(dir)?;
        state.check_sync()?;
        state.sync_volume(dir);
        Ok(true)
    }

    fn identity(&self, _path: &Path) -> io::Result<String> {
        ottla_types::fail_point!("trust-restored-volume", return Ok(String::new()));
        Ok(self.restores.to_string())
    }

    fn space_bytes(&self, path: &Path) -> io::Result<(u64, u64)> {
        let state = self.state.lock();
        state.check_readable(path)?;
        Ok((state.free_bytes(), state.capacity_bytes))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        if !self.exists(path) {
            self.create(path)?;
        }
        let mut state = self.state.lock();
        if !state.locks.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let generation = state.generation;
        Ok(Box::new(SimLock { state: Arc::clone(&self.state), path: path.to_owned(), generation }))
    }
}

#[derive(Debug)]
struct SimLock {
    state: Arc<Mutex<State>>,
    path: PathBuf,
    generation: u64,
}

impl DiskLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        if state.generation == self.generation {
            state.locks.remove(&self.path);
        }
    }
}
