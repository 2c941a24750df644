//! Makes requests wait that would otherwise get ahead of a mirror: a group's first consumer, and a new topic.
//!
//! Each asks the source for a bounded time, and not at all while that has been silent.

use super::Mirrors;
use super::link::Link;
use super::offsets::lower;
use ottla_client::mirror::Source;
use ottla_groups_core::coordinator::MirroredGroup;
use ottla_groups_core::offsets::FetchTopic;
use ottla_mirror_core::{Admission, Departure, Inquiry};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// The time for the source's response about something that is not known to be mirrored,
const SHORT_ATTEMPT: Duration = Duration::from_secs(1);
/// and about a group that is.
const LONG_ATTEMPT: Duration = Duration::from_secs(5);
/// A refusal is delayed, because some clients repeat their request at once.
const REFUSAL_DELAY: Duration = Duration::from_millis(200);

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
    /// Fails with `COORDINATOR_LOAD_IN_PROGRESS` until its offsets are copied, or the source has fallen silent.
    pub async fn refresh_idle_group(&self, group: &str, topics: &[FetchTopic<'_>]) -> Result<(), ErrorCode> {
        for link in self.links() {
            let Some(coordinator) = link.observed.last_round.lock().resting.get(group).copied() else {
                continue;
            };
            let is_mirrored = |name: &str| link.mirrored_partition(&TopicPartition::new(name, 0)).is_some();
            if topics.iter().any(|topic| is_mirrored(topic.name)) && !link.is_source_silent() {
                Box::pin(link.refresh_idle_group(group, coordinator)).await?;
            }
        }
        Ok(())
    }

    /// Those of the new `topics` that a mirror is about to create, each with that mirror.
    pub async fn reserved_topics(&self, topics: &[String]) -> BTreeMap<String, String> {
        let (image, mut reserved) = (self.broker.metadata.image(), BTreeMap::new());
        for link in self.links() {
            let new = topics.iter().filter(|name| image.topic_id(name).is_none());
            let names: Vec<_> = link.selected(&image, new).into_iter().cloned().collect();
            if names.is_empty() || image.is_mirror_dormant(&link.name) || link.is_source_silent() {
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
    async fn relation(&self, group: &str) -> Result<MirroredGroup, ErrorCode> {
        let image = self.broker.metadata.image();
        let shard = self.broker.groups.shard_of(&image, group)?;
        shard.inspect(|machine| machine.mirrored_group(&image, &self.name, group)).await?
    }

    async fn refresh_idle_group(&self, group: &str, coordinator: i32) -> Result<(), ErrorCode> {
        if self.relation(group).await? == MirroredGroup::Moved {
            return Ok(());
        }
        let copy = async {
            let (source, _) = self.open(Some(&[])).await.ok()?;
            self.copy_stable_offsets(&source, coordinator, group).await
        };
        if timeout(LONG_ATTEMPT, copy).await.ok().flatten().is_none() {
            tokio::time::sleep(REFUSAL_DELAY).await;
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        self.observed.last_round.lock().resting.remove(group);
        Ok(())
    }

    async fn admits(&self, group: &str) -> Result<bool, ErrorCode> {
        let relation = self.relation(group).await?;
        let asked_ms = self.now_ms();
        let has_topics =
            self.broker.metadata.image().mirror_topics().any(|(_, copy)| copy.record.mirror == self.name);
        let inquiry = self.observed.gate.lock().inquiry(group, relation, has_topics, asked_ms);
        let (limit, mut departure) = match inquiry {
            Inquiry::None => return Ok(true),
            Inquiry::WhetherMirrored => (SHORT_ATTEMPT, None),
            Inquiry::WhetherDeparted => (LONG_ATTEMPT, Some(Departure::Incomplete)),
        };
        _ = timeout(limit, self.depart(group, &mut departure)).await;
        let Some(departure) = departure.filter(|_| self.config.waits_for_groups) else { return Ok(true) };
        let admission = self.observed.gate.lock().decide(group, departure, asked_ms, self.now_ms());
        match admission {
            Admission::BeginWaiting => tracing::info!(
                mirror = self.name,
                group,
                "a group waits for its members at the source to leave, and for its final offsets"
            ),
            Admission::JoinWithoutFinalOffsets => tracing::warn!(
                mirror = self.name,
                group,
                "a group starts without its final offsets, and may repeat records"
            ),
            Admission::Join | Admission::KeepWaiting => {}
        }
        Ok(matches!(admission, Admission::Join | Admission::JoinWithoutFinalOffsets))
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
        let requested_ms = self.now_ms();
        let mut stable = self.mirrored_offsets(source.group_offsets(coordinator, group, true).await.ok()?);
        let mut partitions = stable.keys().copied().collect();
        self.drop_mirrored_back(source, &mut partitions).await.ok()?;
        stable.retain(|id, _| partitions.contains(id));
        let (limits, mut lowered) = (self.limits(partitions).await, stable.clone());
        lower(&mut lowered, &limits);
        self.observed.gate.lock().read_final_offsets(group, requested_ms);
        self.store_offsets(group, Some(&lowered), None).await.ok()?;
        let image = self.broker.metadata.image();
        let has_stopped =
            |id| limits.contains_key(id) && image.mirrored(*id).is_some_and(|it| it.topic.has_ended());
        Some(stable.iter().all(|(id, offset)| lowered.get(id) == Some(offset) || has_stopped(id)))
    }
}
