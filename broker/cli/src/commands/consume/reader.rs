//! Reads partitions from their start positions, until `--count`, `--until-end` or `--timeout` ends the command.

use super::{ConsumeArgs, StartPosition, TIMED_OUT};
use crate::output::{self, note};
use crate::progress::Progress;
use anyhow::{Context, bail, ensure};
use ottla_admin::text::abbreviate;
use ottla_client::{Admin, Client, Consumer, ConsumerOptions, Fetched, Isolation, OffsetSpec, Start};
use ottla_types::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A command that follows whole topics looks for new partitions this often.
const GROWTH_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Reader<'a> {
    args: &'a ConsumeArgs,
    admin: Admin,
    options: ConsumerOptions,
    pub(super) consumer: Consumer,
    /// The partitions that the arguments select.
    pub(super) partitions: Vec<TopicPartition>,
    /// The end offsets at startup; empty without `--until-end` and `--timeout`.
    ends: BTreeMap<TopicPartition, i64>,
    printed: u64,
    progress: Progress,
    described_at: Instant,
}

impl<'a> Reader<'a> {
    pub(super) async fn open(client: &Client, args: &'a ConsumeArgs) -> anyhow::Result<Self> {
        let admin = Admin::new(client.clone());
        let isolation = if args.committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let options = ConsumerOptions { isolation, ..ConsumerOptions::default() };
        let partitions = selected_partitions(&admin, args).await?;
        let mut ends = BTreeMap::new();
        if args.stops_at_end() || args.timeout.is_some() {
            ends = admin.offsets(&partitions, OffsetSpec::Latest, isolation).await?;
        }
        warn_about_reach(&admin, args, &partitions, &ends).await?;
        let consumer = Consumer::new(client.clone(), options.clone());
        let progress = Progress::beside_output(args.quiet);
        Ok(Self {
            args,
            admin,
            options,
            consumer,
            partitions,
            ends,
            printed: 0,
            progress,
            described_at: Instant::now(),
        })
    }

    /// Drops all partitions, and what was fetched from them.
    pub(super) fn unassign(&mut self) {
        self.consumer = Consumer::new(self.admin.client().clone(), self.options.clone());
    }

    pub(super) async fn offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        Ok(self.admin.offsets(partitions, spec, self.options.isolation).await?)
    }

    pub(super) async fn assign(&mut self, partitions: &[TopicPartition]) -> anyhow::Result<()> {
        let records = match self.args.start() {
            StartPosition::At(start) => return Ok(self.consumer.assign_all(partitions, start).await?),
            StartPosition::BeforeEnd(records) => records,
        };
        let mut ends = self.offsets(partitions, OffsetSpec::Latest).await?;
        ends.extend(self.ends.clone());
        for (at, first) in self.offsets(partitions, OffsetSpec::Earliest).await? {
            let start = Start::Offset((ends[&at] - records).max(first));
            self.consumer.assign(&at.topic, at.partition, start).await?;
        }
        Ok(())
    }

    /// Returns `None` when the command is done. The caller may print at most [`Self::remaining`] of the records.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Fetched>> {
        let began = Instant::now();
        loop {
            if self.args.stops_at_end() {
                self.drop_finished();
            }
            if self.remaining() == 0 || self.args.stops_at_end() && self.consumer.is_idle() {
                return Ok(None);
            }
            self.assign_new_partitions().await?;
            let left = self.args.timeout.unwrap_or(Duration::MAX).saturating_sub(began.elapsed());
            match self.consumer.poll(left.min(GROWTH_INTERVAL)).await? {
                Some(fetched) => return Ok(Some(self.below_end(fetched))),
                None if left <= GROWTH_INTERVAL => return self.time_out().map(|()| None),
                None => {}
            }
        }
    }

    /// A group gets its new partitions through a rebalance.
    async fn assign_new_partitions(&mut self) -> anyhow::Result<()> {
        let follows =
            !self.args.stops_at_end() && self.args.group.is_none() && self.args.partition.is_empty();
        if !follows || self.described_at.elapsed() < GROWTH_INTERVAL {
            return Ok(());
        }
        // The fetches report a lasting failure, and the next look finds what this one has missed.
        let all = tokio::time::timeout(GROWTH_INTERVAL, selected_partitions(&self.admin, self.args)).await;
        self.described_at = Instant::now();
        let Ok(Ok(mut added)) = all else { return Ok(()) };
        let known = BTreeSet::from_iter(&self.partitions);
        added.retain(|at| !known.contains(at));
        self.consumer.assign_all(&added, Start::Beginning).await?;
        self.partitions.extend(added);
        Ok(())
    }

    pub(super) fn remaining(&self) -> usize {
        let remaining = self.args.max_messages.map_or(u64::MAX, |count| count - self.printed);
        usize::try_from(remaining).unwrap_or(usize::MAX)
    }

    pub(super) fn add_printed(&mut self, records: usize) {
        self.printed += records as u64;
        let printed = self.printed;
        self.progress.show(|| format!("{printed} records"));
    }

    pub(super) fn summary(&self) -> String {
        output::count(usize::try_from(self.printed).unwrap_or(usize::MAX), "record")
    }

    /// Fails if the command had more to do when it ended for this `cause`.
    pub(super) fn stop(&self, cause: &str) -> anyhow::Result<()> {
        ensure!(!self.args.stops_at_end(), self.unfinished(cause));
        self.args.ensure_count(self.printed, cause)
    }

    fn time_out(&self) -> anyhow::Result<()> {
        // A quota or a missing leader is as silent as the end of a log.
        ensure!(self.unread().is_empty(), self.unfinished(TIMED_OUT));
        if self.args.stops_at_end() { Ok(()) } else { self.args.ensure_count(self.printed, TIMED_OUT) }
    }

    /// A partition that was added after the start had no records then.
    fn end(&self, topic: &str, partition: i32) -> i64 {
        self.ends.get(&TopicPartition::new(topic, partition)).copied().unwrap_or(0)
    }

    fn below_end(&self, mut fetched: Fetched) -> Fetched {
        if self.args.stops_at_end() {
            let end = self.end(&fetched.topic, fetched.partition);
            fetched.records.retain(|record| record.offset < end);
            fetched.next_offset = fetched.next_offset.min(end);
        }
        fetched
    }

    /// Names the offsets that existed at startup and have not been fetched.
    fn unread(&self) -> Vec<String> {
        let unread = self.consumer.positions().filter_map(|(topic, partition, offset)| {
            let end = self.end(topic, partition);
            (offset < end).then(|| format!("offsets {offset} to {} of {topic}-{partition}", end - 1))
        });
        unread.collect()
    }

    fn unfinished(&self, cause: &str) -> anyhow::Error {
        let unread = self.unread();
        let rest = if unread.is_empty() { "the last records".to_owned() } else { abbreviate(&unread) };
        anyhow::anyhow!("{cause} after {}; not read: {rest}", self.summary())
    }

    /// Stops reading partitions whose end is reached.
    fn drop_finished(&mut self) {
        let positions = self.consumer.positions();
        let done = positions.filter(|(topic, partition, offset)| *offset >= self.end(topic, *partition));
        for at in Vec::from_iter(done.map(|(topic, partition, _)| TopicPartition::new(topic, partition))) {
            self.consumer.finish(&at.topic, at.partition);
        }
    }
}

/// Explains the causes for which a command could print nothing, although the topic has such records.
async fn warn_about_reach(
    admin: &Admin,
    args: &ConsumeArgs,
    partitions: &[TopicPartition],
    ends: &BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<()> {
    let offset = if let StartPosition::At(Start::Offset(offset)) = args.start() { offset } else { 0 };
    let stops_at_transaction = args.committed && args.stops_at_end();
    if offset == 0 && !stops_at_transaction {
        return Ok(());
    }
    let latest = admin.offsets(partitions, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    if latest.values().all(|end| *end < offset) {
        note!("warning: no partition has reached offset {offset}; a time needs @ in front");
    }
    if stops_at_transaction {
        // Asking again keeps records that have merely arrived since `ends` from counting as hidden.
        let stable = admin.offsets(partitions, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        let blocked = latest.iter().filter(|(at, end)| stable[at] < **end && stable[at] == ends[at]);
        let places = Vec::from_iter(blocked.map(|(at, _)| format!("{at} from offset {}", ends[at])));
        if !places.is_empty() {
            note!("warning: an open transaction hides {}", abbreviate(&places));
        }
    }
    Ok(())
}

async fn selected_partitions(admin: &Admin, args: &ConsumeArgs) -> anyhow::Result<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    for (topic, described) in admin.describe_topics(&args.topics).await? {
        let described =
            described.with_context(|| format!("cannot read {topic:?} (see `ottla topic list`)"))?;
        let all: Vec<i32> = described.partitions.iter().map(|partition| partition.index).collect();
        if let Some(missing) = args.partition.iter().find(|requested| !all.contains(requested)) {
            bail!(
                "partition {missing} does not exist: topic {topic:?} has {}",
                output::count(all.len(), "partition")
            );
        }
        let indexes = if args.partition.is_empty() { &all } else { &args.partition };
        partitions.extend(indexes.iter().map(|index| TopicPartition::new(&topic, *index)));
    }
    Ok(partitions)
}
