//! Loads all logs in parallel at startup.

use super::duplicates::Loaded;
use super::ownership::any_log_in;
use super::replica_journal::ReplicaKey;
use super::{Dir, HostedLog, LogDirs, MovedLog};
use crate::config::LogConfig;
use crate::error::{DiskError, IoContext, OpenError};
use crate::log::{Log, Recovery, RecoveryReport};
use crate::log_dir::for_each_in_parallel;
use crate::names;
use crate::segment::remove_if_exists;
use ottla_types::{ErrorCode, TimestampMs, TopicId, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// A log that failed to load. Its replica stays offline without affecting the others.
#[derive(Debug, Clone)]
pub struct FailedLog {
    /// `None` if `partition.metadata` is missing or malformed.
    pub topic_id: Option<TopicId>,
    pub code: ErrorCode,
    pub reason: String,
    /// An index into `LogDirs::dirs`.
    pub(super) dir: usize,
}

/// Totals of the [`RecoveryReport`]s of all logs.
#[derive(Debug, Clone, Default)]
pub struct LoadReport {
    /// The number of logs loaded.
    pub logs: usize,
    /// The logs that failed to load, with the reason.
    pub failed: Vec<(TopicPartition, String)>,
    pub verified_bytes: u64,
    pub walked_bytes: u64,
    pub truncated_bytes: u64,
}

/// A partition directory to open.
struct Candidate {
    dir: usize,
    path: PathBuf,
    partition: TopicPartition,
    /// The metadata knows the log under the former id of its directory.
    has_new_identity: bool,
}

impl LogDirs {
    /// Loads every log in the online directories on up to `threads` threads.
    pub fn load(
        &self,
        threads: usize,
        now: TimestampMs,
        config_of: &(dyn Fn(&TopicPartition, Option<TopicId>) -> Arc<LogConfig> + Sync),
    ) -> LoadReport {
        self.load_journal();
        let candidates = self.candidates(now);
        let report = Mutex::new(LoadReport::default());
        let loaded = Mutex::new(BTreeMap::<_, Vec<Loaded>>::new());
        for_each_in_parallel(&candidates, threads, |candidate| {
            let log = self.load_one(candidate, now, config_of, &report);
            loaded.lock().entry(candidate.partition.clone()).or_default().push(log);
        });
        let mut unverified = Vec::new();
        for (partition, logs) in loaded.into_inner() {
            unverified.extend(logs.iter().filter_map(|log| Some(log.as_ref().err()?.dir)));
            self.register_loaded(partition, logs);
        }
        for (index, dir) in self.dirs.iter().enumerate() {
            // The boot id lets the next startup skip verification, which a failed log has not passed.
            let all_loaded = !unverified.contains(&index);
            if dir.log_dir.offline_reason().is_none()
                && !self.boot_id.is_empty()
                && (all_loaded || dir.trust_written)
                && let Err(error) = dir.save_boot_id(&self.boot_id)
            {
                dir.log_dir.handle_error(&error);
            }
        }
        if self.dirs[0].log_dir.offline_reason().is_none() {
            self.reconcile_journal();
        }
        report.into_inner()
    }

    /// The path of some partition directory, if there is one. May be called before [`Self::load`].
    pub fn any_partition_dir(&self) -> Result<Option<PathBuf>, DiskError> {
        self.online().find_map(|dir| any_log_in(&*self.disk, dir.log_dir.path()).transpose()).transpose()
    }

    fn load_journal(&self) {
        // A log that was never flushed may legitimately disappear in a reboot.
        let counts = |partition: &TopicPartition| {
            let mut dirs = self.online();
            dirs.any(|dir| dir.trust_written || dir.log_dir.recovery_point(partition).is_some())
        };
        if let Err(error) = self.journal.lock().read(&*self.disk, counts) {
            // Without the journal, a lost log would pass for a new one.
            self.dirs[0].log_dir.fail(&error.to_string());
        }
    }

    /// Adds the logs found on disk to the replica journal and reports those that are missing.
    fn reconcile_journal(&self) {
        let mut present: BTreeMap<ReplicaKey, &TopicPartition> = BTreeMap::new();
        let (hosted, failed) = (self.hosted.read(), self.failed.read());
        let found = hosted.iter().map(|(partition, log)| (partition, log.topic_id));
        for (partition, topic_id) in
            found.chain(failed.iter().map(|(partition, log)| (partition, log.topic_id)))
        {
            present.extend(topic_id.map(|topic_id| ((topic_id, partition.partition), partition)));
        }
        let mut journal = self.journal.lock();
        for ((_, partition), topic) in journal.iter().filter(|(key, _)| !present.contains_key(key)) {
            tracing::error!(topic, partition, "the log of a replica is missing");
            self.dirs[0].log_dir.count_damaged_log();
        }
        journal.extend(present.into_iter().map(|(key, partition)| (key, partition.topic.to_string())));
        if let Err(error) = journal.rewrite(&*self.disk) {
            tracing::error!(%error, "cannot write the replica journal");
        }
    }

    fn candidates(&self, now: TimestampMs) -> Vec<Candidate> {
        let mut candidates: Vec<Candidate> = Vec::new();
        for (index, dir) in self.dirs.iter().enumerate() {
            if dir.log_dir.offline_reason().is_some() {
                continue;
            }
            let path = dir.log_dir.path();
            let entries = match self.disk.list(path).during("list", path) {
                Ok(entries) => entries,
                Err(error) => {
                    // Even after a transient error, the directory's logs would otherwise count as lost.
                    dir.log_dir.fail(&error.to_string());
                    continue;
                }
            };
            let has_new_identity = entries.iter().any(|entry| entry.name == names::NEW_IDENTITY);
            if has_new_identity
                && let Err(error) = remove_if_exists(&*self.disk, &path.join(names::NEW_IDENTITY))
            {
                dir.log_dir.handle_error(&error);
            }
            for entry in entries.into_iter().filter(|entry| entry.is_dir) {
                if let Some(partition) = self.classify(index, &entry.name, now) {
                    candidates.push(Candidate {
                        dir: index,
                        path: path.join(&entry.name),
                        partition,
                        has_new_identity,
                    });
                }
            }
        }
        candidates.sort_by(|a, b| (&a.partition, a.dir).cmp(&(&b.partition, b.dir)));
        candidates
    }

    /// Returns the partition if the subdirectory `name` is a log to open, and schedules obsolete ones for removal.
    fn classify(&self, index: usize, name: &str, now: TimestampMs) -> Option<TopicPartition> {
        let dir = &self.dirs[index];
        let path = dir.log_dir.path().join(name);
        let marked = |suffix| names::parse_marked_dir(name, suffix);
        if marked(names::DELETE_DIR).is_some() {
            self.removals.lock().push((path, now));
        } else if let Some(partition) = marked(names::MOVED_DIR) {
            self.moved.lock().push(MovedLog { partition, path, dir: index, removable_at: now });
        } else if names::parse_set_aside_dir(name).is_some() {
            tracing::warn!(path = %path.display(), "a stray log takes up space; remove it if it is not needed");
        } else if let Some(partition) = marked(names::FUTURE_DIR) {
            self.interrupted.lock().push((partition, dir.log_dir.path().to_owned()));
            // Every start would repeat the move while this exists, so it must not wait for the wall clock.
            self.removals.lock().push((path, 0));
        } else if name == names::METADATA_DIR {
            if dir.id != self.dirs[0].id {
                tracing::warn!(path = %path.display(), "ignoring an older metadata log");
            }
        } else if let Some(partition) = names::parse_partition_dir(name) {
            if !self.is_own_log(dir, &path, &partition) {
                tracing::warn!(path = %path.display(), "ignoring a directory that is not a log of this broker");
                return None;
            }
            if self.disk.is_link(&path) {
                dir.log_dir.note_link();
            }
            return Some(partition);
        }
        None
    }

    fn load_one(
        &self,
        candidate: &Candidate,
        now: TimestampMs,
        config_of: &(dyn Fn(&TopicPartition, Option<TopicId>) -> Arc<LogConfig> + Sync),
        report: &Mutex<LoadReport>,
    ) -> Loaded {
        let Candidate { dir, path, partition, has_new_identity } = candidate;
        // A log without a topic id is given that of the current topic, so a failed read must not look like that.
        let stored_id = Log::read_topic_id(&*self.disk, path);
        let topic_id = stored_id.as_ref().ok().copied().flatten();
        let is_moved_in = *has_new_identity || !self.dirs[*dir].has_checkpointed(partition);
        let is_journaled = topic_id.is_some_and(|id| self.journal.lock().contains((id, partition.partition)));
        let recovery = self.dirs[*dir].recovery_of(partition, is_journaled);
        let log_dir = Arc::clone(&self.dirs[*dir].log_dir);
        let config = config_of(partition, topic_id);
        let open = |_| Log::open_in(log_dir, path.clone(), partition.clone(), config, recovery, now);
        match stored_id.map_err(OpenError::from).and_then(open) {
            Ok((log, one)) => {
                report.lock().add(&one);
                Ok(HostedLog { log: Arc::new(Mutex::new(log)), topic_id, dir: *dir, is_moved_in })
            }
            Err(error) => {
                tracing::error!(%partition, %error, "log not loaded; the replica stays offline");
                self.dirs[*dir].handle_open_error(candidate, &error);
                let (code, reason) = (error.code(), error.to_string());
                report.lock().failed.push((partition.clone(), reason.clone()));
                self.dirs[*dir].log_dir.count_damaged_log();
                Err(FailedLog { topic_id, code, reason, dir: *dir })
            }
        }
    }
}

impl LoadReport {
    fn add(&mut self, one: &RecoveryReport) {
        self.logs += 1;
        self.verified_bytes += one.verified_bytes;
        self.walked_bytes += one.walked_bytes;
        self.truncated_bytes += one.truncated_bytes;
    }
}

impl Dir {
    fn handle_open_error(&self, log: &Candidate, error: &OpenError) {
        match error {
            OpenError::Disk(error) if !self.log_dir.is_confined_to(&log.path, error) => {
                self.log_dir.handle_error(error)
            }
            OpenError::Truncated { expected, .. } => {
                if let Err(error) = self.log_dir.set_recovery_point(&log.partition, *expected) {
                    self.log_dir.handle_error(&error);
                }
            }
            _ => {}
        }
    }

    fn has_checkpointed(&self, partition: &TopicPartition) -> bool {
        self.log_dir.recovery_point(partition).is_some()
            || self.high_watermarks.lock().contains_key(partition)
    }

    fn recovery_of(&self, partition: &TopicPartition, is_journaled: bool) -> Recovery {
        Recovery {
            recovery_point: self.log_dir.recovery_point(partition).unwrap_or(0),
            log_start_offset: self.log_dir.log_start(partition).unwrap_or(0),
            min_end_offset: 0,
            trust_written: self.trust_written,
            clean: self.clean,
            has_segments: is_journaled && self.trust_written,
        }
    }
}
