//! Handles ElectLeaders (KIP-460) and automatic preferred leader election.

use super::draft::Draft;
use super::partition::Election;
use super::sweep::{self, TopicPolicyCache};
use super::unclean_recovery::longest_log;
use super::{Controller, ControllerResult, Reply};
use ottla_types::{ApiError, BrokerId, ErrorCode, TopicIdPartition, TopicPartition};

/// The maximum number of automatic elections per batch (Kafka's `MAX_ELECTIONS_PER_IMBALANCE`).
const MAX_ELECTIONS_PER_BATCH: usize = 1_000;

/// The kind of election that an administrator requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ElectionType {
    /// Elects the preferred replica if it is in sync.
    Preferred,
    /// Elects a leader for an offline partition, even from outside the ISR.
    Unclean,
}

impl Controller {
    /// `None` selects all partitions, and omits from the reply those that need no election.
    pub(super) fn elect_leaders(
        &mut self,
        kind: ElectionType,
        partitions: Option<Vec<TopicPartition>>,
    ) -> ControllerResult {
        let is_for_all = partitions.is_none();
        let partitions = partitions.unwrap_or_else(|| self.every_partition());
        let mut draft = self.draft();
        let mut results = Vec::new();
        for partition in partitions {
            let result = self.elect_leader(&mut draft, kind, &partition);
            let is_unnecessary = matches!(&result, Err(error) if error.code == ErrorCode::ElectionNotNeeded);
            if !(is_for_all && is_unnecessary) {
                results.push((partition, result));
            }
        }
        self.finish(draft, Reply::ElectLeaders(results))
    }

    fn every_partition(&self) -> Vec<TopicPartition> {
        let topics = self.image.topic_ids().values().filter_map(|id| self.image.topic(*id));
        let partitions = topics.flat_map(|topic| {
            (0..topic.partitions.len() as i32).map(|index| TopicPartition::new(&*topic.name, index))
        });
        partitions.collect()
    }

    fn elect_leader(
        &self,
        draft: &mut Draft,
        kind: ElectionType,
        name: &TopicPartition,
    ) -> Result<(), ApiError> {
        let unknown = |what| ApiError::new(ErrorCode::UnknownTopicOrPartition, what);
        let topic = draft.image.topic_by_name(&name.topic);
        let topic = topic.ok_or_else(|| unknown(format!("No such topic as {}", name.topic)))?;
        let key = TopicIdPartition { topic_id: topic.id, partition: name.partition };
        let partition = topic.partition(name.partition);
        let partition = partition.ok_or_else(|| unknown(format!("No such partition as {name}")))?;
        let is_unnecessary = match kind {
            ElectionType::Preferred => partition.has_preferred_leader(),
            ElectionType::Unclean => !partition.leader.is_none(),
        };
        if is_unnecessary {
            return Err(ErrorCode::ElectionNotNeeded.into());
        }
        let policy = self.config.topic_policy(&draft.image, &topic.name);
        let mut update = sweep::update(draft, partition, key, policy);
        (update.election, update.accept_total_loss) = match kind {
            ElectionType::Preferred => (Election::Preferred, false),
            ElectionType::Unclean => (Election::Unclean, true),
        };
        if kind == ElectionType::Unclean {
            update.longest_log = longest_log(partition, &self.log_reports(&draft.image, key, partition));
        }
        let change = update.build();
        let elected = change.as_ref().and_then(|change| change.leader).map(BrokerId);
        match (kind, elected) {
            (ElectionType::Preferred, Some(leader)) if leader == partition.preferred_leader() => {}
            (ElectionType::Preferred, _) => {
                return Err(ApiError::new(
                    ErrorCode::PreferredLeaderNotAvailable,
                    "The preferred leader was not available.",
                ));
            }
            (ElectionType::Unclean, Some(leader)) if !leader.is_none() => {}
            (ElectionType::Unclean, _) => {
                return Err(ApiError::new(
                    ErrorCode::EligibleLeadersNotAvailable,
                    "No eligible leaders are available.",
                ));
            }
        }
        sweep::apply(draft, key, change);
        Ok(())
    }

    /// Elects preferred leaders that are in sync. Returns true if more remain than fit in one batch.
    pub(super) fn balance_leaders(&self, draft: &mut Draft) -> bool {
        let mut policies = TopicPolicyCache::default();
        let mut found: Vec<TopicIdPartition> = Vec::new();
        for topic in draft.image.topics().values() {
            for (index, partition) in topic.partitions.iter().enumerate() {
                let preferred = partition.preferred_leader();
                let can_lead = partition.isr.contains(&preferred)
                    && draft.image.is_active(preferred)
                    && !draft.image.is_locked_out(preferred)
                    && !self.is_disk_full(preferred, partition);
                if can_lead && !partition.has_preferred_leader() {
                    found.push(TopicIdPartition { topic_id: topic.id, partition: index as i32 });
                }
                if found.len() > MAX_ELECTIONS_PER_BATCH {
                    break;
                }
            }
        }
        let has_more = found.len() > MAX_ELECTIONS_PER_BATCH;
        found.truncate(MAX_ELECTIONS_PER_BATCH);
        for key in found {
            let Some(partition) = draft.image.partition(key) else { continue };
            let policy = policies.get(&self.config, &draft.image, key.topic_id);
            let mut update = sweep::update(draft, partition, key, policy);
            update.election = Election::Preferred;
            let change = update.build();
            sweep::apply(draft, key, change);
        }
        has_more
    }
}
