//! Fake brokers that return scripted responses.

use super::Log;
use super::mirrors::FakeMirrors;
use futures::{FutureExt, TryFutureExt};
use ottla_client::activity::{ManagedKind, ManagedResources};
use ottla_client::{PermitDecision, PermitRequest, Reasons};
use ottla_operator::brokers::{
    AdminFuture, Brokers, ClusterMetadata, ConfigChange, Connector, Credentials, MovesFuture, NewPartitions,
    NewTopic, Refusals, Target,
};
use ottla_operator_core::cluster::FeatureLevel;
use ottla_operator_core::config::Properties;
use ottla_operator_core::groups::{RedriveOutcome, RedriveStep};
use ottla_operator_core::mirrors::Fence;
use ottla_operator_core::observed::PartitionView;
use ottla_operator_core::observed::{LimitView, VolumeUsage};
use ottla_operator_core::plan::Move;
use ottla_operator_core::users::{AccessChanges, AccessView};
use ottla_types::balance;
use ottla_types::mirror::{HandoverReport, HandoverRequest};
use ottla_types::mirror::{MirrorAction, MirrorState, MirrorStatus};
use ottla_types::move_plan::{MovePlanAction, NewMovePlan};
use ottla_types::share::QueueStatus;
use ottla_types::tier::{Restore, RestoreState, TierReport};
use ottla_types::tolerance::{Tolerance, TopicRules};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

type Hook = Box<dyn Fn() + Send + Sync>;

#[derive(Default)]
pub struct FakeGroups {
    pub configs: BTreeMap<String, Properties>,
    /// Every change of these groups is refused.
    pub refusals: Refusals,
}

#[derive(Default)]
pub struct FakeMarks {
    /// Every declaration with its broker, including those that fail.
    pub requests: Vec<(i32, ManagedKind, ManagedResources)>,
    pub refusing_broker: Option<i32>,
    pub hanging_broker: Option<i32>,
}

pub struct FakeBrokers {
    log: Log,
    /// The target of the latest connection.
    pub target: Mutex<Option<Target>>,
    pub metadata: Mutex<ClusterMetadata>,
    /// Describing the cluster never completes, as if it were sent to the address of a deleted pod.
    pub describe_hangs: AtomicBool,
    pub access: Mutex<AccessView>,
    pub groups: Arc<Mutex<FakeGroups>>,
    pub marks: Arc<Mutex<FakeMarks>>,
    pub mirrors: Arc<Mutex<FakeMirrors>>,
    pub permit: Mutex<Result<PermitDecision, String>>,
    /// Runs during a permit request, to simulate a concurrent change.
    pub on_permit_request: Mutex<Option<Hook>>,
}

impl FakeBrokers {
    pub fn new(log: Log) -> Self {
        Self {
            log,
            target: Mutex::default(),
            metadata: Mutex::default(),
            describe_hangs: false.into(),
            access: Mutex::default(),
            groups: Arc::default(),
            marks: Arc::default(),
            mirrors: Arc::default(),
            permit: Mutex::new(Ok(PermitDecision::Granted {
                epoch: 7,
                expires_in_ms: 300_000,
                overridden: Reasons::default(),
            })),
            on_permit_request: Mutex::default(),
        }
    }

    fn done<T: Send + 'static>(&self, what: String, response: T) -> AdminFuture<'_, T> {
        self.log.record(what);
        async move { Ok(response) }.boxed()
    }
}

impl Connector for FakeBrokers {
    fn connect<'a>(&'a self, _: &'a str, target: Target) -> AdminFuture<'a, Arc<dyn Brokers>> {
        *self.target.lock().unwrap() = Some(target);
        let this = Self {
            log: self.log.clone(),
            target: Mutex::default(),
            metadata: Mutex::new(self.metadata.lock().unwrap().clone()),
            describe_hangs: self.describe_hangs.load(Relaxed).into(),
            access: Mutex::new(self.access.lock().unwrap().clone()),
            groups: self.groups.clone(),
            marks: self.marks.clone(),
            mirrors: self.mirrors.clone(),
            permit: Mutex::new(self.permit.lock().unwrap().clone()),
            on_permit_request: Mutex::new(self.on_permit_request.lock().unwrap().take()),
        };
        async move {
            Ok(Arc::new(FakeAdmin { this, metadata: self.metadata.lock().unwrap().clone() })
                as Arc<dyn Brokers>)
        }
        .boxed()
    }

    fn probe(&self, _: String, _: Credentials) -> AdminFuture<'_, String> {
        async { Err("connection refused".to_owned()) }.boxed()
    }

    fn fence(&self, fence: Fence) -> AdminFuture<'_, ()> {
        if self.mirrors.lock().unwrap().source_hangs {
            return std::future::pending().boxed();
        }
        self.done(format!("mirror fence {}", fence.topics.join(",")), ())
    }

    fn forget(&self, _: &str) {}
}

struct FakeAdmin {
    this: FakeBrokers,
    metadata: ClusterMetadata,
}

impl Brokers for FakeAdmin {
    fn describe(&self) -> AdminFuture<'_, ClusterMetadata> {
        if self.this.describe_hangs.load(Relaxed) {
            return std::future::pending().boxed();
        }
        let metadata = self.metadata.clone();
        async move { if metadata.view.cluster_id.is_empty() { Err("no answer".to_owned()) } else { Ok(metadata) } }
            .boxed()
    }

    fn features(&self) -> AdminFuture<'_, Vec<FeatureLevel>> {
        async { Ok(self.metadata.view.features.clone()) }.boxed()
    }

    fn near_limits(&self, broker: i32) -> AdminFuture<'_, Vec<LimitView>> {
        async move { Ok(self.metadata.view.near_limits.get(&broker).cloned().unwrap_or_default()) }.boxed()
    }

    fn tier_report(&self, _: i32) -> AdminFuture<'_, Option<TierReport>> {
        async { Ok(None) }.boxed()
    }

    fn restore(&self, _: Restore) -> AdminFuture<'_, RestoreState> {
        async { Err("the brokers have no bucket".to_owned()) }.boxed()
    }

    fn take_over_bucket(&self) -> AdminFuture<'_, ()> {
        async { Err("the brokers have no bucket".to_owned()) }.boxed()
    }

    fn tolerance(&self) -> AdminFuture<'_, Tolerance> {
        async { self.metadata.view.tolerance.clone().unwrap_or_else(|| Ok(Tolerance::default())) }.boxed()
    }

    fn topic_rules(&self) -> AdminFuture<'_, BTreeMap<String, TopicRules>> {
        async { Ok(BTreeMap::new()) }.boxed()
    }

    fn raise_features(&self, levels: Vec<(String, i32)>) -> AdminFuture<'_, ()> {
        self.this.done(format!("raise {levels:?}"), ())
    }

    fn declare_managed(
        &self,
        broker: i32,
        kind: ManagedKind,
        names: ManagedResources,
    ) -> AdminFuture<'_, ()> {
        let mut marks = self.this.marks.lock().unwrap();
        marks.requests.push((broker, kind, names));
        if marks.hanging_broker == Some(broker) {
            return std::future::pending().boxed();
        }
        let is_refused = marks.refusing_broker == Some(broker);
        async move { if is_refused { Err("INVALID_REQUEST".to_owned()) } else { Ok(()) } }.boxed()
    }

    fn volume_usage(&self, _: i32) -> AdminFuture<'_, VolumeUsage> {
        async { Ok(VolumeUsage::default()) }.boxed()
    }

    fn advertised_listeners(&self, _: i32) -> AdminFuture<'_, Option<String>> {
        async { Ok(None) }.boxed()
    }

    fn topic_configs(&self, names: Vec<String>) -> AdminFuture<'_, BTreeMap<String, Properties>> {
        let found = names.into_iter().map(|name| (name, Properties::new())).collect();
        async move { Ok(found) }.boxed()
    }

    fn ask_permit(&self, request: PermitRequest) -> AdminFuture<'_, PermitDecision> {
        self.this.log.record(format!("permit {} of {}", request.broker, request.broker_epoch.unwrap()));
        if let Some(hook) = &*self.this.on_permit_request.lock().unwrap() {
            hook();
        }
        let response = self.this.permit.lock().unwrap().clone();
        async move { response }.boxed()
    }

    fn permit_all(&self, reason: String) -> AdminFuture<'_, ()> {
        self.this.done(format!("permit all: {reason}"), ())
    }

    fn release_permit(&self, broker: i32, epoch: i64) -> AdminFuture<'_, ()> {
        self.this.done(format!("release {broker} {epoch}"), ())
    }

    fn cordon(&self, broker: i32, cordoned: bool) -> AdminFuture<'_, ()> {
        self.this.done(format!("cordon {broker} {cordoned}"), ())
    }

    fn unregister(&self, broker: i32) -> AdminFuture<'_, ()> {
        self.this.done(format!("unregister {broker}"), ())
    }

    fn reassign(&self, moves: Vec<Move>) -> AdminFuture<'_, Refusals> {
        self.this.done(format!("move {}", moves.len()), Refusals::new())
    }

    fn submit_move_plan(&self, plan: NewMovePlan) -> MovesFuture<'_, ()> {
        self.this.done(format!("submit {} {}", plan.name, plan.moves.len()), ()).err_into().boxed()
    }

    fn balance_status(&self) -> AdminFuture<'_, balance::Status> {
        async { Ok(balance::Status::default()) }.boxed()
    }

    fn weigh_moves(
        &self,
        moves: Vec<Move>,
        _: balance::Purpose,
    ) -> MovesFuture<'_, Result<Vec<Move>, String>> {
        async { Ok(Ok(moves)) }.boxed()
    }

    fn approve(&self, approval: balance::Approval) -> MovesFuture<'_, ()> {
        self.this.done(format!("approve {}", approval.number), ()).err_into().boxed()
    }

    fn alter_move_plan(&self, name: String, action: MovePlanAction) -> AdminFuture<'_, ()> {
        self.this.done(format!("{action:?} {name}"), ())
    }

    fn elect_preferred(&self, partitions: Vec<(String, i32)>) -> AdminFuture<'_, ()> {
        self.this.done(format!("elect {}", partitions.len()), ())
    }

    fn alter_defaults(&self, change: ConfigChange) -> AdminFuture<'_, ()> {
        self.this.done(format!("defaults {:?}", change.set.keys().collect::<Vec<_>>()), ())
    }

    fn create_topics(&self, topics: Vec<NewTopic>) -> AdminFuture<'_, Refusals> {
        self.this.done(format!("create {}", topics.len()), Refusals::new())
    }

    fn create_partitions(&self, topics: Vec<NewPartitions>) -> AdminFuture<'_, Refusals> {
        self.this.done(format!("grow {}", topics.len()), Refusals::new())
    }

    fn alter_topics(&self, changes: BTreeMap<String, ConfigChange>) -> AdminFuture<'_, Refusals> {
        self.this.done(format!("alter {}", changes.len()), Refusals::new())
    }

    fn group_configs(&self, ids: Vec<String>) -> AdminFuture<'_, BTreeMap<String, Properties>> {
        let mut known = self.this.groups.lock().unwrap().configs.clone();
        let found = ids.into_iter().map(|id| (id.clone(), known.remove(&id).unwrap_or_default())).collect();
        async move { Ok(found) }.boxed()
    }

    fn alter_groups(&self, changes: BTreeMap<String, ConfigChange>) -> AdminFuture<'_, Refusals> {
        let FakeGroups { configs, refusals } = &mut *self.this.groups.lock().unwrap();
        for (id, change) in changes.iter().filter(|(id, _)| !refusals.contains_key(*id)) {
            let config = configs.entry(id.clone()).or_default();
            config.extend(change.set.clone());
            config.retain(|key, _| !change.delete.contains(key));
        }
        self.this.done(format!("alter {} groups", changes.len()), refusals.clone())
    }

    fn queue_status(&self, _: String) -> AdminFuture<'_, Option<QueueStatus>> {
        async { Ok(None) }.boxed()
    }

    fn redrive(&self, _: RedriveStep) -> AdminFuture<'_, RedriveOutcome> {
        async { Err("no answer".to_owned()) }.boxed()
    }

    fn mirrors(&self) -> AdminFuture<'_, Vec<MirrorStatus>> {
        async { Ok(self.this.mirrors.lock().unwrap().all.values().cloned().collect()) }.boxed()
    }

    fn mirrored_topics(&self) -> AdminFuture<'_, BTreeSet<String>> {
        let mut topics: Vec<_> =
            self.this.mirrors.lock().unwrap().all.values().flat_map(|it| it.topics.clone()).collect();
        topics.retain(|topic| topic.state() != MirrorState::Stopped);
        async { Ok(topics.into_iter().map(|topic| topic.name).collect()) }.boxed()
    }

    fn hand_over(&self, name: String, request: HandoverRequest) -> AdminFuture<'_, HandoverReport> {
        let mut report = HandoverReport::default();
        if request.intent == Some(ottla_types::mirror::Intent::Move)
            && self.this.mirrors.lock().unwrap().source_is_slow
        {
            report.waiting_for = Some("the source".to_owned());
            return tokio::time::sleep(std::time::Duration::from_secs(12)).map(|()| Ok(report)).boxed();
        }
        if request.fence_source && request.fenced.is_empty() {
            report.source_task = Some(ottla_types::mirror::SourceTask::Fence { topics: request.topics });
            return async { Ok(report) }.boxed();
        }
        self.this.mirrors.lock().unwrap().all.get_mut(&name).unwrap().topics[0].partitions[0].state =
            MirrorState::Stopped;
        self.this.done(format!("mirror {}", request.intent.unwrap().name()), report)
    }

    fn alter_mirror(&self, name: String, action: MirrorAction) -> AdminFuture<'_, Vec<String>> {
        let mut mirrors = self.this.mirrors.lock().unwrap();
        if mirrors.source_hangs && matches!(action, MirrorAction::Create { .. } | MirrorAction::Update { .. })
        {
            return std::future::pending().boxed();
        }
        let verb = format!("{action:?}").split(' ').next().unwrap().to_lowercase();
        mirrors.alter(name, action);
        self.this.done(format!("mirror {verb}"), Vec::new())
    }

    fn describe_access(&self, _with_keys: bool) -> AdminFuture<'_, AccessView> {
        let access = self.this.access.lock().unwrap().clone();
        async move { Ok(access) }.boxed()
    }

    fn alter_access(&self, changes: Vec<AccessChanges>) -> AdminFuture<'_, Refusals> {
        self.this.done(format!("alter {} users", changes.len()), Refusals::new())
    }

    fn delete_topics(&self, names: Vec<String>) -> AdminFuture<'_, Refusals> {
        self.this.done(format!("delete {}", names.len()), Refusals::new())
    }
}

/// A partition on all three brokers.
pub fn partition(topic: &str) -> PartitionView {
    PartitionView {
        topic: topic.to_owned(),
        partition: 0,
        leader: 0,
        replicas: vec![0, 1, 2],
        isr: vec![0, 1, 2],
        ..PartitionView::default()
    }
}
