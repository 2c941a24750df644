//! A model of Kubernetes and the brokers on which tests apply plans. Pods are recreated, replicas catch up,
//! and permits follow the controller's rule. Every transition asserts the safety invariants.

use super::model_features::{Features, supported};
use super::model_moves::{self, Executor};
use super::model_nodes::Nodes;
use super::model_security::Security;
use super::model_zones::Zones;
use super::{Disruption, Plan, Restart, Step};
use crate::cluster::{
    BrokerPodStatus, Cluster, ClusterSpec, ClusterStatus, PoolId, RetentionPolicy, SingleReplica,
};
use crate::config::PERMIT_SAME_RACK;
use crate::objects::StatefulSetShape;
use crate::observed::{
    BrokerView, BrokersView, ClaimView, Observed, PartitionView, PermitScope, PodView, ServiceView,
    StatefulSetView, VolumeUsage,
};
use std::collections::{BTreeMap, BTreeSet};

/// In-sync replicas that each partition of the model must keep if it can.
pub(super) const MIN_INSYNC: usize = 2;

pub(super) struct Model {
    pub cluster: Cluster,
    sets: BTreeMap<PoolId, StatefulSetView>,
    pods: BTreeMap<i32, Pod>,
    claims: BTreeMap<i32, ClaimView>,
    registered: BTreeMap<i32, Broker>,
    pub partitions: Vec<PartitionView>,
    dynamic: crate::config::Properties,
    /// Pods with this image never start.
    pub broken_image: Option<String>,
    /// All admin requests fail while this is set.
    pub is_unreachable: bool,
    /// The storage class refuses to expand volumes.
    pub refuses_expansion: bool,
    /// File systems grow only when a new pod mounts them.
    pub expands_offline: bool,
    pub security: Security,
    pub features: Features,
    pub executor: Executor,
    pub services: BTreeMap<String, ServiceView>,
    pub zones: Zones,
    pub nodes: Nodes,
    /// The brokers that each plan has restarted together.
    pub restarted: Vec<Vec<i32>>,
    pub replica_bytes: i64,
    /// The number of replicas that reassignments have copied.
    pub copies: usize,
    uids: u64,
}

struct Pod {
    view: PodView,
    /// The number of ticks until the pod runs. It is ready one tick later.
    starts_in: u8,
}

#[derive(Default)]
struct Broker {
    epoch: i64,
    rack: Option<String>,
    is_cordoned: bool,
    permit: Option<i64>,
    unused_permit: Option<PermitScope>,
}

impl Broker {
    fn set_permit(&mut self, scope: Option<PermitScope>) {
        (self.permit, self.unused_permit) = (scope.map(|_| 1), scope);
    }
}

impl Model {
    pub fn new(spec: ClusterSpec) -> Self {
        let mut cluster = Cluster::new("prod", spec);
        cluster.metadata.uid = Some("u".to_owned());
        cluster.metadata.namespace = Some("shop".to_owned());
        Self {
            cluster,
            sets: BTreeMap::new(),
            replica_bytes: 1 << 20,
            copies: 0,
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            registered: BTreeMap::new(),
            partitions: Vec::new(),
            dynamic: BTreeMap::new(),
            broken_image: None,
            is_unreachable: false,
            refuses_expansion: false,
            expands_offline: false,
            security: Security::new(),
            features: Features::default(),
            services: BTreeMap::new(),
            executor: Executor::default(),
            zones: Zones::default(),
            nodes: Nodes::default(),
            restarted: Vec::new(),
            uids: 0,
        }
    }

    pub fn status(&mut self) -> &mut ClusterStatus {
        self.cluster.status.get_or_insert_default()
    }

    /// Adds `count` partitions with a round-robin assignment.
    pub fn with_partitions(&mut self, count: i32, factor: i32) {
        let brokers = self.cluster.spec.replicas;
        for partition in 0..count {
            let replicas: Vec<i32> = (0..factor).map(|copy| (partition + copy) % brokers).collect();
            let isr = replicas.clone();
            let leader = replicas[0];
            let topic = format!("t{partition}");
            self.partitions.push(PartitionView {
                topic,
                partition: 0,
                leader,
                replicas,
                isr,
                ..Default::default()
            });
        }
    }

    fn is_up(&self, id: i32) -> bool {
        self.pods.get(&id).is_some_and(|pod| pod.view.is_running && !pod.view.is_terminating)
    }

    pub fn observe(&self) -> Observed<'_> {
        let has_quorum = !self.registered.is_empty()
            && self.registered.keys().filter(|id| self.is_up(**id)).count() * 2 > self.registered.len();
        let brokers =
            if has_quorum && !self.is_unreachable { Ok(self.view()) } else { Err("no answer".to_owned()) };
        let (sets, unlisted): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.sets.clone().into_iter().partition(|(pool, _)| self.cluster.spec.has_pool(*pool));
        Observed {
            cluster: &self.cluster,
            default_image: "ottla:1",
            sets,
            pods: self
                .pods
                .iter()
                .map(|(id, pod)| (*id, self.nodes.observe(&self.cluster, self.zones.observe(*id, &pod.view))))
                .collect(),
            claims: self.claims.clone(),
            brokers,
            services: self.services.clone(),
            certificates: self
                .security
                .view(&self.cluster, self.pods.iter().map(|(id, pod)| (*id, &pod.view))),
            image_check: self.features.check.clone(),
            template_faults: [].into(),
            bucket: crate::observed::BucketView::default(),
            unlisted_sets: unlisted.into_values().collect(),
            scheduling_checks: self.nodes.checks(),
            topic_rules: Some(Ok(self.zones.rules(&self.partitions))),
            now: self.security.now,
        }
    }

    fn view(&self) -> BrokersView {
        // As in the real quorum, an even number of brokers leaves the last one without a vote.
        let open: Vec<i32> =
            self.registered.iter().filter(|(_, broker)| !broker.is_cordoned).map(|(id, _)| *id).collect();
        let observer = open.last().filter(|_| open.len().is_multiple_of(2));
        let brokers = self.registered.iter().map(|(&id, broker)| {
            let on = |partition: &&PartitionView| partition.is_on(id);
            let replicas = self.partitions.iter().filter(on).count() as i32;
            let in_sync = self
                .partitions
                .iter()
                .filter(|partition| partition.replicas.contains(&id))
                .all(|partition| partition.isr.contains(&id) || partition.is_moving);
            let view = BrokerView {
                epoch: broker.epoch,
                rack: broker.rack.clone(),
                is_active: self.is_up(id),
                is_caught_up: self.is_up(id) && in_sync,
                is_cordoned: broker.is_cordoned,
                is_voter: (!broker.is_cordoned || replicas > 0) && observer != Some(&id),
                replicas,
                permit: broker.permit,
                unused_permit: broker.unused_permit,
                usage: self.usage(id),
                is_controller_only: self.cluster.spec.is_controller_only(id),
                ..BrokerView::default()
            };
            (id, view)
        });
        let responding = self.pods.values().rfind(|pod| pod.view.is_running);
        BrokersView {
            cluster_id: "c".to_owned(),
            controller: self.registered.keys().copied().find(|id| self.is_up(*id)).unwrap_or(-1),
            brokers: brokers.collect(),
            partitions: self.partitions.clone(),
            under_min_isr: 0,
            tolerance: None,
            near_limits: BTreeMap::new(),
            balance: None,
            move_plans: self.executor.view(),
            dynamic: self.dynamic.clone(),
            features: responding.iter().map(|pod| self.features.view(&pod.view.image)).collect(),
        }
    }

    fn usage(&self, id: i32) -> Option<VolumeUsage> {
        let total_bytes = crate::quantity::bytes(self.claims.get(&id)?.capacity.as_ref()?)? as i64;
        let held = self.partitions.iter().filter(|partition| partition.is_on(id));
        let replica_bytes: BTreeMap<_, _> =
            held.map(|it| ((it.topic.clone(), it.partition), self.replica_bytes)).collect();
        Some(VolumeUsage {
            total_bytes,
            free_bytes: total_bytes - replica_bytes.values().sum::<i64>(),
            replica_bytes,
        })
    }

    fn ids_in_sets(&self) -> Vec<i32> {
        self.sets.iter().flat_map(|(pool, set)| pool.ids(set.replicas)).collect()
    }

    /// Applies a plan, but crashes after `writes` writes. Returns false if it crashed.
    pub fn apply(&mut self, plan: &Plan, writes: usize) -> bool {
        let mut left = writes;
        let mut may = || {
            let may = left > 0;
            left = left.saturating_sub(1);
            may
        };
        for step in &plan.steps {
            if !may() {
                return false;
            }
            self.step(step);
        }
        if let Some(bundles) = &plan.ca_bundle {
            self.security.secrets.published = crate::objects::ca_bundle(&self.cluster, bundles).data.unwrap();
        }
        self.status().rebalance.clone_from(&plan.rebalance);
        self.status().features.clone_from(&plan.features);
        if plan.holds_pods {
            return true;
        }
        for shape in plan.shapes.values() {
            if !may() {
                return false;
            }
            self.shape(shape, plan);
        }
        self.status().nominal_brokers = Some(plan.nominal_brokers);
        if let Some(pool) = plan.recreates_set
            && may()
        {
            self.sets.remove(&pool);
            self.claims.range_mut(pool.all_ids()).for_each(|(_, claim)| claim.predates_set = true);
        }
        match &plan.disruption {
            Some(Disruption::Restart(choices)) => self.restart(choices, may),
            _ => true,
        }
    }

    fn restart(&mut self, choices: &[Restart], mut may: impl FnMut() -> bool) -> bool {
        let mut together: Vec<i32> = Vec::new();
        let mut first: Option<&Restart> = None;
        for choice in choices {
            let is_next = first.is_none_or(|first| first.zone.is_some() && first.zone == choice.zone);
            if !is_next || choice.broker_epoch.is_some() && !self.grant(choice) {
                continue;
            }
            if !may() {
                return false;
            }
            first.get_or_insert(choice);
            assert!(
                choice.replaces_volume || !self.is_claim_deleted(choice.broker),
                "a restart lost a volume"
            );
            let view = self.pod(choice.broker).clone();
            if view.node.is_some() {
                self.nodes.assert_can_return(&self.claims[&choice.broker], choice.replaces_volume);
            }
            self.stop(choice.broker, choice.broker_epoch.is_some(), &together);
            together.push(choice.broker);
            if choice.replaces_volume {
                let view = PodView {
                    has_volume_finalizer: true,
                    is_terminating: true,
                    is_running: false,
                    is_ready: false,
                    ..view
                };
                self.pods.insert(choice.broker, Pod { view, starts_in: 0 });
            }
        }
        if !together.is_empty() {
            self.restarted.push(together);
        }
        true
    }

    fn shape(&mut self, shape: &StatefulSetShape, plan: &Plan) {
        assert!(
            self.sets.get(&shape.pool).is_none_or(|set| set.claim.as_ref() == Some(&shape.claim)),
            "the claim template is immutable"
        );
        let before = self.sets.get(&shape.pool).map_or(0, |set| set.replicas);
        if shape.replicas < before {
            assert!(
                matches!(plan.disruption, Some(Disruption::Remove { .. } | Disruption::Hibernate)),
                "the StatefulSet shrank without a planned disruption"
            );
        }
        self.nodes.templates.insert(
            shape.pool,
            crate::scheduling::Requirements::wanted(&self.cluster.spec.for_pool(shape.pool)),
        );
        self.sets.insert(
            shape.pool,
            StatefulSetView {
                name: self.cluster.set_name(shape.pool),
                is_empty_pool: shape.is_empty_pool,
                replicas: shape.replicas,
                image: shape.image.clone(),
                hash: shape.hash.clone(),
                is_settled: true,
                claim: Some(shape.claim.clone()),
                inter_broker: shape.inter_broker,
                ..StatefulSetView::default()
            },
        );
        let removed: Vec<i32> = self
            .pods
            .range(shape.pool.ids(shape.replicas).end..shape.pool.all_ids().end)
            .map(|(id, _)| *id)
            .collect();
        for id in removed {
            if shape.replicas > 0 || shape.is_empty_pool || self.is_claim_deleted(id) {
                assert!(
                    !self.partitions.iter().any(|partition| partition.is_on(id)),
                    "broker {id} was removed before it was drained"
                );
            }
            self.pods.remove(&id);
        }
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::RecordLeaving(ids) => self.status().leaving.clone_from(ids),
            Step::RecordSpreading(ids) => self.status().spreading.clone_from(ids),
            Step::AlterSettings { set, delete, keys } => {
                self.dynamic.extend(set.clone());
                self.dynamic.retain(|key, _| !delete.contains(key));
                self.status().dynamic_config_keys.clone_from(keys);
            }
            Step::RaiseFeatures { levels, status } => {
                self.features.level = levels[0].1;
                let mut images = self
                    .pods
                    .values()
                    .map(|pod| &pod.view.image)
                    .chain(self.sets.values().map(|set| &set.image));
                assert!(images.all(|image| supported(image) >= self.features.level), "raised too early");
                self.status().features = Some(status.clone());
            }
            Step::CheckImage(pod) => self.features.check(pod, self.security.now),
            Step::DeleteImageCheck { .. } => self.features.check = None,
            Step::CheckScheduling(pod) => self.nodes.check(pod, self.security.now),
            Step::DeleteSchedulingCheck { name, .. } => self.nodes.delete_check(name),
            Step::Cordon { broker, cordoned } => {
                self.registered.entry(*broker).or_default().is_cordoned = *cordoned;
            }
            Step::Move(moves) => {
                let moves_away = moves.iter().all(|to| to.replicas.len() == 1);
                assert!(moves_away, "the executor was bypassed");
                for to in moves {
                    model_moves::start(&mut self.partitions, to);
                }
            }
            Step::SubmitMoves(moves) => self.executor.submit(moves.clone()),
            Step::Approve(_) => panic!("the model has no balancer"),
            Step::Restore(_) => {}
            Step::AlterMoves { name, action } => self.executor.alter(name, *action, &mut self.partitions),
            Step::ElectPreferred(partitions) => {
                for partition in &mut self.partitions {
                    if partitions.contains(&(partition.topic.clone(), partition.partition))
                        && partition.isr.contains(&partition.replicas[0])
                    {
                        partition.leader = partition.replicas[0];
                    }
                }
            }
            Step::Unregister { broker } => {
                assert!(
                    !self.partitions.iter().any(|partition| partition.is_on(*broker)),
                    "unregistered with replicas"
                );
                self.registered.remove(broker);
            }
            Step::DeleteClaim { claim, .. } => {
                self.delete_claim(crate::names::broker_of(&claim.name).unwrap())
            }
            Step::RemoveFinalizer { pod } | Step::ForceDeletePod { pod, .. } => {
                let id = crate::names::broker_of(pod).unwrap();
                if self.is_claim_deleted(id) {
                    self.assert_redundant(id);
                }
                self.pods.remove(&id);
            }
            Step::ReleasePermit { broker, .. } => self.registered.get_mut(broker).unwrap().set_permit(None),
            Step::SetClaimOwner { .. }
            | Step::SetClaimMetadata { .. }
            | Step::AnnotateClaim { .. }
            | Step::GrowClaim { .. }
            | Step::ResizeClaim { .. } => self.patch_claim(step),
            Step::PermitAll => {
                self.registered.values_mut().for_each(|broker| broker.set_permit(Some(PermitScope::Cluster)));
            }
            Step::AdvanceCa(_) | Step::SetCaOwner(_) | Step::IssueBrokerCertificate { .. } => {
                self.security.step(&self.cluster, step)
            }
            Step::RefreshVolumes { pod, hash } => {
                let id = crate::names::broker_of(pod).unwrap();
                self.pods.get_mut(&id).unwrap().view.certificates_hash = Some(hash.clone());
            }
            Step::LabelRack { pod, rack, .. } => {
                let id = crate::names::broker_of(pod).unwrap();
                self.pods.get_mut(&id).unwrap().view.rack = Some(rack.clone());
            }
            Step::DeleteSet { name, .. } => self.sets.retain(|_, set| set.name != *name),
            Step::RetryPodCreation(_) | Step::AnnotatePod { .. } | Step::DeleteService { .. } => {}
        }
    }

    fn patch_claim(&mut self, step: &Step) {
        match step {
            Step::SetClaimOwner { name, owned } => {
                self.claims
                    .values_mut()
                    .filter(|claim| claim.name == *name)
                    .for_each(|claim| claim.is_owned = *owned);
            }
            Step::SetClaimMetadata { claim, metadata } => {
                self.claims.values_mut().find(|one| one.name == claim.name).unwrap().metadata =
                    metadata.clone();
            }
            Step::AnnotateClaim { claim, key, value } => {
                let claim = self.claims.values_mut().find(|one| one.uid == claim.uid).unwrap();
                match *key {
                    crate::names::SPEC_SIZE => claim.spec_size.clone_from(value),
                    crate::names::UNREACHABLE_FROM => claim.unreachable_from.clone_from(value),
                    other => panic!("unknown annotation {other}"),
                }
            }
            Step::ResizeClaim { .. } if self.refuses_expansion => {}
            Step::ResizeClaim { name, size } | Step::GrowClaim { name, size } => {
                let claim = self.claims.values_mut().find(|claim| claim.name == *name).unwrap();
                claim.size = Some(size.clone());
                if self.expands_offline {
                    claim.resize_pending_since = Some(self.security.now);
                } else {
                    claim.capacity = Some(size.clone());
                }
            }
            other => panic!("{other:?} patches no claim"),
        }
    }

    fn delete_claim(&mut self, id: i32) {
        assert!(!self.is_up(id), "a volume was deleted under a running broker");
        if !self.pods.contains_key(&id) && self.claims[&id].node_lost_seconds.is_none() {
            assert_eq!(self.cluster.spec.storage.retention.when_scaled, RetentionPolicy::Delete);
            assert!(
                !self.partitions.iter().any(|partition| partition.is_on(id)),
                "a removed broker still had replicas"
            );
        }
        self.assert_redundant(id);
        self.claims.get_mut(&id).unwrap().is_terminating = true;
    }

    fn is_claim_deleted(&self, id: i32) -> bool {
        self.claims.get(&id).is_some_and(|claim| claim.is_terminating)
    }

    /// Deletes the claim of a running broker, as a prune or a clean-up script would.
    pub fn prune_claim(&mut self, id: i32) {
        if self.is_up(id) {
            self.claims.get_mut(&id).unwrap().is_terminating = true;
        }
    }

    /// Grows a claim as an automatic resizer would.
    pub fn grow_claim(&mut self, id: i32, size: &str) {
        if let Some(claim) = self.claims.get_mut(&id) {
            claim.size = Some(size.to_owned());
            claim.capacity = Some(size.to_owned());
        }
    }

    fn assert_redundant(&self, id: i32) {
        for partition in self.partitions.iter().filter(|partition| partition.is_on(id)) {
            assert!(
                partition.isr.iter().any(|other| self.is_up(*other)),
                "{} lost its last in-sync replica",
                partition.topic
            );
        }
    }

    /// The node of a broker has been lost for `seconds`, together with its volume.
    pub fn lose_node(&mut self, id: i32, seconds: i64) {
        self.claims.get_mut(&id).unwrap().node_lost_seconds = Some(seconds);
        let pod = &mut self.pods.get_mut(&id).unwrap().view;
        (pod.is_ready, pod.is_terminating) = (false, true);
        self.leave_isr(id);
    }

    /// Reconciles and lets time pass, `turns` times.
    pub fn run(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.apply(&super::next(&self.observe()), usize::MAX);
            self.tick();
        }
    }

    /// Grants a permit if no other broker holds one and every partition keeps its minimum ISR. If the brokers'
    /// setting allows it, others of the same rack may hold one while a majority stays.
    fn grant(&mut self, choice: &Restart) -> bool {
        let id = choice.broker;
        let rack = &self.registered[&id].rack;
        let staying = self.registered.keys().filter(|other| **other != id && self.is_up(**other)).count();
        let may_share = self.dynamic.contains_key(PERMIT_SAME_RACK)
            && rack.is_some()
            && staying * 2 > self.registered.len();
        let mut holders =
            self.registered.iter().filter(|(other, broker)| **other != id && broker.permit.is_some());
        if holders.any(|(_, holder)| !may_share || holder.rack != *rack) {
            return false;
        }
        if choice.single_replica != SingleReplica::Allow && self.has_single_replicas(choice) {
            return false;
        }
        let spared =
            self.partitions.iter().filter(|partition| partition.isr.contains(&id)).all(|partition| {
                partition.replicas.len() <= MIN_INSYNC
                    || partition.isr.iter().filter(|other| **other != id && self.is_up(**other)).count()
                        >= MIN_INSYNC
            });
        if spared {
            self.registered.entry(id).or_default().set_permit(Some(PermitScope::Broker));
        }
        spared
    }

    /// With `MoveAway`, the controller moves these replicas to the next broker, whatever a Topic asks for.
    fn has_single_replicas(&mut self, choice: &Restart) -> bool {
        let target = self.cluster.spec.wanted_brokers().min_by_key(|id| *id <= choice.broker).unwrap();
        let mut found = false;
        for partition in &mut self.partitions {
            let is_single = partition.replicas == [choice.broker];
            found |= is_single || partition.removing == [choice.broker] && partition.replicas.len() == 1;
            if is_single && !partition.is_moving && choice.single_replica == SingleReplica::MoveAway {
                partition.removing = std::mem::replace(&mut partition.replicas, vec![target]);
                partition.adding = vec![target];
                partition.is_moving = true;
            }
        }
        found
    }

    /// Stops a broker right after those in `together`.
    fn stop(&mut self, id: i32, is_permitted: bool, together: &[i32]) {
        assert!(
            together.iter().all(|other| self.zones.of(*other) == self.zones.of(id)),
            "two zones would restart"
        );
        // A broker without replicas, such as a drained one, does not count as unavailable.
        let holds = |other: &i32| self.partitions.iter().any(|partition| partition.is_on(*other));
        let others = self.registered.keys().filter(|other| **other != id && holds(other));
        let unavailable = others.filter(|other| !self.is_up(**other) && !together.contains(other)).count();
        let was_up = self.is_up(id);
        if was_up {
            assert!(is_permitted, "broker {id} ran and was stopped without a permit");
            assert_eq!(unavailable, 0, "two brokers would be unavailable");
        }
        self.pods.remove(&id);
        // Deleting a pod that was not running changes no ISR.
        if was_up {
            self.leave_isr(id);
        }
    }

    fn leave_isr(&mut self, id: i32) {
        for partition in &mut self.partitions {
            if partition.isr.len() > 1 {
                partition.isr.retain(|member| *member != id);
            }
            if partition.leader == id {
                partition.leader = partition.isr.iter().copied().find(|member| *member != id).unwrap_or(-1);
            }
            let can_keep = partition.replicas.len() > MIN_INSYNC && !partition.is_moving;
            assert!(
                !can_keep || partition.isr.len() >= MIN_INSYNC,
                "{} fell below min.insync.replicas",
                partition.topic
            );
        }
    }

    /// Crashes a broker, provided that all brokers are ready.
    pub fn crash(&mut self, id: i32) {
        let all = self.ids_in_sets().len();
        let is_complete = self.pods.len() == all && self.pods.values().all(|pod| pod.view.is_ready);
        // A crashed container restarts within its pod, which the model does not distinguish from a new pod.
        if is_complete && !self.is_claim_deleted(id) && self.pods.remove(&id).is_some() {
            self.leave_isr(id);
        }
    }

    /// Advances time: pods are created, brokers start and catch up, and reassignments complete.
    pub fn tick(&mut self) {
        let is_mounted = |id: &i32| self.pods.get(id).is_some_and(|pod| pod.view.node.is_some());
        self.claims.retain(|id, claim| !claim.is_terminating || is_mounted(id));
        // The StatefulSet controller gives a pending pod a new claim, which the model does along with a new pod.
        self.pods.retain(|id, _| self.claims.contains_key(id));
        self.nodes.answer_checks(&self.claims);
        if self.sets.is_empty() {
            return;
        }
        for id in self.ids_in_sets() {
            let set = self.sets[&PoolId::of(id)].clone();
            if !self.pods.contains_key(&id) {
                self.uids += 1;
                let view = PodView {
                    name: crate::names::pod(&set.name, id),
                    uid: self.uids.to_string(),
                    created_at: self.security.now,
                    unready_since: Some(self.security.now),
                    requirements: self.nodes.templates[&PoolId::of(id)].clone(),
                    hash: Some(set.hash.clone()),
                    image: set.image.clone(),
                    inter_broker: set.inter_broker,
                    ..PodView::default()
                };
                self.pods.insert(id, Pod { view, starts_in: 2 });
                let template = set.claim.clone().unwrap();
                let claim = ClaimView {
                    name: crate::names::claim(&set.name, id),
                    uid: self.uids.to_string(),
                    size: Some(template.size.clone()),
                    capacity: Some(template.size),
                    class: template.class,
                    metadata: template.metadata,
                    is_bound: true,
                    ..Default::default()
                };
                let claim = self.claims.entry(id).or_insert(claim);
                if claim.resize_pending_since.take().is_some() {
                    claim.capacity.clone_from(&claim.size);
                }
                continue;
            }
            self.start(id);
        }
        let running = self.pods.iter().filter(|(_, pod)| pod.view.is_running);
        self.security.tick(&running.map(|(id, pod)| (*id, pod.view.inter_broker.mode)).collect());
        self.catch_up();
        let brokers = self.view().brokers;
        self.executor.tick(&mut self.partitions, &brokers);
        self.zones.assert_kept(&self.partitions);
        self.record_brokers();
        if !self.registered.is_empty() {
            self.status().cluster_id = Some("c".to_owned());
        }
    }

    fn record_brokers(&mut self) {
        let mut seen: BTreeSet<i32> = self.pods.keys().copied().collect();
        let before = self.status().brokers.clone();
        seen.extend(
            before
                .iter()
                .map(|broker| broker.id)
                .filter(|id| !self.pods.contains_key(id) && self.observe().is_stopped(*id)),
        );
        let recorded = seen.into_iter().map(|id| BrokerPodStatus { id, ..Default::default() });
        self.status().brokers = recorded.collect();
    }

    fn start(&mut self, id: i32) {
        let broken = self.broken_image.clone();
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| !pod.view.is_terminating) else { return };
        if !self.nodes.schedule(&mut pod.view, &self.claims[&id]) {
            return;
        }
        if broken.is_some_and(|image| image == pod.view.image) {
            pod.view.problem = Some("CrashLoopBackOff".to_owned());
            return;
        }
        match pod.starts_in {
            0 => {
                pod.view.is_ready = true;
                pod.view.unready_since = None;
            }
            1 => {
                pod.starts_in = 0;
                pod.view.is_running = true;
                self.features.start_broker(&pod.view.image);
                let broker = self.registered.entry(id).or_default();
                broker.epoch += 1;
                // Without a label on its pod, a broker starts with the rack that it stored.
                broker.rack = pod.view.rack.clone().or(broker.rack.take());
                broker.unused_permit = None;
            }
            _ => pod.starts_in -= 1,
        }
    }

    fn catch_up(&mut self) {
        let up: BTreeSet<i32> = self.pods.keys().copied().filter(|id| self.is_up(*id)).collect();
        for partition in &mut self.partitions {
            let fetching = self.executor.paused(&partition.topic).unwrap_or(&partition.replicas);
            for id in fetching.iter().chain(&partition.removing).filter(|id| up.contains(id)) {
                if !partition.isr.contains(id) {
                    partition.isr.push(*id);
                    self.copies += usize::from(partition.adding.contains(id));
                }
            }
            if partition.is_moving && partition.replicas.iter().all(|id| partition.isr.contains(id)) {
                partition.isr.retain(|id| partition.replicas.contains(id));
                partition.adding.clear();
                partition.removing.clear();
                partition.is_moving = false;
            }
            if partition.leader < 0
                || !up.contains(&partition.leader)
                || !partition.isr.contains(&partition.leader)
            {
                partition.leader = partition.isr.iter().copied().find(|id| up.contains(id)).unwrap_or(-1);
            }
        }
        let ready: Vec<i32> =
            self.pods.iter().filter(|(_, pod)| pod.view.is_ready).map(|(id, _)| *id).collect();
        for id in ready {
            if let Some(broker) = self.registered.get_mut(&id).filter(|broker| broker.unused_permit.is_none())
            {
                broker.permit = None;
            }
        }
    }

    /// Reconciles until the cluster has converged, and returns the number of ticks.
    pub fn settle(&mut self) -> usize {
        for tick in 0..400 {
            let plan = super::next(&self.observe());
            let idle = plan.is_idle() && !self.claims.values().any(|claim| claim.is_terminating);
            let is_quiescent = self.partitions.iter().all(|partition| !partition.is_moving);
            let is_complete =
                self.sets.len() == self.cluster.spec.pool_ids().count() && self.ids_in_sets() == self.pods();
            if idle && is_quiescent && is_complete && self.pods.values().all(|pod| pod.view.is_ready) {
                return tick;
            }
            self.apply(&plan, usize::MAX);
            self.tick();
        }
        panic!("the cluster does not converge: {:?}", super::next(&self.observe()));
    }

    pub fn pods(&self) -> Vec<i32> {
        self.pods.keys().copied().collect()
    }

    pub fn pod(&self, id: i32) -> &PodView {
        &self.pods[&id].view
    }

    pub fn claims(&self) -> Vec<i32> {
        self.claims.keys().copied().collect()
    }

    pub fn registered(&self) -> Vec<i32> {
        self.registered.keys().copied().collect()
    }
}
