//! Empties the flush journal while appends continue. Those go to a successor, which replaces the journal once its
//! segments are synced.

use super::MAX_BYTES;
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
/// Few syncs at a time leave most operations of the volume to the appends.
const SEGMENTS_PER_THREAD: usize = 2_000;

/// A renewal that has begun. A log directory has at most one.
#[derive(Debug)]
#[must_use]
pub struct JournalRenewal {
    log_dir: Arc<LogDir>,
    segments: Vec<NamedFile>,
}

impl LogDir {
    /// True if the journal should be renewed before the next periodic check. Never waits.
    #[must_use]
    pub fn is_journal_large(&self) -> bool {
        let files = self.journal.files.try_lock().filter(|_| !self.journal.is_renewing.load(SeqCst));
        files.is_some_and(|files| files.current.as_ref().is_some_and(|it| it.len_bytes() >= RENEWAL_BYTES))
    }

    /// Begins to renew the journal if it is large or old. Its age counts from the first call that finds it.
    pub fn renew_journal_if_due(self: &Arc<Self>, now: TimestampMs) -> Option<JournalRenewal> {
        let mut files = self.journal.files.lock();
        let files = &mut *files;
        let current = files.current.as_mut()?;
        let is_due = now.abs_diff(*current.first_seen.get_or_insert(now)) >= RENEWAL_AGE_MS
            || current.len_bytes() >= RENEWAL_BYTES;
        if !is_due || self.offline_reason().is_some() || self.journal.is_renewing.swap(true, SeqCst) {
            return None;
        }
        let renewal = JournalRenewal { log_dir: Arc::clone(self), segments: self.journaled_segments() };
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
    /// Blocks, for thousands of segments also for seconds. A failure takes the directory offline.
    pub fn finish(self) {
        let synced = sync_on_threads(&self.segments, self.segments.len().div_ceil(SEGMENTS_PER_THREAD));
        if let Err(error) = synced.and_then(|()| self.discard_previous()) {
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
