//! Makes requests wait that would otherwise get ahead of a mirror: a group's first consumer, and a new topic.
//!
//! Each asks the source for a bounded time, and not at all while that has been silent.

use super::Mirrors;
use super::link::Link;
use super::offsets::lower;
use ottla_client::mirror::Source;
use ottla_core::group::coordinator::MirroredGroup;
use ottla_core::group::offsets::FetchTopic;
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The time for the source's response about something that is not known to be mirrored,
const SHORT_ATTEMPT: Duration = Duration::from_secs(1);
/// and about a group that is.
const LONG_ATTEMPT: Duration = Duration::from_secs(5);
/// A source that has not been reached for this long is not asked about unknown names.
const SILENCE: Duration = Duration::from_secs(5);
/// A group waits this long for a source that does not respond, or for a copy that lags.
const PATIENCE: Duration = Duration::from_secs(30);
/// A refusal is delayed, because some clients repeat their request at once.
const REFUSAL_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// Only groups that the source has.
    groups: BTreeMap<String, Arrival>,
    /// The idle groups that the last round has left out, each with its coordinator at the source.
    pub resting: BTreeMap<String, i32>,
    pub reached_at: Option<Instant>,
    /// The beginning of the last round that copied all offsets, or else of the first round.
    pub copied_at: Option<Instant>,
    pub problem: Option<String>,
}

#[derive(Debug, Default)]
struct Arrival {
    asked_at: Option<Instant>,
    /// When the final offsets were requested from the source.
    read_at: Option<Instant>,
    delayed_since: Option<Instant>,
}

impl Arrivals {
    pub fn begin_round(&mut self, now: Instant) {
        self.groups.retain(|_, it| it.asked_at.max(it.read_at).is_some_and(|at| at.elapsed() < PATIENCE));
        self.copied_at.get_or_insert(now);
        self.reached_at.get_or_insert(now);
    }

    pub fn end_round(&mut self, copied_at: Option<Instant>, problem: Option<String>) {
        (self.copied_at, self.problem) = (copied_at.or(self.copied_at), problem);
    }

    pub fn has_read_after(&self, group: &str, at: Instant) -> bool {
        self.groups.get(group).is_some_and(|it| it.read_at > Some(at))
    }

    /// The groups whose members were just refused.
    pub fn held_back(&self) -> impl Iterator<Item = &String> {
        self.groups
            .iter()
            .filter(|(_, it)| {
                it.asked_at.is_some_and(|at| at.elapsed() < LONG_ATTEMPT * 2) && it.asked_at > it.read_at
            })
            .map(|it| it.0)
    }

    pub fn is_silent(&self) -> bool {
        self.reached_at.is_some_and(|at| at.elapsed() > SILENCE)
    }
}

/// The state of a group at the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Departure {
    HasMembers,
    /// The final offsets are not stored here yet.
    Incomplete,
    Complete,
}

impl Mirrors {
    /// Fails with `COORDINATOR_LOAD_IN_PROGRESS` while a member that joins would repeat records.
    pub async fn admit_member(&self, group: &str) -> Result<(), ErrorCode> {
        for link in self.links() {
            if link.config.groups.selects(group) && !Box::pin(link.admits(group)).await? {
                tokio::time::sleep(REFUSAL_DELAY).await;
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
        }
        Ok(())
    }

    /// A consumer that assigns its own partitions never joins, and may have worked since its idle group was read.
    pub async fn refresh_idle_group(&self, group: &str, topics: &[FetchTopic<'_>]) {
        for link in self.links() {
            let is_mirrored = |name: &str| link.mirrored_partition(&TopicPartition::new(name, 0)).is_some();
            if !topics.iter().any(|topic| is_mirrored(topic.name))
                || link.observed.arrivals.lock().is_silent()
            {
                continue;
            }
            let Some(coordinator) = link.observed.arrivals.lock().resting.remove(group) else { continue };
            let copy = async {
                let (source, _) = link.open(Some(&[])).await.ok()?;
                link.copy_stable_offsets(&source, coordinator, group).await
            };
            _ = timeout(SHORT_ATTEMPT, Box::pin(copy)).await;
        }
    }

    /// Those of the new `topics` that a mirror is about to create, each with that mirror.
    pub async fn reserved_topics(&self, topics: &[String]) -> BTreeMap<String, String> {
        let (image, mut reserved) = (self.broker.metadata.image(), BTreeMap::new());
        for link in self.links() {
            let new = topics.iter().filter(|name| image.topic_id(name).is_none());
            let names: Vec<_> = link.selected(&image, new).into_iter().cloned().collect();
            if names.is_empty()
                || image.is_mirror_dormant(&link.name)
                || link.observed.arrivals.lock().is_silent()
            {
                continue;
            }
            if let Ok(Ok(survey)) = timeout(SHORT_ATTEMPT, Box::pin(link.survey(Some(&names)))).await {
                let found = names
                    .into_iter()
                    .filter(|it| survey.metadata.topic(it).is_ok() && !survey.is_mirrored_back(it));
                reserved.extend(found.map(|name| (name, link.name.clone())));
            }
        }
        reserved
    }
}

impl Link {
    async fn admits(&self, group: &str) -> Result<bool, ErrorCode> {
        let image = self.broker.metadata.image();
        let shard = self.broker.groups.shard_of(&image, group)?;
        let relation = shard.inspect(|machine| machine.mirrored_group(&image, &self.name, group)).await??;
        let is_known =
            relation == MirroredGroup::Copied || self.observed.arrivals.lock().groups.contains_key(group);
        let is_unrelated =
            || self.observed.arrivals.lock().is_silent() || image.topics_of_mirror(&self.name).is_empty();
        if relation == MirroredGroup::Moved || !is_known && is_unrelated() {
            return Ok(true);
        }
        let (now, mut departure) = (Instant::now(), is_known.then_some(Departure::Incomplete));
        _ = timeout(if is_known { LONG_ATTEMPT } else { SHORT_ATTEMPT }, self.depart(group, &mut departure))
            .await;
        let Some(departure) =
            departure.filter(|it| *it != Departure::Complete && self.config.waits_for_groups)
        else {
            return Ok(true);
        };
        let mut arrivals = self.observed.arrivals.lock();
        let arrival = arrivals.groups.entry(group.to_owned()).or_default();
        if arrival.asked_at.replace(now).is_none() {
            tracing::info!(
                mirror = self.name,
                group,
                "a group waits for its members at the source to leave, and for its final offsets"
            );
        }
        arrival.delayed_since =
            (departure == Departure::Incomplete).then(|| arrival.delayed_since.unwrap_or(now));
        let gives_up = arrival.delayed_since.is_some_and(|since| since.elapsed() >= PATIENCE);
        if gives_up {
            tracing::warn!(
                mirror = self.name,
                group,
                "a group starts without its final offsets, and may repeat records"
            );
        }
        Ok(gives_up)
    }

    /// Advances `departure` as far as the source responds. It stays `None` for a group without mirrored topics.
    async fn depart(&self, group: &str, departure: &mut Option<Departure>) -> Option<()> {
        let (source, _) = self.open(Some(&[])).await.ok()?;
        let coordinator = source.coordinator(group).await.ok()?;
        let members = source.members(coordinator, group).await.ok()?;
        let offsets = self.mirrored_offsets(source.group_offsets(coordinator, group, false).await.ok()?);
        if offsets.is_empty()
            && !members.iter().flat_map(|it| &it.assignment).any(|it| self.mirrored_partition(it).is_some())
        {
            // During a rebalance, a group that has not committed yet shows no topics.
            *departure = departure.and((!members.is_empty()).then_some(Departure::Incomplete));
            return None;
        }
        *departure = Some(Departure::Incomplete);
        let has_members = self.config.waits_for_groups
            && (!members.is_empty() || source.is_active_streams_group(coordinator, group).await.ok()?);
        if has_members {
            *departure = Some(Departure::HasMembers);
            return None;
        }
        let is_complete = self.copy_stable_offsets(&source, coordinator, group).await?;
        is_complete.then(|| *departure = Some(Departure::Complete))
    }

    /// Returns false if a copy has yet to reach one of the offsets.
    async fn copy_stable_offsets(&self, source: &Source, coordinator: i32, group: &str) -> Option<bool> {
        let read_at = Instant::now();
        let mut stable = self.mirrored_offsets(source.group_offsets(coordinator, group, true).await.ok()?);
        let mut partitions = stable.keys().copied().collect();
        self.drop_mirrored_back(source, &mut partitions).await.ok()?;
        stable.retain(|id, _| partitions.contains(id));
        let (limits, mut lowered) = (self.limits(partitions).await, stable.clone());
        lower(&mut lowered, &limits);
        self.observed.arrivals.lock().groups.entry(group.to_owned()).or_default().read_at = Some(read_at);
        self.store_offsets(group, Some(&lowered), None).await.ok()?;
        let image = self.broker.metadata.image();
        let has_stopped =
            |id| limits.contains_key(id) && image.mirrored(*id).is_some_and(|it| it.topic.has_ended());
        Some(stable.iter().all(|(id, offset)| lowered.get(id) == Some(offset) || has_stopped(id)))
    }
}
