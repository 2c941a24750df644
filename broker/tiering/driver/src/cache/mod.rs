//! Downloads objects for readers, who share each download. A file in the cache is sent like a segment.
//!
//! Without room on the volume, a few objects are kept in memory, so that a full disk only slows the readers down.

mod chunks;
mod object;
mod room;

pub(super) use object::CachedObject;

use super::remote_log::RemoteLog;
use super::{blocking, pace};
use bytes::Bytes;
use chunks::ChunksBuilder;
use object::Content;
use ottla_bucket::TierError;
use ottla_bucket::manifest::Entry;
use ottla_bucket::names::Folder;
use ottla_bucket::object::Download;
use ottla_node::metrics::Exposition;
use ottla_node::process::clock::Clock;
use ottla_replication::replicas::quota::Quota;
use ottla_replication::replicas::read::CachePriority;
use ottla_storage::{Disk, LogSlice, MemoryFile};
use ottla_types::Offset;
use parking_lot::Mutex;
use room::{Room, Size, Urgency};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

const WRITE_BYTES: usize = 512 << 10;
const MAX_WRITE_PIECES: usize = 64;
/// The buffers of one download.
const DOWNLOAD_BYTES: usize = 2 * WRITE_BYTES;
/// The least memory that an object counts for, which bounds their number.
const OBJECT_BYTES: u64 = 4 << 10;
const ROOM_CHECK: Duration = Duration::from_millis(10);
/// After a failed write, the volume is left alone for this long.
const DISK_PAUSE_MS: u64 = 30_000;

/// The serial of a [`RemoteLog`], and the base offset of an object.
type Key = (u64, Offset);
type Outcome = Result<Arc<CachedObject>, TierError>;

#[derive(Debug)]
enum Slot {
    Loading(watch::Receiver<Option<Outcome>>),
    Ready { object: Arc<CachedObject>, served_bytes: u64 },
}

#[derive(Debug)]
struct State {
    slots: BTreeMap<Key, Slot>,
    room: Room<Key>,
    dir: PathBuf,
    disk_paused_until_ms: u64,
    reads: u64,
    downloads: u64,
}

/// The right to begin a download.
struct Reservation {
    /// `None` keeps the object in memory.
    path: Option<PathBuf>,
    size: Size,
}

#[derive(Debug)]
pub(super) struct Cache {
    disk: Arc<dyn Disk>,
    clock: Clock,
    state: Mutex<State>,
    /// The queue of the downloads that wait for room.
    admission: tokio::sync::Mutex<()>,
    downloads: Arc<Semaphore>,
    pub quota: Quota,
    /// The most memory that the cache and its downloads use.
    pub memory_bytes: usize,
}

impl Cache {
    pub fn new(disk: Arc<dyn Disk>, clock: Clock, memory_limit_bytes: usize) -> Arc<Self> {
        let downloads = (memory_limit_bytes / 48 / DOWNLOAD_BYTES).clamp(3, 32);
        let kept_bytes = (memory_limit_bytes / 48).min(64 << 20);
        let room = Room::new(Size { disk_bytes: 0, memory_bytes: kept_bytes as u64 });
        let state = State {
            slots: BTreeMap::new(),
            room,
            dir: PathBuf::new(),
            disk_paused_until_ms: 0,
            reads: 0,
            downloads: 0,
        };
        Arc::new(Self {
            disk,
            clock,
            state: Mutex::new(state),
            admission: tokio::sync::Mutex::default(),
            downloads: Arc::new(Semaphore::new(downloads)),
            quota: Quota::default(),
            memory_bytes: kept_bytes + downloads * DOWNLOAD_BYTES,
        })
    }

    /// Applies a change, and drops the objects that it has evicted on a thread that may wait for the disk.
    fn update<T>(&self, change: impl FnOnce(&mut State, u64) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state, self.clock.now_ms());
        let evicted = std::mem::take(&mut state.room.evicted);
        let slots: Vec<Slot> = evicted.iter().filter_map(|key| state.slots.remove(key)).collect();
        drop(state);
        if !slots.is_empty() {
            ottla_runtime::spawn_blocking(move || drop(slots));
        }
        result
    }

    pub fn disk_bytes(&self) -> u64 {
        self.state.lock().room.used.disk_bytes
    }

    pub fn resize(&self, dir: PathBuf, disk_bytes: u64) {
        self.update(|state, now_ms| {
            if state.dir != dir {
                state.room.resize(0, now_ms);
                state.dir = dir;
            }
            state.room.resize(disk_bytes, now_ms);
        });
    }

    pub fn get(&self, log: &RemoteLog, offset: Offset) -> Option<Arc<CachedObject>> {
        match self.state.lock().slots.range((log.serial, 0)..=(log.serial, offset)).next_back()? {
            (_, Slot::Ready { object, .. }) if offset < object.entry.end_offset => Some(object.clone()),
            _ => None,
        }
    }

    /// Returns true when an eighth of the object has been served, which suggests a sequential reader.
    pub fn note_read(
        &self,
        log: &RemoteLog,
        entry: &Entry,
        slice: &LogSlice,
        priority: CachePriority,
    ) -> bool {
        let key = (log.serial, entry.base_offset);
        self.update(|state, now_ms| {
            state.reads += 1;
            state.room.note_read(key, slice.next_offset >= entry.end_offset, priority, now_ms);
            let Some(Slot::Ready { served_bytes, .. }) = state.slots.get_mut(&key) else { return false };
            let before = *served_bytes;
            *served_bytes += slice.bytes;
            (before..*served_bytes).contains(&(entry.data_bytes / 8))
        })
    }

    /// Drops an object whose file cannot be read.
    pub fn discard(&self, log: &RemoteLog, unreadable: &Arc<CachedObject>) {
        let key = (log.serial, unreadable.entry.base_offset);
        self.update(|state, _| {
            if matches!(state.slots.get(&key), Some(Slot::Ready { object, .. }) if Arc::ptr_eq(object, unreadable)) {
                state.room.evict(key);
            }
        });
    }

    pub async fn load(self: &Arc<Self>, log: &RemoteLog, entry: Entry, priority: CachePriority) -> Outcome {
        let key = (log.serial, entry.base_offset);
        loop {
            let mut outcome = {
                let mut state = self.state.lock();
                state.room.note_read(key, false, priority, self.clock.now_ms());
                match state.slots.get(&key) {
                    Some(Slot::Ready { object, .. }) => watch::channel(Some(Ok(object.clone()))).1,
                    Some(Slot::Loading(outcome)) => outcome.clone(),
                    None => self.begin(&mut state, log, entry, priority, None),
                }
            };
            let loaded = outcome.wait_for(Option::is_some).await.map_err(TierError::unavailable)?.clone();
            let object = loaded.expect("the wait has ended with an outcome")?;
            // A follower that was behind has cut the entry of an earlier view at the end of its own log.
            if object.entry.end_offset >= entry.end_offset {
                return Ok(object);
            }
            self.discard(log, &object);
        }
    }

    /// Begins a download unless that would delay a reader. Returns false if the cache is busy.
    pub fn load_ahead(self: &Arc<Self>, log: &RemoteLog, entry: Entry, priority: CachePriority) -> bool {
        let key = (log.serial, entry.base_offset);
        self.update(|state, now_ms| {
            if state.slots.contains_key(&key) {
                return true;
            }
            let Ok(_first_in_queue) = self.admission.try_lock() else { return false };
            let Ok(permit) = self.downloads.clone().try_acquire_owned() else { return false };
            let Some(reservation) = state.reserve(key, &entry, Urgency::ReadAhead, priority, now_ms) else {
                return false;
            };
            self.begin(state, log, entry, priority, Some((reservation, permit)));
            true
        })
    }

    fn begin(
        self: &Arc<Self>,
        state: &mut State,
        log: &RemoteLog,
        entry: Entry,
        priority: CachePriority,
        admitted: Option<(Reservation, OwnedSemaphorePermit)>,
    ) -> watch::Receiver<Option<Outcome>> {
        let key = (log.serial, entry.base_offset);
        let (sender, receiver) = watch::channel(None);
        state.slots.insert(key, Slot::Loading(receiver.clone()));
        let cache = self.clone();
        let folder = log.folder.clone();
        ottla_runtime::spawn(async move {
            let (reservation, _permit) = match admitted {
                Some(admitted) => admitted,
                None => cache.wait_for_room(key, &entry, priority).await,
            };
            pace(&cache.quota, cache.clock, entry.data_bytes).await;
            let outcome = cache.download(&folder, entry, reservation.path.as_deref()).await;
            if let Some(path) = reservation.path.filter(|_| outcome.is_err()) {
                let disk = cache.disk.clone();
                ottla_runtime::spawn_blocking(move || disk.remove_file(&path));
            }
            cache.update(|state, now_ms| match &outcome {
                Ok(object) => {
                    let memory_bytes = reservation.size.memory_bytes + object.overhead_bytes() as u64;
                    state.room.arrive(key, Size { memory_bytes, ..reservation.size }, now_ms);
                    state.slots.insert(key, Slot::Ready { object: object.clone(), served_bytes: 0 });
                }
                Err(_) => state.room.evict(key),
            });
            sender.send_replace(Some(outcome));
        });
        receiver
    }

    async fn wait_for_room(
        &self,
        key: Key,
        entry: &Entry,
        priority: CachePriority,
    ) -> (Reservation, OwnedSemaphorePermit) {
        let _first_in_queue = self.admission.lock().await;
        let permit = self.downloads.clone().acquire_owned().await.expect("the semaphore is never closed");
        loop {
            if let Some(reservation) =
                self.update(|state, now_ms| state.reserve(key, entry, Urgency::ReaderWaits, priority, now_ms))
            {
                return (reservation, permit);
            }
            tokio::time::sleep(ROOM_CHECK).await;
        }
    }

    async fn download(self: &Arc<Self>, folder: &Folder, entry: Entry, path: Option<&Path>) -> Outcome {
        let mut download = folder.download(&entry);
        let content = if let Some(path) = path {
            let chunks = self.write_file(&mut download, path.to_owned()).await?.finish(self.clock.now_ms());
            Content::File { disk: self.disk.clone(), path: path.to_owned(), chunks, clock: self.clock }
        } else {
            let mut bytes = Vec::with_capacity((entry.data_bytes as usize).min(self.memory_bytes));
            while let Some(piece) = download.next().await? {
                bytes.extend_from_slice(&piece);
            }
            Content::Memory(Arc::new(MemoryFile(bytes)))
        };
        let mut footer = download.finish().await?;
        footer.producers = Vec::new();
        footer.index.shrink_to_fit();
        Ok(Arc::new(CachedObject { entry, footer, content }))
    }

    async fn write_file(
        self: &Arc<Self>,
        download: &mut Download,
        path: PathBuf,
    ) -> Result<ChunksBuilder, TierError> {
        let disk = self.disk.clone();
        let create = move || {
            path.parent().map_or(Ok(()), |dir| disk.create_dir_all(dir))?;
            disk.create(&path)
        };
        let file = self.on_disk(create).await?;
        let mut position = 0;
        let mut chunks = ChunksBuilder::default();
        loop {
            let mut pieces: Vec<Bytes> = Vec::new();
            let mut bytes = 0;
            while bytes < WRITE_BYTES
                && pieces.len() < MAX_WRITE_PIECES
                && let Some(piece) = download.next().await?
            {
                bytes += piece.len();
                pieces.push(piece);
            }
            if pieces.is_empty() {
                return Ok(chunks);
            }
            let file = file.clone();
            let write = move || {
                let slices: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
                file.write_all_at(&slices, position)?;
                pieces.iter().for_each(|piece| chunks.add(piece));
                Ok(chunks)
            };
            chunks = self.on_disk(write).await?;
            position += bytes as u64;
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, TierError> {
        let result = blocking(|| Ok(ottla_runtime::with_long_slices(call))).await?;
        result.map_err(|error| {
            self.update(|state, now_ms| state.disk_paused_until_ms = now_ms + DISK_PAUSE_MS);
            TierError::Unavailable(format!("cannot write to the cache: {error}"))
        })
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let state = self.state.lock();
        let all = [
            (
                "ottla_tier_cache_bytes",
                "gauge",
                "Disk space of the objects in the cache.",
                state.room.used.disk_bytes,
            ),
            (
                "ottla_tier_cache_reads_total",
                "counter",
                "Reads that were served from the cache.",
                state.reads,
            ),
            (
                "ottla_tier_cache_downloads_total",
                "counter",
                "Downloads of objects into the cache.",
                state.downloads,
            ),
        ];
        for (name, kind, help, value) in all {
            out.family(name, kind, help);
            out.sample(name, &[], value);
        }
    }
}

impl State {
    fn reserve(
        &mut self,
        key: Key,
        entry: &Entry,
        urgency: Urgency,
        priority: CachePriority,
        now_ms: u64,
    ) -> Option<Reservation> {
        let uses_disk =
            entry.data_bytes <= self.room.capacity.disk_bytes && now_ms >= self.disk_paused_until_ms;
        let size = if uses_disk {
            Size { disk_bytes: entry.data_bytes, memory_bytes: OBJECT_BYTES }
        } else {
            Size { disk_bytes: 0, memory_bytes: OBJECT_BYTES + entry.data_bytes }
        };
        if !self.room.reserve(key, size, urgency, priority, now_ms) {
            return None;
        }
        self.downloads += 1;
        Some(Reservation { path: uses_disk.then(|| self.dir.join(self.downloads.to_string())), size })
    }
}
