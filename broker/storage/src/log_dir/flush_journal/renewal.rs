//! Empties the flush journal while appends continue. Those go to a successor, which replaces the journal once its
//! segments are synced.

use super::{Files, MAX_BYTES};
use crate::error::DiskError;
use crate::log_dir::LogDir;
use crate::log_dir::bulk_sync::sync_on_threads;
use crate::segment::NamedFile;
use ottla_types::TimestampMs;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

/// A journal is renewed at this size, so that appends rarely have to wait for a drain,
const RENEWAL_BYTES: u64 = MAX_BYTES / 2;
/// or at this age, which bounds how long it keeps idle or deleted segments open.
const RENEWAL_AGE_MS: u64 = 30_000;
/// The owner of a busy journal renews it at this age, in steps. The periodic check, which would not pause, comes later.
const EARLY_AGE_MS: u64 = 25_000;
/// A renewal stops pausing when the successor has this size.
const URGENT_BYTES: u64 = MAX_BYTES / 8;
const MAX_STEPS: usize = 500;

/// A renewal that has begun. A log directory has at most one.
#[derive(Debug)]
#[must_use]
pub struct JournalRenewal {
    log_dir: Arc<LogDir>,
    /// Those that are not synced yet.
    segments: Vec<NamedFile>,
    segments_per_step: usize,
}

impl Files {
    fn is_due(&mut self, now: TimestampMs, age_ms: u64) -> bool {
        self.current.as_mut().is_some_and(|file| {
            now.abs_diff(*file.first_seen.get_or_insert(now)) >= age_ms || file.len_bytes() >= RENEWAL_BYTES
        })
    }
}

impl LogDir {
    /// True if a journal that is being written should be renewed now. Never waits.
    #[must_use]
    pub fn is_journal_due(&self, now: TimestampMs) -> bool {
        let files = self.journal.files.try_lock().filter(|_| !self.journal.is_renewing.load(SeqCst));
        files.is_some_and(|mut files| files.is_due(now, EARLY_AGE_MS))
    }

    /// Renews a journal that is large or old. Its age counts from the first check that finds it.
    pub(crate) fn renew_journal_if_due(self: &Arc<Self>, now: TimestampMs) {
        let is_due = self.journal.files.lock().is_due(now, RENEWAL_AGE_MS);
        if is_due && let Some(renewal) = self.begin_journal_renewal() {
            renewal.finish();
        }
    }

    /// Returns `None` if nothing is left to do, or if another renewal is running.
    pub fn begin_journal_renewal(self: &Arc<Self>) -> Option<JournalRenewal> {
        let mut files = self.journal.files.lock();
        let files = &mut *files;
        let current = files.current.as_ref()?;
        if self.offline_reason().is_some() || self.journal.is_renewing.swap(true, SeqCst) {
            return None;
        }
        let segments = self.journaled_segments();
        let segments_per_step = segments.len().div_ceil(MAX_STEPS);
        let renewal = JournalRenewal { log_dir: Arc::clone(self), segments, segments_per_step };
        if files.previous.is_none()
            && let Ok(next) = current.create_successor(&**self.disk(), self.path())
        {
            files.previous = files.current.replace(next);
            self.journal.segments.lock().values_mut().for_each(|segment| segment.is_current = false);
            return Some(renewal);
        }
        // A drain needs neither space nor a descriptor. Its failure takes the directory offline and is logged there.
        let _ = self.drain(files);
        None
    }
}

impl JournalRenewal {
    /// Syncs a few segments, and returns the renewal unless it has ended. The caller pauses between the steps, which
    /// leaves most operations of the volume to the appends.
    pub fn step(mut self) -> Option<Self> {
        let files = self.log_dir.journal.files.lock();
        // A drain has synced all segments.
        files.previous.as_ref()?;
        let is_urgent = files.current.iter().any(|it| it.len_bytes() >= URGENT_BYTES);
        drop(files);
        if is_urgent || self.segments.len() <= self.segments_per_step {
            self.finish();
            return None;
        }
        let some = self.segments.split_off(self.segments.len() - self.segments_per_step);
        sync_on_threads(&some, 1)
            .inspect_err(|error| self.log_dir.fail(&error.to_string()))
            .ok()
            .map(|()| self)
    }

    /// Does all the remaining work. A failure takes the directory offline.
    pub fn finish(self) {
        if let Err(error) =
            sync_on_threads(&self.segments, self.segments_per_step).and_then(|()| self.discard_previous())
        {
            self.log_dir.fail(&error.to_string());
        }
    }

    fn discard_previous(&self) -> Result<(), DiskError> {
        let dir = &*self.log_dir;
        // Declared first, because closing a deleted file frees its blocks, for which no append should wait.
        let _previous;
        let mut files = dir.journal.files.lock();
        let files = &mut *files;
        // After another thread's sync has failed, those of the segments may have succeeded without writing anything.
        dir.check_journal_online()?;
        // A drain has come first if there is no previous journal.
        let (Some(previous), Some(current)) = (&files.previous, &mut files.current) else { return Ok(()) };
        if current.replace(&**dir.disk(), dir.path(), previous).is_err() {
            // A drain needs neither space nor a descriptor, and empties both files under whichever name.
            return dir.drain(files);
        }
        let is_idle = current.is_empty();
        _previous = files.previous.take();
        dir.journal.segments.lock().retain(|_, segment| segment.is_current);
        if is_idle { dir.drain(files) } else { Ok(()) }
    }
}

impl Drop for JournalRenewal {
    fn drop(&mut self) {
        self.log_dir.journal.is_renewing.store(false, SeqCst);
    }
}
