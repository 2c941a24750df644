//! A journal of the replicas created on this broker.
//!
//! An assigned replica without files is either new or lost. A lost one must not restart as an empty log,
//! because it may have held the last copy of its records. The journal, kept next to the metadata log,
//! distinguishes the two cases. Like the logs it is not synced, so after a reboot a replica counts as lost
//! only if it had been flushed.
//!
//! Each line is `+` or `-`, the topic id, the topic name and the partition index. A partial line is ignored.

use crate::checkpoint::{Durability, replace_file};
use crate::disk::{Disk, DiskFile, write_all_at};
use crate::error::{DiskError, IoContext};
use crate::stored::read_text;
use ottla_types::{TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// The journal is rewritten when it exceeds four lines per replica by this many. Until then, it recognizes a backup of
/// a deleted topic in a log directory.
const SPARE_LINES: usize = 100_000;

/// A topic id and a partition index.
pub(super) type ReplicaKey = (TopicId, i32);

#[derive(Debug, Default)]
pub(super) struct ReplicaJournal {
    path: PathBuf,
    file: Option<Arc<dyn DiskFile>>,
    end_bytes: u64,
    lines: usize,
    /// Maps each replica to its topic name.
    keys: BTreeMap<ReplicaKey, String>,
    /// True if the file lacks a change, because the volume was full.
    is_behind: bool,
    /// Every partition and topic that the file mentioned at startup, until it is rewritten.
    named: BTreeSet<TopicPartition>,
    topics: BTreeMap<TopicId, String>,
    /// The topics of which a log directory holds a copy under another name. The file keeps mentioning them, so
    /// that the copy is still recognized after the topic is deleted.
    copied: BTreeMap<TopicId, String>,
}

impl ReplicaJournal {
    pub fn new(path: PathBuf) -> Self {
        Self { path, ..Self::default() }
    }

    /// Replays the file, if it exists, and keeps the replicas that satisfy the predicate.
    pub fn read(&mut self, disk: &dyn Disk, keep: impl Fn(&TopicPartition) -> bool) -> Result<(), DiskError> {
        let text = read_text(disk, &self.path)?.unwrap_or_default();
        for (is_added, topic, key) in text.split_inclusive('\n').filter_map(parse) {
            self.topics.insert(key.0, topic.to_owned());
            self.named.insert(TopicPartition::new(topic, key.1));
            if is_added {
                self.keys.insert(key, topic.to_owned());
            } else {
                self.keys.remove(&key);
            }
        }
        self.keys.retain(|key, topic| keep(&TopicPartition::new(&**topic, key.1)));
        Ok(())
    }

    pub fn has_named(&self, partition: &TopicPartition) -> bool {
        self.named.contains(partition)
    }

    /// Returns true, and remembers the topic, if `topic_id` belongs to a topic that is not called `name`.
    pub fn note_copy(&mut self, topic_id: TopicId, name: &str) -> bool {
        let Some(topic) = self.topics.get(&topic_id).filter(|topic| *topic != name) else { return false };
        self.copied.insert(topic_id, topic.clone());
        true
    }

    pub fn contains(&self, key: ReplicaKey) -> bool {
        self.keys.contains_key(&key)
    }

    pub fn iter(&self) -> impl Iterator<Item = (ReplicaKey, &str)> + '_ {
        self.keys.iter().map(|(key, topic)| (*key, &**topic))
    }

    /// Adds replicas in memory only; [`Self::rewrite`] persists them.
    pub fn extend(&mut self, keys: impl IntoIterator<Item = (ReplicaKey, String)>) {
        self.keys.extend(keys);
    }

    pub fn add(&mut self, disk: &dyn Disk, key: ReplicaKey, topic: &str) -> Result<(), DiskError> {
        match self.keys.insert(key, topic.to_owned()) {
            // A failed creation is retried and must not be mistaken for a lost log.
            None => self.append(disk, '+', key, topic).inspect_err(|_| _ = self.keys.remove(&key)),
            Some(_) => Ok(()),
        }
    }

    /// Records that a replica was removed deliberately and may be created again. On a full volume, the file
    /// is left to [`Self::catch_up`].
    pub fn remove(&mut self, disk: &dyn Disk, key: ReplicaKey) -> Result<(), DiskError> {
        let Some(topic) = self.keys.remove(&key) else { return Ok(()) };
        match self.append(disk, '-', key, &topic) {
            Err(error) if error.is_full() => {
                (self.file, self.is_behind) = (None, true);
                Ok(())
            }
            appended => appended,
        }
    }

    /// Retries a write that found no space. Another failure is left to the next call.
    pub fn catch_up(&mut self, disk: &dyn Disk) {
        if self.is_behind {
            let _ = self.rewrite(disk);
        }
    }

    fn append(
        &mut self,
        disk: &dyn Disk,
        sign: char,
        (topic_id, partition): ReplicaKey,
        topic: &str,
    ) -> Result<(), DiskError> {
        let Some(file) = self.file.clone().filter(|_| self.lines <= SPARE_LINES + 4 * self.keys.len()) else {
            return self.rewrite(disk);
        };
        let line = format!("{sign} {topic_id} {topic} {partition}\n");
        write_all_at(&*file, line.as_bytes(), self.end_bytes).during("write", &self.path)?;
        self.end_bytes += line.len() as u64;
        self.lines += 1;
        Ok(())
    }

    /// Compacts the file to one line per replica.
    pub fn rewrite(&mut self, disk: &dyn Disk) -> Result<(), DiskError> {
        use std::fmt::Write as _;
        let mut text = String::new();
        for ((topic_id, partition), topic) in &self.keys {
            let _ = writeln!(text, "+ {topic_id} {topic} {partition}");
        }
        for (topic_id, topic) in &self.copied {
            let _ = writeln!(text, "- {topic_id} {topic} -1");
        }
        self.named.clear();
        self.topics.clear();
        self.file = None;
        replace_file(disk, &self.path, text.as_bytes(), Durability::Cached)?;
        self.file = Some(disk.open(&self.path).during("open", &self.path)?);
        self.end_bytes = text.len() as u64;
        self.lines = self.keys.len();
        self.is_behind = false;
        Ok(())
    }
}

fn parse(line: &str) -> Option<(bool, &str, ReplicaKey)> {
    let mut words = line.strip_suffix('\n')?.split(' ');
    let is_added = match words.next()? {
        "+" => true,
        "-" => false,
        _ => return None,
    };
    let (topic_id, topic, partition) = (words.next()?, words.next()?, words.next()?);
    let key = (topic_id.parse().ok()?, partition.parse().ok()?);
    words.next().is_none().then_some((is_added, topic, key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FsDisk;
    use ottla_types::Uuid;

    fn key(number: u128) -> ReplicaKey {
        (TopicId(Uuid::from_u128(number)), 3)
    }

    #[test]
    fn replicas_that_come_and_go_leave_a_few_megabytes_at_most() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("journal");
        let mut journal = ReplicaJournal::new(path.clone());
        journal.add(&FsDisk, key(0), "lasting").unwrap();
        for number in 1..SPARE_LINES as u128 {
            journal.add(&FsDisk, key(number), "brief").unwrap();
            journal.remove(&FsDisk, key(number)).unwrap();
        }
        assert!(std::fs::metadata(&path).unwrap().len() < 3_500_000);
        let mut again = ReplicaJournal::new(path);
        again.read(&FsDisk, |_| true).unwrap();
        assert_eq!(again.iter().collect::<Vec<_>>(), [(key(0), "lasting")]);
    }

    #[test]
    fn replay_ignores_a_partial_last_line() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("journal");
        let mut journal = ReplicaJournal::new(path.clone());
        for number in 1..=3 {
            journal.add(&FsDisk, key(number), "topic").unwrap();
        }
        journal.remove(&FsDisk, key(2)).unwrap();
        journal.add(&FsDisk, key(1), "topic").unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, &text[..text.len() - 2]).unwrap();
        let mut again = ReplicaJournal::new(path);
        again.read(&FsDisk, |_| true).unwrap();
        assert_eq!(again.iter().map(|(key, _)| key).collect::<Vec<_>>(), [key(1), key(2), key(3)]);
        assert!(journal.contains(key(1)) && !journal.contains(key(2)));
    }
}
