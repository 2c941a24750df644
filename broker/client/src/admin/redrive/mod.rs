//! Produces the dead letters of a share group to their source partitions.
//!
//! The consumer group `GROUP.redrive` holds the progress. An offset is committed only after the records of all
//! earlier letters were acknowledged, so a failure can repeat a record but cannot skip one.

mod letter;
mod read;

use crate::{Admin, ApiError, ClientError, Delivery, FetchedRecord, Producer, ProducerOptions};
use ottla_types::share::DEAD_LETTER_TOPIC;
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveOptions {
    /// Reads and counts, but neither produces nor commits.
    pub dry_run: bool,
    /// The limit on produced records.
    pub max_records: Option<u64>,
    /// Replaces the default of [`ProducerOptions::delivery_timeout`].
    pub delivery_timeout: Option<Duration>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveReport {
    pub dead_letter_topic: String,
    /// The number of acknowledged records by source partition.
    pub redriven: BTreeMap<TopicPartition, u64>,
    /// These letters name the same record as an earlier letter of this run.
    pub duplicates: u64,
    /// The source offsets of letters without a copy, whose records have been deleted.
    pub missing: BTreeMap<TopicPartition, Vec<i64>>,
    /// The offsets of letters that name the group, but no valid source.
    pub malformed: BTreeMap<TopicPartition, Vec<i64>>,
}

/// One pass over the letters that existed at its start. Concurrent passes duplicate records.
#[derive(Debug)]
pub struct Redrive {
    admin: Admin,
    group: String,
    /// A dry run has no producer.
    producer: Option<Producer>,
    unread: BTreeMap<TopicPartition, Range<i64>>,
    remaining_records: u64,
    /// Each offset has the hash of its copy, because a recreated topic uses it again.
    seen: BTreeMap<TopicPartition, BTreeSet<(i64, u64)>>,
    originals: read::Originals,
    /// The source topics that this pass has looked up.
    partition_counts: BTreeMap<String, usize>,
    /// On a standby, a commit would keep the mirror from copying the progress of later redrives at its source.
    is_copy: bool,
    report: RedriveReport,
}

struct Sent {
    letter_offset: i64,
    source: TopicPartition,
    delivery: Option<Delivery>,
}

impl Admin {
    /// Prepares a redrive. Fails if the group has no dead-letter topic.
    pub async fn redrive(&self, group: &str, options: &RedriveOptions) -> Result<Redrive, ClientError> {
        let topic = self.group_setting(group, DEAD_LETTER_TOPIC).await?.and_then(|entry| entry.value);
        let topic = topic.filter(|name| !name.is_empty()).ok_or_else(|| {
            ClientError::Misuse(format!(
                "group {group:?} has no dead-letter topic: {DEAD_LETTER_TOPIC} is not set"
            ))
        })?;
        let (committed, mut unread) = (self.group_offsets(&progress_group(group)).await?, BTreeMap::new());
        let indexes = self.client.partitions(&topic, false).await?;
        let partitions: Vec<_> =
            indexes.into_iter().map(|index| TopicPartition::new(&topic, index)).collect();
        for (at, log) in self.log_ranges(&partitions, crate::Isolation::ReadUncommitted).await? {
            let start = committed.get(&at).map_or(log.start, |it| it.offset.max(log.start));
            unread.insert(at, start..log.end);
        }
        let mut producer = None;
        let is_copy = self.is_mirror_copy(&topic).await?;
        if !options.dry_run && !is_copy {
            // This proves the permission to commit before anything is produced, and postpones the offsets' expiry.
            let starts = unread.iter().map(|(at, offsets)| (at.clone(), offsets.start)).collect();
            self.commit_group_offsets(&progress_group(group), &starts).await?;
        }
        if !options.dry_run {
            let usual = ProducerOptions::default();
            let delivery_timeout = options.delivery_timeout.unwrap_or(usual.delivery_timeout);
            let request_timeout = usual.request_timeout.min(delivery_timeout);
            let options =
                ProducerOptions { create_topics: false, delivery_timeout, request_timeout, ..usual };
            producer = Some(Producer::new(self.client.clone(), options).await?);
        }
        Ok(Redrive {
            admin: self.clone(),
            group: group.to_owned(),
            producer,
            unread,
            remaining_records: options.max_records.unwrap_or(u64::MAX),
            seen: BTreeMap::new(),
            originals: read::Originals::default(),
            partition_counts: BTreeMap::new(),
            is_copy,
            report: RedriveReport { dead_letter_topic: topic, ..RedriveReport::default() },
        })
    }
}

impl Redrive {
    /// The results so far, also after an error.
    #[must_use]
    pub fn report(&self) -> &RedriveReport {
        &self.report
    }

    /// The offsets in the dead-letter topic that remain for this pass.
    pub fn unread(&self) -> impl Iterator<Item = (&TopicPartition, &Range<i64>)> {
        self.unread.iter().filter(|(_, offsets)| !offsets.is_empty())
    }

    /// Limits the pass to what was [unread](Self::unread) at the start of a dry run. Returns `false`, and leaves
    /// nothing to read, if the pass would not begin at the same letters.
    #[must_use]
    pub fn confine(&mut self, previewed: BTreeMap<TopicPartition, Range<i64>>) -> bool {
        let is_current = previewed.iter().all(|(at, then)| {
            self.unread.get(at).is_some_and(|now| now.start == then.start && now.end >= then.end)
        });
        self.unread = if is_current { previewed } else { BTreeMap::new() };
        is_current
    }

    /// Handles the letters of one fetch and commits the progress. Returns `false` when the pass has ended.
    /// An error or a cancellation ends it too, and the next pass starts at the first unconfirmed letter.
    pub async fn advance(&mut self) -> Result<bool, ClientError> {
        let mut unread = std::mem::take(&mut self.unread);
        let next = unread.iter_mut().find(|(_, offsets)| offsets.start < offsets.end);
        let Some((at, offsets)) = next.filter(|_| self.remaining_records > 0) else { return Ok(false) };
        let page = read::page(&self.admin, at, offsets.start).await?;
        let (mut position, mut sent, mut result) = (page.offsets.end.min(offsets.end), Vec::new(), Ok(true));
        for letter in page.records {
            let offset = letter.offset;
            if offset >= position || self.remaining_records == 0 {
                position = position.min(offset);
                break;
            }
            match self.send(at, letter).await {
                Ok(one) => sent.extend(one),
                Err(error) => (position, result) = (offset, Err(error)),
            }
        }
        for Sent { letter_offset, source, delivery } in sent {
            if let Some(delivery) = delivery
                && let Err(error) = delivery.wait().await
            {
                if letter_offset < position {
                    (position, result) = (letter_offset, Err(error));
                }
            } else {
                *self.report.redriven.entry(source).or_default() += 1;
            }
        }
        let may_commit = !self.is_copy || !self.report.redriven.is_empty();
        if self.producer.is_some() && may_commit {
            self.admin
                .commit_group_offsets(&progress_group(&self.group), &[(at.clone(), position)].into())
                .await?;
        }
        offsets.start = position;
        result.inspect(|_| self.unread = unread)
    }

    /// Returns `None` for a letter that is skipped.
    async fn send(
        &mut self,
        at: &TopicPartition,
        mut record: FetchedRecord,
    ) -> Result<Option<Sent>, ClientError> {
        let letter_offset = record.offset;
        if letter::header(&record, "group") != Some(&self.group) {
            return Ok(None);
        }
        let Some((source, offset)) = letter::source(&record) else {
            self.report.malformed.entry(at.clone()).or_default().push(letter_offset);
            return Ok(None);
        };
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((&record.key, &record.value));
        if !self.seen.entry(source.clone()).or_default().insert((offset, hash)) {
            self.report.duplicates += 1;
            return Ok(None);
        }
        if letter::is_reference(&record) {
            let Some(original) = self.originals.get(&self.admin, &source, offset).await? else {
                self.report.missing.entry(source).or_default().push(offset);
                return Ok(None);
            };
            record = original;
        }
        self.check_exists(&source).await?;
        let delivery = match &self.producer {
            Some(producer) => Some(producer.send(letter::outgoing(&source, record)).await?),
            None => None,
        };
        self.remaining_records -= 1;
        Ok(Some(Sent { letter_offset, source, delivery }))
    }

    /// Bypasses the client's cache, with which the producer would retry a deleted topic until its timeout.
    async fn check_exists(&mut self, source: &TopicPartition) -> Result<(), ClientError> {
        let code = ErrorCode::UnknownTopicOrPartition;
        if !self.partition_counts.contains_key(&source.topic) {
            let count = match self.admin.client.topic(&source.topic, false).await {
                Ok(topic) => topic.partitions.len(),
                Err(error) if error.code() == Some(code) => 0,
                // A dry run needs no permission on the topic, and the producer reports any other error.
                Err(_) => usize::MAX,
            };
            self.partition_counts.insert(source.topic.clone(), count);
        }
        if usize::try_from(source.partition).is_ok_and(|index| index < self.partition_counts[&source.topic]) {
            return Ok(());
        }
        let message = format!(
            "it does not exist; create it, or skip its letters by resetting the offsets of group {:?}",
            progress_group(&self.group)
        );
        Err(ClientError::refused(format!("partition {source}"), ApiError { code, message: Some(message) }))
    }
}

fn progress_group(group: &str) -> String {
    format!("{group}.redrive")
}
