//! Plans the creation, update or deletion of a single topic.

use super::placement::{self as racks, allowed};
use super::status::{self, Reason};
use super::{Action, ClusterState, TopicsView};
use crate::config::Properties;
use crate::dependent::Dependent;
use crate::observed::{BrokersView, PartitionView};
use crate::plan::Move;
use crate::topic::{AdoptionPolicy, ConfigPolicy, DeletionPolicy, Topic, TopicStatus};
use crate::{decoding, validate};
use ottla_metadata::{SAFE_FACTOR, placement};
use ottla_types::BrokerId;
use std::collections::BTreeMap;

/// Limits the config of one Topic, so that it cannot make a request too large for the others in its batch.
const MAX_CONFIG_BYTES: usize = 32_000;

/// A Topic resource and the observed partitions of its Kafka topic.
pub(super) struct TopicView<'a> {
    pub topic: &'a Topic,
    /// Another resource that manages the same Kafka topic and takes precedence.
    pub other_owner: Option<&'a Topic>,
    /// A resource with `Retain` names the same Kafka topic.
    pub is_retained: bool,
    pub partitions: &'a [&'a PartitionView],
}

type Decision = (Vec<Action>, TopicStatus);

impl TopicView<'_> {
    pub(super) fn decide(&self, actions: Vec<Action>, reason: Reason, message: impl AsRef<str>) -> Decision {
        let before = self.topic.status.clone().unwrap_or_default();
        (actions, status::with(self, before, reason, message.as_ref()))
    }

    fn recorded_id(&self) -> Option<&str> {
        self.topic.status.as_ref().and_then(|status| status.topic_id.as_deref())
    }
}

/// The resource learns nothing about the topic, and deleting it keeps the records.
pub(super) fn not_allowed(topic: &Topic, why: &str) -> Decision {
    let view = TopicView { topic, other_owner: None, is_retained: false, partitions: &[] };
    let (actions, status) = view.decide(remove_finalizer(&view), Reason::NotAllowed, why);
    (actions, TopicStatus { partitions: None, ..status })
}

pub(super) fn plan(view: &TopicView<'_>, cluster: ClusterState<'_>) -> Decision {
    if view.topic.metadata.deletion_timestamp.is_some() {
        return delete(view, cluster);
    }
    let release = if view.is_retained { remove_finalizer(view) } else { vec![] };
    let cluster_name = &view.topic.spec.cluster_ref.name;
    let (brokers, ids, configs, mirrored) = match cluster {
        ClusterState::Up(TopicsView { brokers, ids, configs, mirrored, .. }) => {
            (brokers, ids, configs, mirrored)
        }
        ClusterState::Missing => {
            let message = view.topic.missing_cluster_message();
            return view.decide(remove_finalizer(view), Reason::ClusterMissing, message);
        }
        ClusterState::Terminating => {
            return view.decide(
                remove_finalizer(view),
                Reason::ClusterMissing,
                format!("Cluster {cluster_name} is being deleted"),
            );
        }
        ClusterState::Unreachable(cause) => return view.decide(release, Reason::ClusterUnreachable, cause),
        ClusterState::Paused(cause) => return view.decide(release, Reason::Paused, cause),
    };
    if let Some(owner) = view.other_owner {
        let (owner, topic) = (owner.name_seen_from(view.topic), view.topic.topic_name());
        let message =
            format!("Topic {owner} manages {topic:?}; delete it to hand the topic and its records over");
        return view.decide(vec![], Reason::Conflict, message);
    }
    if let Some(error) = decoding::spec_error(view.topic) {
        return view.decide(vec![], Reason::Invalid, error);
    }
    if view.topic.spec.config.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
        > MAX_CONFIG_BYTES
    {
        return view.decide(
            vec![],
            Reason::InvalidConfig,
            format!("spec.config has more than {MAX_CONFIG_BYTES} bytes"),
        );
    }
    let invalid = validate::topic_config(&view.topic.spec.config);
    if !invalid.is_empty() {
        let reasons: Vec<String> = invalid.iter().map(ToString::to_string).collect();
        return view.decide(vec![], Reason::InvalidConfig, reasons.join("; "));
    }
    if let Some(reason) = racks::check(view.topic) {
        return view.decide(vec![], Reason::InvalidConfig, reason);
    }
    let name = view.topic.topic_name();
    if let Some(message) = mirrored.wait_message(name, ids.contains_key(name)) {
        return view.decide(vec![], Reason::Mirrored, message);
    }
    let actions = sync_finalizer(view);
    match (ids.get(name), view.recorded_id()) {
        (None, None) => create(view, brokers, actions),
        (None, Some(_)) => {
            let message = "the topic was deleted outside the operator and is not recreated automatically; \
                undelete it from the backup, or delete and reapply this resource to create an empty topic";
            view.decide(vec![], Reason::Missing, message)
        }
        (Some(id), Some(recorded)) if id != recorded && !is_undeleted(id, recorded) => {
            let message = format!(
                "the topic was recreated outside the operator (topic id {id}, expected {recorded}); \
                 delete and reapply this resource to adopt it"
            );
            view.decide(vec![], Reason::Replaced, message)
        }
        (Some(_), None) if racks::refuses_to_adopt(view.topic) => {
            let message = "the topic already exists; set spec.adoptionPolicy to Adopt to manage it";
            view.decide(vec![], Reason::Exists, message)
        }
        (Some(id), _) => update(view, brokers, configs.get(name), actions, id),
    }
}

/// True if the topic `id` has the records of the deleted topic `recorded`.
fn is_undeleted(id: &str, recorded: &str) -> bool {
    recorded.parse().is_ok_and(|recorded: ottla_types::TopicId| recorded.after_undeletion().to_string() == id)
}

/// A Topic has the finalizer if no resource for its topic has `Retain`. Such a resource disappears at once, so it
/// could not protect the records if both were deleted together.
fn sync_finalizer(view: &TopicView<'_>) -> Vec<Action> {
    match (view.is_retained, view.topic.has_finalizer()) {
        (false, false) => vec![Action::AddFinalizer],
        (true, true) => vec![Action::RemoveFinalizer],
        _ => vec![],
    }
}

fn remove_finalizer(view: &TopicView<'_>) -> Vec<Action> {
    if view.topic.has_finalizer() { vec![Action::RemoveFinalizer] } else { vec![] }
}

/// Finalizes a deleted resource. The Kafka topic is deleted only if its id matches `status.topicId`.
fn delete(view: &TopicView<'_>, cluster: ClusterState<'_>) -> Decision {
    if !view.topic.has_finalizer() {
        return view.decide(vec![], Reason::Deleting, "");
    }
    if view.other_owner.is_some_and(|owner| owner.metadata.deletion_timestamp.is_none()) {
        return view.decide(
            remove_finalizer(view),
            Reason::Deleting,
            "the topic is retained for another Topic",
        );
    }
    if view.is_retained {
        return view.decide(remove_finalizer(view), Reason::Deleting, "");
    }
    let (ids, recorded) = match (cluster, view.recorded_id()) {
        (ClusterState::Up(TopicsView { ids, .. }), Some(recorded)) => (ids, recorded),
        (ClusterState::Unreachable(cause) | ClusterState::Paused(cause), Some(_)) => {
            return view.decide(
                vec![],
                Reason::Deleting,
                format!("the topic cannot be deleted yet: {cause}"),
            );
        }
        _ => return view.decide(remove_finalizer(view), Reason::Deleting, ""),
    };
    let exists = ids.get(view.topic.topic_name()).is_some_and(|id| id == recorded);
    if exists && view.topic.spec.deletion_policy == DeletionPolicy::Delete {
        return view.decide(vec![Action::Delete], Reason::Deleting, "the topic is being deleted");
    }
    view.decide(remove_finalizer(view), Reason::Deleting, "")
}

fn create(view: &TopicView<'_>, brokers: &BrokersView, mut actions: Vec<Action>) -> Decision {
    let spec = &view.topic.spec;
    let config = racks::wanted_config(view.topic);
    let replication_factor = spec.replication_factor;
    if spec.placement.is_some() {
        // The controller places the partitions, and its default follows the brokers in these racks.
        let in_racks = allowed(brokers, view.topic, None).len();
        let factor = replication_factor.unwrap_or(in_racks.clamp(1, SAFE_FACTOR) as i32);
        if let Err(message) = place(view, brokers, spec.partitions, usize::try_from(factor).unwrap_or(1)) {
            return view.decide(vec![], Reason::NoPlacement, message);
        }
    }
    let is_recorded = view.topic.status.as_ref().is_some_and(|status| status.creating);
    if spec.adoption_policy == AdoptionPolicy::Refuse && !is_recorded {
        actions.push(Action::RecordCreating);
    }
    let config_keys = config.keys().cloned().collect();
    actions.push(Action::Create { partitions: spec.partitions, replication_factor, config });
    let (actions, mut status) = view.decide(actions, Reason::Creating, "the topic is being created");
    status.config_keys = config_keys;
    (actions, status)
}

fn place(
    view: &TopicView<'_>,
    brokers: &BrokersView,
    partitions: i32,
    factor: usize,
) -> Result<Vec<Vec<i32>>, String> {
    let partitions = usize::try_from(partitions).unwrap_or(0);
    let candidates = allowed(brokers, view.topic, None);
    let placed = placement::place(&candidates, partitions, factor, seed(view.topic));
    let placed = placed.map_err(|error| format!("cannot place replicas in spec.placement.racks: {error}"))?;
    Ok(placed.into_iter().map(|set| set.into_iter().map(|id| id.0).collect()).collect())
}

fn seed(topic: &Topic) -> u64 {
    topic.topic_name().bytes().fold(0, |seed, byte| ottla_types::random::mix(seed ^ u64::from(byte)))
}

/// Plans all changes to an existing topic: partitions, config and replication factor.
fn update(
    view: &TopicView<'_>,
    brokers: &BrokersView,
    config: Option<&Properties>,
    mut actions: Vec<Action>,
    id: &str,
) -> Decision {
    let spec = &view.topic.spec;
    let mut problem = None;
    let count = i32::try_from(view.partitions.len()).unwrap_or(i32::MAX);
    if count < spec.partitions {
        match grow(view, brokers, config, count) {
            Ok(grow) => actions.push(grow),
            Err(message) => problem = Some((Reason::NoPlacement, message)),
        }
    } else if count > spec.partitions {
        let message =
            format!("cannot reduce {count} partitions to {}; raise spec.partitions", spec.partitions);
        problem = Some((Reason::PartitionsCannotShrink, message));
    }
    let wanted = racks::wanted_config(view.topic);
    actions.extend(config.and_then(|current| alter(view, &wanted, current)));
    match replicate(view, brokers, config) {
        Ok(moves) if moves.is_empty() => {}
        Ok(moves) => actions.push(Action::Move(moves)),
        Err(message) => problem = problem.or(Some((Reason::NoPlacement, message))),
    }
    let (reason, message) = problem.unwrap_or_else(|| current_state(view, &actions));
    let (actions, mut status) = view.decide(actions, reason, message);
    status.topic_id = Some(id.to_owned());
    status.creating = false;
    if config.is_some() || wanted.is_empty() && status.config_keys.is_empty() {
        status.config_keys = wanted.keys().cloned().collect();
    } else {
        // The config was not described, so the old keys are kept until they can be deleted.
        let both = status.config_keys.iter().chain(spec.config.keys()).cloned();
        status.config_keys = both.collect::<std::collections::BTreeSet<_>>().into_iter().collect();
    }
    (actions, status)
}

/// The reason and message of the condition `Ready` for an existing topic.
fn current_state(view: &TopicView<'_>, actions: &[Action]) -> (Reason, String) {
    let is_changing = |action: &Action| !matches!(action, Action::AddFinalizer | Action::RemoveFinalizer);
    let moving = view.partitions.iter().filter(|partition| partition.is_moving).count();
    let offline = view.partitions.iter().filter(|partition| partition.leader < 0).count();
    if actions.iter().any(is_changing) {
        (Reason::Changing, "the topic is being updated".to_owned())
    } else if moving > 0 {
        (Reason::Moving, format!("{moving} partitions are being reassigned"))
    } else if offline > 0 {
        (Reason::Offline, format!("{offline} partitions have no leader"))
    } else {
        (Reason::Ready, String::new())
    }
}

fn grow(
    view: &TopicView<'_>,
    brokers: &BrokersView,
    config: Option<&Properties>,
    count: i32,
) -> Result<Action, String> {
    let spec = &view.topic.spec;
    let mut assignments = None;
    if spec.placement.is_some() {
        let factor = view.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(1);
        let placed = place(view, brokers, spec.partitions - count, factor)?;
        assignments = racks::needs_assignments(view.topic, config).then_some(placed);
    }
    Ok(Action::CreatePartitions { count: spec.partitions, assignments })
}

fn alter(view: &TopicView<'_>, wanted: &Properties, current: &Properties) -> Option<Action> {
    let spec = &view.topic.spec;
    let differs = |(key, value): &(&String, &String)| current.get(*key) != Some(*value);
    let set: Properties =
        wanted.iter().filter(differs).map(|(key, value)| (key.clone(), value.clone())).collect();
    let recorded = view.topic.status.as_ref().map(|status| status.config_keys.as_slice()).unwrap_or_default();
    let is_ours = |key: &String| spec.config_policy == ConfigPolicy::Exact || recorded.contains(key);
    let delete: Vec<String> =
        current.keys().filter(|key| !wanted.contains_key(*key) && is_ours(key)).cloned().collect();
    (!set.is_empty() || !delete.is_empty()).then_some(Action::AlterConfig { set, delete })
}

/// Returns the reassignments that give every partition the desired replication factor.
fn replicate(
    view: &TopicView<'_>,
    brokers: &BrokersView,
    config: Option<&Properties>,
) -> Result<Vec<Move>, String> {
    let Some(wanted) = view.topic.spec.replication_factor.and_then(|factor| usize::try_from(factor).ok())
    else {
        return Ok(vec![]);
    };
    let due: Vec<&&PartitionView> = view
        .partitions
        .iter()
        .filter(|partition| partition.replicas.len() != wanted && !partition.is_moving)
        .collect();
    if due.is_empty() {
        return Ok(vec![]);
    }
    let sets: Vec<Vec<BrokerId>> =
        due.iter().map(|partition| partition.replicas.iter().copied().map(BrokerId).collect()).collect();
    let candidates = allowed(brokers, view.topic, config);
    let moves = placement::change_replication_factor(
        &candidates,
        &sets,
        &placement::AllowedRacks::default(),
        wanted,
        seed(view.topic),
    )
    .map_err(|error| error.to_string())?;
    let places: BTreeMap<usize, &&PartitionView> = due.into_iter().enumerate().collect();
    let each = moves.into_iter().filter_map(|planned| {
        let partition = places.get(&planned.partition)?;
        let replicas = planned.replicas.iter().map(|id| id.0).collect();
        Some(Move { topic: partition.topic.clone(), partition: partition.partition, replicas })
    });
    Ok(each.collect())
}
