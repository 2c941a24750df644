//! The requests that list and change single jobs of a queue, as the API ClusterAdmin carries them.
//!
//! A request covers one partition, and does a bounded part of the work. Its response says where to continue.

use crate::{Offset, TimestampMs, TopicPartition};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::str::FromStr;

/// The tag of an acknowledgement batch that says in UTF-8 why its jobs have failed.
pub const REASON_TAG: i32 = 10_000;
/// The tag of a release with the milliseconds until the retry, as a big-endian INT64.
pub const RETRY_AFTER_TAG: i32 = 10_001;
/// A broker keeps the start of a longer reason.
pub const MAX_REASON_BYTES: usize = 512;
/// A broker shortens a longer delay that a worker asks for.
pub const MAX_RETRY_AFTER_MS: i64 = 30 * 86_400_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// Includes the jobs that wait for a pause, a limit or their key.
    Due,
    Running,
    /// The job waits for its first delivery or for a retry.
    Delayed,
    /// The job has a dead letter that nobody has retried or discarded.
    Dead,
}

impl JobState {
    pub const ALL: [Self; 4] = [Self::Due, Self::Running, Self::Delayed, Self::Dead];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Due => "due",
            Self::Running => "running",
            Self::Delayed => "delayed",
            Self::Dead => "dead",
        }
    }
}

impl FromStr for JobState {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|state| state.name().eq_ignore_ascii_case(text));
        found.ok_or("must be due, running, delayed or dead")
    }
}

/// The place of a job's record, written as `TOPIC/PARTITION/OFFSET`. A job keeps it when it dies and returns.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobId {
    pub at: TopicPartition,
    pub offset: Offset,
}

impl std::fmt::Display for JobId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}/{}", self.at.topic, self.at.partition, self.offset)
    }
}

impl FromStr for JobId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (topic, numbers) = text.trim().split_once('/').filter(|(topic, _)| !topic.is_empty())?;
            let (partition, offset) = numbers.split_once('/')?;
            let partition = partition.parse().ok().filter(|partition| *partition >= 0)?;
            let offset = offset.parse().ok().filter(|offset| (0..Offset::MAX).contains(offset))?;
            Some(Self { at: TopicPartition::new(topic, partition), offset })
        };
        parse().ok_or("must be TOPIC/PARTITION/OFFSET, as `ottla queue jobs` shows it")
    }
}

/// The jobs that meet all conditions. Without any, these are all jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    pub ids: BTreeSet<JobId>,
    pub key: Option<String>,
    /// Conditions on headers, with the syntax of `ottla.share.filter`.
    pub headers: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verb {
    List,
    /// Makes dead or delayed jobs due.
    Retry,
    /// Ends dead, delayed or due jobs without a delivery or a letter.
    Discard,
    /// Discards all due and delayed jobs before the end of the requested offsets, whatever their content is.
    Purge,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobsRequest {
    pub group: String,
    /// For dead jobs, this is a partition of the group's dead-letter topic, and `offsets` are those of letters.
    pub at: TopicPartition,
    pub offsets: Range<Offset>,
    pub state: JobState,
    pub verb: Verb,
    #[serde(default)]
    pub selection: Selection,
    /// The most jobs to list or change.
    pub limit: u64,
    /// Only counts the jobs that the verb would change.
    #[serde(default)]
    pub is_dry_run: bool,
    /// The time of a purge's preview. The dead jobs that have returned since then stay.
    #[serde(default)]
    pub previewed_at: Option<TimestampMs>,
    /// A purge also discards the jobs that SQS workers hold.
    #[serde(default)]
    pub ends_leases: bool,
}

impl JobsRequest {
    #[must_use]
    pub fn is_change(&self) -> bool {
        self.verb != Verb::List && !self.is_dry_run
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobsPage {
    /// The requested offsets that remain. They end where the log did at the first request.
    pub rest: Range<Offset>,
    pub jobs: Vec<Job>,
    pub tally: Tally,
}

/// What became of the selected jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    /// The jobs that were listed or changed, by topic and partition.
    pub jobs: BTreeMap<String, BTreeMap<i32, u64>>,
    /// Further letters of jobs that a retry has returned.
    pub duplicates: u64,
    /// The jobs whose letters have no copy, and whose records are deleted. A retry discards those letters.
    pub missing: Vec<JobId>,
    /// The letters that name no job, which a retry discards.
    pub malformed: Vec<JobId>,
    /// The jobs that were removed before any delivery. A retry discards the letters of their ranges.
    pub removed: u64,
    /// The jobs that stay dead, because the queue does not have their partition or has not finished their offset.
    pub blocked: u64,
    /// The jobs that stay dead, because their partition has no room for further ones now.
    pub refused: u64,
    /// The records that an open transaction hides. Only the client knows this and the next field.
    #[serde(skip)]
    pub hidden: u64,
    /// A request has got no definite response, so it may have changed further jobs, or may still do so.
    #[serde(skip)]
    pub is_lower_bound: bool,
}

impl Tally {
    pub fn count(&mut self, at: &TopicPartition, jobs: u64) {
        if jobs > 0 {
            *self.jobs.entry(at.topic.clone()).or_default().entry(at.partition).or_default() += jobs;
        }
    }

    /// Reports that a partition has not taken the jobs that were counted for it.
    pub fn refuse(&mut self, at: &TopicPartition) {
        let partitions = self.jobs.get_mut(&at.topic);
        self.refused += partitions.and_then(|partitions| partitions.remove(&at.partition)).unwrap_or(0);
    }

    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, u64)> {
        self.jobs.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, jobs)| (TopicPartition::new(topic, *partition), *jobs))
        })
    }

    #[must_use]
    pub fn total(&self) -> u64 {
        self.jobs.values().flat_map(BTreeMap::values).sum()
    }

    /// The jobs that a retry could not return.
    #[must_use]
    pub const fn skipped(&self) -> u64 {
        ((self.missing.len() + self.malformed.len()) as u64 + self.blocked + self.refused)
            .saturating_add(self.removed)
    }

    pub fn add(&mut self, other: Self) {
        other.partitions().for_each(|(at, jobs)| self.count(&at, jobs));
        self.duplicates += other.duplicates;
        self.missing.extend(other.missing);
        self.malformed.extend(other.malformed);
        self.removed = self.removed.saturating_add(other.removed);
        self.blocked += other.blocked;
        self.refused += other.refused;
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub id: JobId,
    /// The place of a dead job's letter.
    pub letter: Option<JobId>,
    /// A letter for a range of removed records stands for this many jobs, from `id` on.
    pub removed: Option<u64>,
    /// The deliveries so far, including a running one.
    pub attempts: i16,
    /// The time of the record, or that of the job's death or return.
    pub timestamp: TimestampMs,
    /// The end of a delayed job's delay, or of a running job's lock.
    pub next_at: Option<TimestampMs>,
    pub error: Option<String>,
    /// The member id of the worker that runs the job.
    pub worker: Option<String>,
    pub key: Option<Excerpt>,
    pub value: Option<Excerpt>,
    /// The first headers.
    pub headers: Vec<(String, Option<Excerpt>)>,
    /// The key, the value or the headers are shortened.
    pub is_shortened: bool,
}

impl Job {
    /// The place at which a list that begins with this job starts to read.
    #[must_use]
    pub fn position(&self) -> &JobId {
        self.letter.as_ref().unwrap_or(&self.id)
    }
}

/// Records, or the first bytes of a part of one, which JSON has in Base64.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Excerpt(pub Vec<u8>);

impl Serialize for Excerpt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Excerpt {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Self).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_shown_and_nothing_else_is_one() {
        let id: JobId = " a.b-1/2/30 ".parse().unwrap();
        assert_eq!((id.to_string(), id.offset), ("a.b-1/2/30".to_owned(), 30));
        for text in ["30", "2/30", "/2/30", "a/-1/3", "a/1/-3", "a/1/3/4", "a/1/9223372036854775807"] {
            assert!(text.parse::<JobId>().is_err(), "{text}");
        }
    }
}
