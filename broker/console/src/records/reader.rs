//! Reads ranges of one topic, and notes what it cannot read instead of failing as a whole.

use super::pace;
use super::scan::{Scan, Visitor};
use crate::App;
use crate::clients::UserClient;
use crate::error::{Error, Result};
use crate::gaps::cut_off_warning;
use crate::login::Identity;
use crate::visit::describe_topic;
use futures::future::join_all;
use ottla_access::gateway::Gateway;
use ottla_admin::text::abbreviate;
use ottla_client::tier::TieredPartition;
use ottla_client::{Admin, Batches, Isolation, OffsetSpec};
use ottla_decode::Formats;
use ottla_records::RecordBatch;
use ottla_schemas::Reading;
use ottla_types::{ErrorCode, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A quota can pause a connection for long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The probe only makes a denial prompt, because every fetch is authorized.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_WARNINGS: usize = 5;
/// A search lets other requests run after this long.
const TURN: Duration = Duration::from_millis(2);
/// A short range begins with a small fetch, because a topic may have thousands of partitions.
const SHORT_RANGE: i64 = 100;
const SMALL_FETCH_BYTES: i32 = 64 << 10;
const FETCH_BYTES: i32 = 1 << 20;

/// The log start offset, the last stable offset and the high watermark, in this order of size.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    pub start: i64,
    pub stable: i64,
    pub end: i64,
}

pub struct Reader {
    admin: Admin,
    /// Looks up offsets with a short timeout, so that a hung broker does not hold up the other partitions.
    user: Rc<UserClient>,
    pub topic: String,
    id: Option<TopicId>,
    gateway: Arc<Gateway>,
    pub bounds: BTreeMap<i32, Bounds>,
    /// The partitions that have no bounds, and why.
    pub unreachable: BTreeMap<i32, ErrorCode>,
    /// The leaders of the partitions that have bounds.
    leaders: BTreeSet<i32>,
    gaps: BTreeSet<String>,
    pub reading: Reading,
}

impl Reader {
    /// Uses connections of its own, so that the user's pages do not wait behind its fetches.
    pub async fn open(
        app: &Rc<App>,
        who: &Identity,
        topic: &str,
        partition: Option<i32>,
        formats: Formats,
    ) -> Result<Self> {
        let (admin, gateway) = (app.connect(who, REQUEST_TIMEOUT).await?, app.gateway.clone());
        let (id, bounds, unreachable, gaps) = Default::default();
        let mut reader = Self {
            admin,
            user: app.client_of(who).await?,
            topic: topic.to_owned(),
            id,
            gateway,
            bounds,
            unreachable,
            leaders: BTreeSet::new(),
            gaps,
            reading: app.schemas.reading(topic, formats),
        };
        reader.refresh(partition).await?;
        app.schemas.add_files(&mut reader.reading, topic).await;
        Ok(reader)
    }

    /// Looks up the bounds of one partition or of all, and fails unless the user may read them.
    pub async fn refresh(&mut self, partition: Option<i32>) -> Result<()> {
        // Each client has its own cache of leaders.
        describe_topic(&self.user.admin, &self.topic).await?;
        let topic = describe_topic(&self.admin, &self.topic).await?;
        if *self.id.get_or_insert(topic.id) != topic.id {
            return Err(Error::conflict("The topic was deleted and created again. Search again."));
        }
        let indexes: Vec<_> = topic
            .partitions
            .iter()
            .map(|it| it.index)
            .filter(|index| partition.is_none_or(|it| it == *index))
            .collect();
        if indexes.is_empty() {
            return Err(Error::not_found(format!(
                "The topic has the partitions 0 to {}.",
                topic.partitions.len().saturating_sub(1)
            )));
        }
        self.unreachable.clear();
        let starts = self.offsets(indexes.iter(), OffsetSpec::Earliest, Isolation::ReadUncommitted).await;
        let stables = self.offsets(starts.keys(), OffsetSpec::Latest, Isolation::ReadCommitted).await;
        let ends = self.offsets(stables.keys(), OffsetSpec::Latest, Isolation::ReadUncommitted).await;
        let bounds = |(index, end): (i32, i64)| {
            let start = end.min(*starts.get(&index)?);
            Some((index, Bounds { start, stable: end.min(*stables.get(&index)?).max(start), end }))
        };
        self.bounds = ends.into_iter().filter_map(bounds).collect();
        let reachable =
            topic.partitions.iter().filter(|partition| self.bounds.contains_key(&partition.index));
        self.leaders = reachable.map(|partition| partition.leader).collect();
        let Some((&index, &Bounds { end, .. })) = self.bounds.first_key_value() else { return Ok(()) };
        let at = TopicPartition::new(&self.topic, index);
        let mut probe = Batches::new(&self.admin, &at, end..end, Isolation::ReadUncommitted);
        let checked = tokio::time::timeout(PROBE_TIMEOUT, probe.check_access()).await.unwrap_or(Ok(()));
        checked
            .err()
            .map(|error| Error::from(error).needing("Read"))
            .filter(Error::is_denial)
            .map_or(Ok(()), Err)
    }

    /// Leaves out the partitions whose leader does not answer.
    pub async fn offsets(
        &mut self,
        indexes: impl Iterator<Item = &i32>,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> BTreeMap<i32, i64> {
        let partitions: Vec<_> = indexes.map(|index| TopicPartition::new(&self.topic, *index)).collect();
        let mut found = BTreeMap::new();
        for (at, offset) in self.user.admin.offsets_of(&partitions, spec, isolation).await {
            match offset {
                Ok(offset) => _ = found.insert(at.partition, offset),
                Err(code) => _ = self.unreachable.insert(at.partition, code),
            }
        }
        found
    }

    /// Leaves out the leaders that do not answer, so it may only decide the order of reads.
    pub async fn known_tiers(&self) -> Vec<TieredPartition> {
        let asked = self.leaders.iter().map(|id| self.user.admin.tiered_partitions(*id, Some(&self.topic)));
        join_all(asked).await.into_iter().flatten().flatten().collect()
    }

    async fn is_only_in_bucket(&self, index: i32, offset: i64) -> Result<bool> {
        let topic = describe_topic(&self.admin, &self.topic).await?;
        let partition =
            topic.partitions.iter().find(|partition| partition.index == index && partition.leader >= 0);
        let leader = partition.ok_or_else(|| Error::unavailable("The partition has no leader."))?.leader;
        let tiered = self.admin.tiered_partitions(leader, Some(&self.topic)).await?;
        Ok(tiered.iter().any(|led| led.partition == index && offset < led.local_start_offset))
    }

    /// Returns the batch at `offset`, and whether it is aborted. A leader that waits for the bucket sends empty
    /// responses, which `batches` takes for a gap at the end of the log after half a minute.
    async fn next_batch(
        &self,
        batches: &mut Batches<'_>,
        index: i32,
        offset: i64,
    ) -> Result<Option<(RecordBatch, bool)>> {
        let next = batches.next_with_aborted().await;
        let is_stuck = match &next {
            Ok(batch) => batch.is_none() && !batches.has_reached_end(),
            Err(error) => error.code() == Some(ErrorCode::KafkaStorageError),
        };
        if is_stuck && Box::pin(self.is_only_in_bucket(index, offset)).await? {
            return Err(Error::unavailable(format!(
                "Offset {offset} is only in the bucket, which did not return it. The overview shows the \
                 cluster's problems."
            )));
        }
        Ok(next?)
    }

    pub fn warn(&mut self, gap: String) {
        self.gaps.insert(if self.gaps.len() < MAX_WARNINGS {
            gap
        } else {
            "There are further gaps.".to_owned()
        });
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let mut by_cause = BTreeMap::<_, Vec<_>>::new();
        for (index, code) in &self.unreachable {
            let cause = match code {
                ErrorCode::KafkaStorageError => "cannot read its disk or the bucket".to_owned(),
                code => format!("does not answer ({code})"),
            };
            by_cause.entry(cause).or_default().push(index.to_string());
        }
        let unreachable = by_cause.into_iter().map(|(cause, indexes)| match &indexes[..] {
            [index] => format!("Partition {index} is left out, because its leader {cause}."),
            _ => format!(
                "Partitions {} are left out, because the leader of each {cause}.",
                abbreviate(&indexes)
            ),
        });
        cut_off_warning(&self.gateway).into_iter().chain(unreachable).chain(self.gaps.iter().cloned())
    }

    /// Shows every record and marker in `range` to `visit`, by ascending offset.
    pub async fn read(&mut self, index: i32, range: &Range<i64>, visit: Visitor<'_>) -> Result<()> {
        let (admin, at, mut turn) =
            (self.admin.clone(), TopicPartition::new(&self.topic, index), Instant::now());
        let stable = self.bounds.get(&index).map_or(0, |it| it.stable).max(range.start).min(range.end);
        for (part, isolation) in
            [(range.start..stable, Isolation::ReadCommitted), (stable..range.end, Isolation::ReadUncommitted)]
        {
            let fetch_bytes = if self.gateway.has_producers() { pace::FETCH_BYTES } else { FETCH_BYTES };
            let mut batches = Batches::new(&admin, &at, part.clone(), isolation);
            batches.set_fetch_bytes(if part.end - part.start <= SHORT_RANGE {
                SMALL_FETCH_BYTES
            } else {
                fetch_bytes
            });
            let mut offset = part.start;
            while let Some((batch, is_aborted)) = self.next_batch(&mut batches, index, offset).await? {
                offset = batch.header.next_offset();
                batches.set_fetch_bytes(fetch_bytes);
                let label = is_aborted
                    .then_some("Aborted")
                    .or((isolation == Isolation::ReadUncommitted).then_some("Not stable"));
                let scan = Scan { batch: &batch, range: &part, label, gateway: &self.gateway };
                match scan.run(&mut self.reading, visit).await {
                    Ok(ControlFlow::Break(())) => return Ok(()),
                    Ok(ControlFlow::Continue(())) => {}
                    Err(error) => self.warn(format!(
                        "The batch at offset {} of partition {index} is left out: {error}.",
                        batch.header.base_offset
                    )),
                }
                if turn.elapsed() > TURN {
                    tokio::task::yield_now().await;
                    turn = Instant::now();
                }
            }
            if !batches.has_reached_end() {
                self.warn(format!(
                    "Partition {index} returned nothing just below offset {}. It may be compacted, or its \
                     disk slow.",
                    part.end,
                ));
            }
        }
        Ok(())
    }
}
