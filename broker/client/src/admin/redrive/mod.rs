//! Produces the dead letters of a share group to their source partitions.
//!
//! The consumer group `GROUP.redrive` holds the progress. An offset is committed only after the records of all
//! earlier letters were acknowledged, so a failure can repeat a record but cannot skip one.

mod letter;
mod read;

use crate::{Admin, ClientError, Delivery, FetchedRecord, Producer, ProducerOptions};
use ottla_types::TopicPartition;
use ottla_types::share::DEAD_LETTER_TOPIC;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveOptions {
    /// Reads and counts, but neither produces nor commits.
    pub dry_run: bool,
    /// The limit on produced records.
    pub max_records: Option<u64>,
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
        for partition in self.client.partitions(&topic, false).await? {
            let at = TopicPartition::new(&topic, partition);
            let log = self.log_range(&at, crate::Isolation::ReadUncommitted).await?;
            let start = committed.get(&at).map_or(log.start, |it| it.offset.max(log.start));
            unread.insert(at, start..log.end);
        }
        let mut producer = None;
        if !options.dry_run {
            // This proves the permission to commit before anything is produced, and postpones the offsets' expiry.
            let starts = unread.iter().map(|(at, offsets)| (at.clone(), offsets.start)).collect();
            self.commit_group_offsets(&progress_group(group), &starts).await?;
            let options = ProducerOptions { create_topics: false, ..ProducerOptions::default() };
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
        if self.producer.is_some() {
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
        let delivery = match &self.producer {
            Some(producer) => Some(producer.send(letter::outgoing(&source, record)).await?),
            None => None,
        };
        self.remaining_records -= 1;
        Ok(Some(Sent { letter_offset, source, delivery }))
    }
}

fn progress_group(group: &str) -> String {
    format!("{group}.redrive")
}
