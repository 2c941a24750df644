//! A model of three brokers' volumes and their quorum, in which pods run the tasks of a recovery. Every
//! transition asserts the safety invariants.

use super::{Disruption, next, spec};
use crate::cluster::{Cluster, ClusterStatus, PoolId, Recovery, RecoveryStatus, VolumeReport};
use crate::events::{self, Event};
use crate::names;
use crate::objects::RecoveryTask;
use crate::observed::{BrokerView, BrokersView, Observed, PodView, StatefulSetView};
use crate::status::{self, PlanOutcome};
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Volumes {
    pub cluster: Cluster,
    /// The last metadata offset on each volume that is not empty.
    pub offsets: BTreeMap<i32, i64>,
    /// The brokers whose pods cannot start.
    pub pending: BTreeSet<i32>,
    /// The broker that exits because its metadata log has another history.
    pub diverged: Option<i32>,
    pub pods: BTreeMap<i32, PodView>,
    /// The broker of each executed plan.
    pub executed: BTreeMap<String, i32>,
    pub events: Vec<Event>,
    /// The plans that the administrator has accepted since the cluster was last whole.
    accepted: BTreeSet<String>,
    voters: Vec<i32>,
    set: Option<StatefulSetView>,
    electorate: usize,
    now: Timestamp,
}

impl Volumes {
    /// A new Cluster resource on volumes with these metadata offsets.
    pub fn new(offsets: &[(i32, i64)]) -> Self {
        Self {
            cluster: Cluster::new("prod", spec(serde_json::json!({}))),
            offsets: offsets.iter().copied().collect(),
            pending: BTreeSet::new(),
            diverged: None,
            pods: BTreeMap::new(),
            executed: BTreeMap::new(),
            events: Vec::new(),
            accepted: BTreeSet::new(),
            voters: vec![0, 1, 2],
            set: None,
            electorate: 0,
            now: Timestamp::UNIX_EPOCH,
        }
    }

    pub fn running(&self) -> Vec<i32> {
        self.pods.iter().filter(|(_, pod)| pod.is_running).map(|(id, _)| *id).collect()
    }

    pub fn has_quorum(&self) -> bool {
        let votes = |id: &i32| self.voters.contains(id) && self.offsets.contains_key(id);
        self.running().into_iter().filter(votes).count() * 2 > self.voters.len()
    }

    pub fn recovery(&self) -> Option<&RecoveryStatus> {
        self.cluster.status.as_ref()?.recovery.as_ref()
    }

    pub fn lose(&mut self, broker: i32) {
        self.offsets.remove(&broker);
        self.pods.remove(&broker);
    }

    /// Copies the incident, and the plan if there is one, from the status to the spec.
    pub fn follow_advice(&mut self) {
        let Some(RecoveryStatus { incident, plan, .. }) = self.recovery().cloned() else { return };
        let accept_plan = plan.map(|plan| plan.id);
        self.accepted.extend(accept_plan.clone());
        self.cluster.spec.recovery = Some(Recovery { incident, accept_plan, ..Recovery::default() });
    }

    pub fn observe(&self) -> Observed<'_> {
        let broker = |id| {
            let is_voter = self.voters.contains(&id);
            (id, BrokerView { is_active: true, is_caught_up: true, is_voter, ..BrokerView::default() })
        };
        let brokers = self.running().into_iter().map(broker).collect();
        let view = BrokersView { brokers, ..BrokersView::default() };
        Observed {
            cluster: &self.cluster,
            default_image: "ottla:1",
            sets: self.set.iter().map(|set| (PoolId::DEFAULT, set.clone())).collect(),
            pods: self.pods.clone(),
            claims: BTreeMap::new(),
            brokers: if self.has_quorum() { Ok(view) } else { Err("no controller".to_owned()) },
            services: BTreeMap::new(),
            certificates: None,
            image_check: None,
            template_faults: [].into(),
            bucket: crate::observed::BucketView::default(),
            unlisted_sets: Vec::new(),
            scheduling_checks: BTreeMap::new(),
            topic_rules: None,
            now: self.now,
        }
    }

    /// Reconciles once, but crashes after `writes` writes.
    pub fn reconcile(&mut self, writes: usize) {
        let plan = next(&self.observe());
        let status = status::compute(&self.observe(), &plan, &PlanOutcome::default(), self.now);
        self.electorate = plan.config.file["ottla.founding.brokers"].parse().unwrap();
        let deleted = match plan.disruption {
            Some(Disruption::Recreate(brokers)) => {
                let is_serving = self.has_quorum() && brokers.iter().any(|id| self.pods[id].is_running);
                assert!(!is_serving, "a member of a working quorum was stopped without a permit");
                brokers
            }
            Some(Disruption::Restart(choices)) => vec![choices[0].broker],
            _ => Vec::new(),
        };
        for broker in deleted.iter().take(writes) {
            self.pods.remove(broker);
        }
        if writes > deleted.len() {
            self.set = plan.shapes.into_values().next().map(|shape| StatefulSetView {
                replicas: shape.replicas,
                hash: shape.hash,
                recovery: shape.recovery,
                is_settled: true,
                ..StatefulSetView::default()
            });
        }
        if writes > deleted.len() + 1 {
            self.store(status);
        }
    }

    fn store(&mut self, status: ClusterStatus) {
        self.events.extend(events::between(self.cluster.status.get_or_insert_default(), &status));
        self.cluster.status = Some(status);
        if self.has_quorum() && self.running().len() == 3 {
            self.accepted.clear();
        }
    }

    /// Advances time: pods are created and run their tasks, and brokers found or join a quorum.
    pub fn tick(&mut self) {
        self.now += std::time::Duration::from_secs(5);
        let Some(set) = self.set.clone() else { return };
        self.pods.retain(|id, _| *id < set.replicas);
        for id in 0..set.replicas {
            let (name, hash, recovery) =
                (names::pod("prod", id), Some(set.hash.clone()), set.recovery.clone());
            let pod = self.pods.entry(id).or_insert(PodView { name, hash, recovery, ..PodView::default() });
            if !pod.is_running && !self.pending.contains(&id) {
                self.start(id);
            }
        }
        let running = self.running();
        if running.iter().filter(|id| !self.offsets.contains_key(id)).count() * 2 > self.electorate {
            assert!(self.offsets.is_empty(), "a cluster was founded beside a survivor");
            self.offsets.insert(running[0], 0);
            self.voters = vec![running[0]];
        }
        let has_quorum = self.has_quorum();
        if has_quorum {
            self.offsets.extend(running.iter().map(|id| (*id, self.now.as_second())));
            if running.len() == 3 {
                self.voters = running;
            }
        }
        self.pods.values_mut().for_each(|pod| pod.is_ready = pod.is_running && has_quorum);
    }

    fn start(&mut self, id: i32) {
        let offset = self.offsets.get(&id).copied();
        let report = VolumeReport {
            broker: id,
            source: offset.map(|_| "metadata-log".to_owned()),
            metadata_offset: offset.unwrap_or(0),
            ..VolumeReport::default()
        };
        let may_start = match self.pods[&id].recovery.clone() {
            Some(RecoveryTask::Inspect { .. }) => false,
            Some(RecoveryTask::NewQuorum { broker, .. }) if broker != id => self.running().contains(&broker),
            Some(RecoveryTask::NewQuorum { plan, .. }) if self.executed.contains_key(&plan) => {
                offset.is_some()
            }
            Some(RecoveryTask::NewQuorum { fingerprint, .. }) if fingerprint != report.fingerprint() => false,
            Some(RecoveryTask::NewQuorum { plan, .. }) => {
                assert!(!self.has_quorum(), "a second quorum was started");
                self.execute(plan, id);
                self.voters = vec![id];
                true
            }
            Some(RecoveryTask::Rejoin { plan, broker }) if broker == id => {
                self.execute(plan, id);
                self.diverged = None;
                true
            }
            Some(RecoveryTask::Rejoin { .. }) | None => true,
        };
        let pod = self.pods.get_mut(&id).unwrap();
        pod.volume_report = pod.recovery.as_ref().map(|_| report);
        pod.problem = (self.diverged == Some(id)).then(|| "run ottla recover --rejoin".to_owned());
        pod.is_running = may_start && pod.problem.is_none();
    }

    fn execute(&mut self, plan: String, broker: i32) {
        assert!(self.accepted.contains(&plan), "{plan} was not accepted for this incident");
        self.executed.insert(plan, broker);
    }

    /// Reconciles and lets time pass for longer than any step takes.
    pub fn run(&mut self) {
        for _ in 0..16 {
            self.reconcile(usize::MAX);
            self.tick();
        }
    }
}
