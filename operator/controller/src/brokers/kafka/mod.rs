//! Implements [`Brokers`] with the Kafka admin client.

#[cfg(test)]
mod tests;

use super::{
    AdminFuture, Brokers, ClusterMetadata, ConfigChange, MovesFuture, NewPartitions, NewTopic,
    PERMIT_DURATION_MS, PERMIT_PREFIX, Refusals,
};
use crate::context::ReconcileError;
use futures::FutureExt;
use ottla_client::activity::{ManagedKind, ManagedResources};
use ottla_client::{
    Admin, AlterOp, ApiError, BrokerStatus, ClientError, ConfigResource, NearLimit, PartitionGrowth,
    PermitDecision, PermitRequest, Reassignment, ResourceKind, TopicDescription,
};
use ottla_operator_core::cluster::FeatureLevel;
use ottla_operator_core::config::Properties;
use ottla_operator_core::groups::{RedriveOutcome, RedriveStep};
use ottla_operator_core::observed::{
    BrokerView, BrokersView, LimitView, PartitionView, PermitScope, VolumeUsage,
};
use ottla_operator_core::plan::Move;
use ottla_operator_core::users::{AccessChanges, AccessView};
use ottla_types::balance;
use ottla_types::mirror::{HandoverReport, HandoverRequest};
use ottla_types::mirror::{MirrorAction, MirrorStatus};
use ottla_types::move_plan::{MovePlanAction, NewMovePlan};
use ottla_types::share::QueueStatus;
use ottla_types::tier::{Restore, RestoreState, TierReport};
use ottla_types::tolerance::{Tolerance, TopicRules};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of topics or groups in one request.
const MAX_BATCH_TOPICS: usize = 200;
/// The maximum number of partitions that brokers accept in one CreateTopics request.
const MAX_BATCH_PARTITIONS: i32 = 10_000;

pub(super) fn text(error: ClientError) -> String {
    error.to_string()
}

fn moves_error(error: ClientError) -> ReconcileError {
    match error.code() {
        Some(ErrorCode::PolicyViolation | ErrorCode::ResourceNotFound | ErrorCode::UnsupportedVersion) => {
            ReconcileError::MovesRefused(text(error))
        }
        _ => ReconcileError::Brokers(text(error)),
    }
}

pub(super) struct KafkaBrokers {
    pub admin: Admin,
}

impl KafkaBrokers {
    async fn defaults(&self) -> Result<Properties, ClientError> {
        let resource = ConfigResource { kind: ResourceKind::Broker, name: String::new() };
        let entries = self.admin.describe_configs(&resource, None, false).await?;
        let set = entries.into_iter().filter(|entry| entry.source == "DYNAMIC_DEFAULT_BROKER_CONFIG");
        Ok(set.filter_map(|entry| Some((entry.key, entry.value?))).collect())
    }

    async fn overrides(
        &self,
        kind: ResourceKind,
        names: Vec<String>,
    ) -> Result<BTreeMap<String, Properties>, String> {
        let resources: Vec<_> = names.into_iter().map(|name| ConfigResource { kind, name }).collect();
        let mut found = BTreeMap::new();
        for batch in resources.chunks(MAX_BATCH_TOPICS) {
            for (resource, response) in self.admin.describe_configs_of(batch).await.map_err(text)? {
                let mut entries = match response {
                    Ok(entries) => entries,
                    // A Group reports its missing settings itself, and a deleted topic has none.
                    Err(_) if kind == ResourceKind::Group => continue,
                    Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => continue,
                    Err(error) => {
                        return Err(format!("cannot read the settings of {}: {error}", resource.name));
                    }
                };
                entries
                    .retain(|entry| matches!(entry.source, "DYNAMIC_TOPIC_CONFIG" | "DYNAMIC_GROUP_CONFIG"));
                let set = entries.into_iter().filter_map(|entry| Some((entry.key, entry.value?)));
                found.insert(resource.name, set.collect());
            }
        }
        Ok(found)
    }

    async fn alter(
        &self,
        kind: ResourceKind,
        changes: BTreeMap<String, ConfigChange>,
    ) -> Result<Refusals, String> {
        let changes: Vec<_> =
            changes.into_iter().map(|(name, change)| (ConfigResource { kind, name }, ops(change))).collect();
        let mut refused = Refusals::new();
        for batch in changes.chunks(MAX_BATCH_TOPICS) {
            let responses = self.admin.alter_configs_of(batch).await.map_err(text)?;
            refused.extend(refusals(responses.into_iter().map(|(resource, it)| (resource.name, it))));
        }
        Ok(refused)
    }

    async fn fetch_metadata(&self) -> Result<ClusterMetadata, ClientError> {
        let status = self.admin.cluster_status().await?;
        // The plans are read first, so that the partitions show every move of a finished one.
        let move_plans = self.admin.move_plans().await?;
        let topics = self.admin.list_topics().await?;
        let moving = self.admin.reassignments().await?;
        let dynamic = self.defaults().await?;
        let ids = topics.iter().map(|topic| (topic.name.clone(), topic.id.to_string())).collect();
        let controllers = status.controllers.iter().map(|node| {
            (node.id, BrokerView { is_controller_only: true, ..broker_view(node, &status.full_controllers) })
        });
        let view = BrokersView {
            cluster_id: status.cluster_id,
            controller: status.controller,
            brokers: status
                .brokers
                .iter()
                .map(|broker| (broker.id, broker_view(broker, &status.full_brokers)))
                .chain(controllers)
                .collect(),
            partitions: partitions(&topics, &moving),
            under_min_isr: count(status.partitions.under_min_isr),
            dynamic,
            move_plans,
            balance: None,
            features: Vec::new(),
            tolerance: None,
            near_limits: BTreeMap::new(),
        };
        Ok(ClusterMetadata { view, ids })
    }
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn broker_view(broker: &BrokerStatus, full_brokers: &[i32]) -> BrokerView {
    let unused = broker
        .permit
        .as_ref()
        .filter(|permit| permit.broker_epoch == broker.epoch && permit.reason.starts_with(PERMIT_PREFIX));
    BrokerView {
        epoch: broker.epoch,
        directory_id: broker.directory_id.clone(),
        version: broker.version.clone(),
        rack: broker.rack.clone(),
        is_active: !broker.fenced && !broker.stopping,
        is_caught_up: broker.is_caught_up(),
        is_full: full_brokers.contains(&broker.id),
        is_cordoned: broker.cordoned,
        is_voter: broker.voter,
        replicas: count(broker.replicas),
        leaders: count(broker.leaders),
        permit: broker.permit.as_ref().map(|permit| permit.epoch),
        unused_permit: unused
            .map(|permit| if permit.forced { PermitScope::Cluster } else { PermitScope::Broker }),
        is_controller_only: false,
        usage: None,
        advertised: None,
    }
}

fn partitions(topics: &[TopicDescription], moving: &[Reassignment]) -> Vec<PartitionView> {
    let moving: BTreeMap<(&str, i32), &Reassignment> =
        moving.iter().map(|one| ((one.partition.topic.as_str(), one.partition.partition), one)).collect();
    let each = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |at| (topic, at)));
    each.map(|(topic, at)| {
        let one = moving.get(&(topic.name.as_str(), at.index));
        let removing = one.map(|one| one.removing.clone()).unwrap_or_default();
        PartitionView {
            topic: topic.name.clone(),
            partition: at.index,
            leader: at.leader,
            replicas: at.replicas.iter().copied().filter(|id| !removing.contains(id)).collect(),
            adding: one.map(|one| one.adding.clone()).unwrap_or_default(),
            removing,
            isr: at.isr.clone(),
            is_moving: one.is_some(),
        }
    })
    .collect()
}

/// Collects the errors of a batched response by resource name.
fn refusals<K: ToString, T>(responses: impl IntoIterator<Item = (K, Result<T, ApiError>)>) -> Refusals {
    responses
        .into_iter()
        .filter_map(|(name, response)| Some((name.to_string(), response.err()?.to_string())))
        .collect()
}

fn ops(change: ConfigChange) -> Vec<(String, AlterOp)> {
    let set = change.set.into_iter().map(|(key, value)| (key, AlterOp::Set(value)));
    set.chain(change.delete.into_iter().map(|key| (key, AlterOp::Delete))).collect()
}

impl Brokers for KafkaBrokers {
    fn describe(&self) -> AdminFuture<'_, ClusterMetadata> {
        async move { self.fetch_metadata().await.map_err(text) }.boxed()
    }

    fn features(&self) -> AdminFuture<'_, Vec<FeatureLevel>> {
        let level = |it: ottla_client::Feature| FeatureLevel {
            name: it.name,
            level: it.finalized.into(),
            supported: (*it.supported.end()).into(),
            raising_to: None,
        };
        async move { Ok(self.admin.describe_features().await.map_err(text)?.into_iter().map(level).collect()) }.boxed()
    }

    fn near_limits(&self, broker: i32) -> AdminFuture<'_, Vec<LimitView>> {
        let view = |NearLimit { name, fails_clients, remedy, .. }| LimitView { name, fails_clients, remedy };
        async move {
            match self.admin.near_limits(broker).await {
                Ok(limits) => Ok(limits.into_iter().map(view).collect()),
                Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Ok(Vec::new()),
                Err(error) => Err(text(error)),
            }
        }
        .boxed()
    }

    fn tier_report(&self, broker: i32) -> AdminFuture<'_, Option<TierReport>> {
        async move { Ok(self.admin.broker_report(broker).await.map_err(text)?.tier) }.boxed()
    }

    fn restore(&self, request: Restore) -> AdminFuture<'_, RestoreState> {
        async move { self.admin.restore(request).await.map_err(text) }.boxed()
    }

    fn take_over_bucket(&self) -> AdminFuture<'_, ()> {
        async move { self.admin.take_over_bucket(false).await.map_err(text) }.boxed()
    }

    fn tolerance(&self) -> AdminFuture<'_, Tolerance> {
        async move { self.admin.tolerance().await.map_err(text) }.boxed()
    }

    fn topic_rules(&self) -> AdminFuture<'_, BTreeMap<String, TopicRules>> {
        async move { self.admin.topic_rules().await.map_err(text) }.boxed()
    }

    fn raise_features(&self, levels: Vec<(String, i32)>) -> AdminFuture<'_, ()> {
        let levels: Vec<_> =
            levels.into_iter().map(|(name, to)| (name, to.try_into().unwrap_or(i16::MAX))).collect();
        async move { self.admin.update_features(&levels, false).await.map_err(text) }.boxed()
    }

    fn declare_managed(
        &self,
        broker: i32,
        kind: ManagedKind,
        names: ManagedResources,
    ) -> AdminFuture<'_, ()> {
        async move { self.admin.declare_managed(broker, kind, names).await.map_err(text) }.boxed()
    }

    fn volume_usage(&self, broker: i32) -> AdminFuture<'_, VolumeUsage> {
        async move {
            let dirs = self.admin.describe_log_dirs(broker, None).await.map_err(text)?;
            let measured = dirs.into_iter().find(|dir| dir.total_bytes > 0 && dir.usable_bytes >= 0);
            let dir = measured.ok_or("the broker cannot measure its volume")?;
            let sizes = dir.replicas.into_iter().map(|it| ((it.topic, it.partition), it.bytes.max(0)));
            Ok(VolumeUsage {
                total_bytes: dir.total_bytes,
                free_bytes: dir.usable_bytes,
                replica_bytes: sizes.collect(),
            })
        }
        .boxed()
    }

    fn advertised_listeners(&self, broker: i32) -> AdminFuture<'_, Option<String>> {
        async move {
            let resource = ConfigResource { kind: ResourceKind::Broker, name: broker.to_string() };
            let keys = ["advertised.listeners".to_owned()];
            let entries = self.admin.describe_configs(&resource, Some(&keys), false).await.map_err(text)?;
            Ok(entries.into_iter().find_map(|entry| entry.value))
        }
        .boxed()
    }

    fn topic_configs(&self, names: Vec<String>) -> AdminFuture<'_, BTreeMap<String, Properties>> {
        self.overrides(ResourceKind::Topic, names).boxed()
    }

    fn group_configs(&self, ids: Vec<String>) -> AdminFuture<'_, BTreeMap<String, Properties>> {
        self.overrides(ResourceKind::Group, ids).boxed()
    }

    fn ask_permit(&self, request: PermitRequest) -> AdminFuture<'_, PermitDecision> {
        async move { self.admin.ask_permit(request).await.map_err(text) }.boxed()
    }

    fn permit_all(&self, reason: String) -> AdminFuture<'_, ()> {
        async move {
            self.admin.permit_all(PERMIT_DURATION_MS, &format!("{PERMIT_PREFIX}{reason}")).await.map_err(text)
        }
        .boxed()
    }

    fn release_permit(&self, broker: i32, epoch: i64) -> AdminFuture<'_, ()> {
        async move { self.admin.release_permit(broker, epoch).await.map_err(text) }.boxed()
    }

    fn cordon(&self, broker: i32, cordoned: bool) -> AdminFuture<'_, ()> {
        async move { self.admin.cordon(broker, cordoned).await.map_err(text) }.boxed()
    }

    fn unregister(&self, broker: i32) -> AdminFuture<'_, ()> {
        async move { self.admin.unregister(broker).await.map_err(text) }.boxed()
    }

    fn reassign(&self, moves: Vec<Move>) -> AdminFuture<'_, Refusals> {
        async move {
            let moves: Vec<_> = moves
                .into_iter()
                .map(|to| (TopicPartition::new(to.topic.as_str(), to.partition), Some(to.replicas)))
                .collect();
            let responses = self.admin.reassign(&moves).await.map_err(text)?;
            Ok(refusals(
                responses
                    .into_iter()
                    .map(|(at, response)| (format!("{}-{}", at.topic, at.partition), response)),
            ))
        }
        .boxed()
    }

    fn submit_move_plan(&self, plan: NewMovePlan) -> MovesFuture<'_, ()> {
        async move { self.admin.submit_move_plan(plan).await.map(drop).map_err(moves_error) }.boxed()
    }

    fn balance_status(&self) -> AdminFuture<'_, balance::Status> {
        async move { self.admin.balance_status().await.map_err(text) }.boxed()
    }

    fn weigh_moves(
        &self,
        moves: Vec<Move>,
        purpose: balance::Purpose,
    ) -> MovesFuture<'_, Result<Vec<Move>, String>> {
        async move { self.admin.weigh_moves(moves, purpose).await.map_err(moves_error) }.boxed()
    }

    fn approve(&self, approval: balance::Approval) -> MovesFuture<'_, ()> {
        async move { self.admin.approve(approval).await.map(drop).map_err(moves_error) }.boxed()
    }

    fn alter_move_plan(&self, name: String, action: MovePlanAction) -> AdminFuture<'_, ()> {
        async move { self.admin.alter_move_plan(&name, action).await.map(drop).map_err(text) }.boxed()
    }

    fn elect_preferred(&self, partitions: Vec<(String, i32)>) -> AdminFuture<'_, ()> {
        async move {
            let partitions: Vec<_> =
                partitions.iter().map(|(topic, at)| TopicPartition::new(topic.as_str(), *at)).collect();
            self.admin.elect_leaders(Some(&partitions), false).await.map(|_| ()).map_err(text)
        }
        .boxed()
    }

    fn alter_defaults(&self, change: ConfigChange) -> AdminFuture<'_, ()> {
        async move {
            let resource = ConfigResource { kind: ResourceKind::Broker, name: String::new() };
            self.admin.alter_configs(&resource, &ops(change), false).await.map_err(text)
        }
        .boxed()
    }

    fn create_topics(&self, topics: Vec<NewTopic>) -> AdminFuture<'_, Refusals> {
        async move {
            let mut refused = Refusals::new();
            for batch in batches(topics) {
                let topics: Vec<_> = batch.into_iter().map(new_topic).collect();
                let responses = self.admin.create_topics(&topics, false).await.map_err(text)?;
                // An existing topic is not an error: the next reconciliation observes it.
let results = responses.into_iter().filter(|(_, result)| !matches!(result, Err(error) if error.code == ErrorCode::TopicAlreadyExists));
refused.extend(refusals(results));
            }
            Ok(refused)
        }
        .boxed()
    }

    fn create_partitions(&self, topics: Vec<NewPartitions>) -> AdminFuture<'_, Refusals> {
        async move {
            let topics: Vec<_> = topics
                .into_iter()
                .map(|to| PartitionGrowth { topic: to.name, count: to.count, assignments: to.assignments })
                .collect();
            let mut refused = Refusals::new();
            for batch in topics.chunks(MAX_BATCH_TOPICS) {
                refused.extend(refusals(self.admin.create_partitions_of(batch).await.map_err(text)?));
            }
            Ok(refused)
        }
        .boxed()
    }

    fn alter_topics(&self, changes: BTreeMap<String, ConfigChange>) -> AdminFuture<'_, Refusals> {
        self.alter(ResourceKind::Topic, changes).boxed()
    }

    fn alter_groups(&self, changes: BTreeMap<String, ConfigChange>) -> AdminFuture<'_, Refusals> {
        self.alter(ResourceKind::Group, changes).boxed()
    }

    fn queue_status(&self, id: String) -> AdminFuture<'_, Option<QueueStatus>> {
        async move { self.admin.queue_status(&id).await.map_err(text) }.boxed()
    }

    fn redrive(&self, step: RedriveStep) -> AdminFuture<'_, RedriveOutcome> {
        async move { super::redrive::run(&self.admin, &step).await }.boxed()
    }

    fn mirrors(&self) -> AdminFuture<'_, Vec<MirrorStatus>> {
        super::mirrors::describe(&self.admin).boxed()
    }

    fn mirrored_topics(&self) -> AdminFuture<'_, BTreeSet<String>> {
        super::mirrors::read_only_topics(&self.admin).boxed()
    }

    fn hand_over(&self, name: String, request: HandoverRequest) -> AdminFuture<'_, HandoverReport> {
        async move { self.admin.hand_over(&name, &request).await.map_err(text) }.boxed()
    }

    fn alter_mirror(&self, name: String, action: MirrorAction) -> AdminFuture<'_, Vec<String>> {
        async move { Ok(self.admin.alter_mirror(&name, action).await.map_err(text)?.warnings) }.boxed()
    }

    fn describe_access(&self, with_keys: bool) -> AdminFuture<'_, AccessView> {
        async move { super::access::describe(&self.admin, with_keys).await.map_err(text) }.boxed()
    }

    fn alter_access(&self, changes: Vec<AccessChanges>) -> AdminFuture<'_, Refusals> {
        async move { super::access::alter(&self.admin, changes).await.map_err(text) }.boxed()
    }

    fn delete_topics(&self, names: Vec<String>) -> AdminFuture<'_, Refusals> {
        async move {
            let mut refused = Refusals::new();
            for batch in names.chunks(MAX_BATCH_TOPICS) {
                refused.extend(refusals(self.admin.delete_topics(batch).await.map_err(text)?));
            }
            Ok(refused)
        }
        .boxed()
    }
}

/// Splits topics into batches that respect the limits of one CreateTopics request.
fn batches(topics: Vec<NewTopic>) -> Vec<Vec<NewTopic>> {
    let mut batches: Vec<Vec<NewTopic>> = Vec::new();
    let mut room = 0;
    for topic in topics {
        let partitions = topic.partitions.max(1);
        match batches.last_mut().filter(|batch| batch.len() < MAX_BATCH_TOPICS && partitions <= room) {
            Some(batch) => batch.push(topic),
            None => {
                room = MAX_BATCH_PARTITIONS;
                batches.push(vec![topic]);
            }
        }
        room -= partitions;
    }
    batches
}

fn new_topic(topic: NewTopic) -> ottla_client::NewTopic {
    let factor = topic.replication_factor.and_then(|factor| i16::try_from(factor).ok());
    ottla_client::NewTopic {
        name: topic.name,
        partitions: Some(topic.partitions),
        replication_factor: factor,
        assignments: Vec::new(),
        configs: topic.config.into_iter().collect(),
    }
}
