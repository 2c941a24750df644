//! One run: brokers, clients and faults, advanced together one millisecond at a time.

mod backups;
mod calm;
mod disasters;
mod distance;
mod faults;
mod host;
mod outages;
mod pair;
mod racks;
mod tiers;

pub use pair::Pair;

use crate::bucket::Store;
use crate::history::{History, SharedHistory};
use crate::invariants::health::MAX_AFTERMATH_MS;
use crate::invariants::{
    self, availability, clients, directories, logs, recovery, retention, spread, transactions,
};
use crate::network::{CLIENTS, HostId, NetworkFaults, SharedNetwork};
use crate::process::{Process, Volume};
use crate::scenario::{DEADLINE_MS, FAULT_PHASE_MS, Profile, Scenario};
use crate::system::{self, HostClock, now_ms};
use crate::workload::{self, TRIMMED_TOPIC};
use faults::Ambush;
use host::Host;
use ottla_records::control::Marker;
use ottla_server::observability::logging::Levels;
use ottla_types::BrokerId;
use rand::random_range;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// How long a cluster may take to recover from a single fault.
const RECOVERY_MS: u64 = 15_000;

/// A fault, or the end of one, that waits for a condition.
struct Trigger {
    is_due: Box<dyn Fn(&World) -> bool>,
    action: Box<dyn FnOnce(&mut World)>,
}

pub struct World {
    scenario: Scenario,
    levels: Levels,
    history: SharedHistory,
    network: SharedNetwork,
    /// Present in a run with tiered storage or a backup.
    store: Option<Arc<Store>>,
    backups: backups::Backups,
    hosts: BTreeMap<BrokerId, Host>,
    /// The broker that is being stepped, to which probe events are attributed.
    current: Rc<Cell<BrokerId>>,
    /// Absent once the workload has finished.
    clients: Option<Process<()>>,
    /// Runs the health check until the end. The clusters of a mirror have none.
    monitor: Option<Process<()>>,
    triggers: Vec<Trigger>,
    ambush: Rc<RefCell<Ambush>>,
    /// A disk was wiped, and the cluster has not been fully replicated since.
    is_rebuilding: bool,
    injected_faults: u64,
}

impl World {
    pub fn new(scenario: Scenario, levels: Levels) -> Self {
        let mut world = Self::without_clients(scenario.clone(), levels, SharedNetwork::default());
        world.connect_bucket();
        let workload = workload::run(scenario.clone(), world.history.clone());
        world.clients = Some(Process::spawn(CLIENTS, world.network.clone(), Volume::empty(), workload));
        let may_lose =
            !scenario.is_flushed || scenario.operations.contains(&crate::scenario::Operation::ToggleFlush);
        let checks = workload::health::run(scenario.shape.brokers, may_lose, world.history.clone());
        world.monitor = Some(Process::spawn(CLIENTS, world.network.clone(), Volume::empty(), checks));
        let (history, current, ambush) = (world.history.clone(), world.current.clone(), world.ambush.clone());
        ottla_node::probe::subscribe(move |event| {
            ambush.borrow_mut().observe(current.get(), &event);
            invariants::observe(&mut history.lock(), &scenario, current.get(), event)
        });
        world
    }

    fn without_clients(scenario: Scenario, levels: Levels, network: SharedNetwork) -> Self {
        network.lock().separate_racks(scenario.site, &scenario.shape);
        Self {
            history: SharedHistory::new(
                History { flush_settings: scenario.flush_settings(), ..History::default() }.into(),
            ),
            hosts: scenario
                .shape
                .nodes()
                .map(|id| (id, Host::new(id, scenario.site.host(id), &scenario)))
                .collect(),
            clients: None,
            monitor: None,
            store: (scenario.tiering.is_some() || scenario.has_backup()).then(Arc::default),
            backups: backups::Backups::default(),
            scenario,
            levels,
            network,
            current: Rc::new(Cell::new(BrokerId::NONE)),
            triggers: Vec::new(),
            ambush: Rc::default(),
            is_rebuilding: false,
            injected_faults: 0,
        }
    }

    /// Runs the scenario to its end and returns a one-line summary.
    pub fn run(&mut self) -> String {
        self.history.lock().clocks = self.hosts.iter().map(|(id, host)| (*id, host.clock)).collect();
        self.history.lock().coverage.count_shape(&self.scenario.shape);
        if self.scenario.profile == Profile::LargeTopics {
            // Creating the logs of a large topic then takes longer than a broker's session.
            self.hosts.values().for_each(|host| host.volume.set_max_latency_us(30_000));
        }
        self.plan_destructions();
        self.advance(self.scenario.first_fault_ms());
        self.strand_uploader();
        while now_ms() < FAULT_PHASE_MS.end {
            self.inject_random_fault();
            self.advance(random_range(self.scenario.fault_interval_ms.clone()));
        }
        tracing::info!("no more faults are injected");
        self.network.lock().faults = NetworkFaults::default();
        while self.clients.is_some() {
            self.advance(100);
        }
        while let Err(reason) = self.check_calm().and_then(|()| self.check_settled()) {
            assert!(now_ms() < DEADLINE_MS, "the cluster did not recover: {reason}");
            self.advance(100);
        }
        self.check_records();
        self.await_healthy_check();
        self.check_restores();
        self.summary()
    }

    fn await_healthy_check(&mut self) {
        let recovered_ms = now_ms();
        while !self.history.lock().health.is_healthy_since(recovered_ms) {
            assert!(now_ms() < recovered_ms + 2 * MAX_AFTERMATH_MS, "the health check does not end");
            self.advance(100);
        }
    }

    fn advance(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms {
            system::tick();
            self.observe_calm();
            self.network.lock().tick();
            self.step_bucket();
            self.scenario.shape.nodes().for_each(|id| self.step_broker(id));
            HostClock::default().enter();
            self.clients.take_if(|clients| clients.step().is_some());
            self.monitor.take_if(|monitor| monitor.step().is_some());
            self.observe_moments();
            self.fire_triggers();
            if self.scenario.profile == Profile::LargeTopics && now_ms().is_multiple_of(100) {
                availability::elections_take_effect(&mut self.history.lock());
            }
            let decommissioned = self.history.lock().decommissioned.pop();
            if let Some(id) = decommissioned {
                self.kill(id, 0);
                self.hosts.remove(&id);
            }
        }
    }

    /// Waits for the recovery from a fault that had the cluster to itself.
    fn advance_until(&mut self, check: impl Fn(&Self) -> Result<(), String>) {
        let deadline_ms = now_ms() + RECOVERY_MS;
        while let Err(reason) = check(self) {
            assert!(now_ms() < deadline_ms, "the cluster did not recover from a single fault: {reason}");
            self.advance(10);
        }
    }

    fn fire_triggers(&mut self) {
        while let Some(index) = self.triggers.iter().position(|trigger| (trigger.is_due)(self)) {
            (self.triggers.remove(index).action)(self);
        }
    }

    fn machine(&self, broker: BrokerId) -> HostId {
        self.scenario.site.host(broker)
    }

    fn step_broker(&mut self, id: BrokerId) {
        let _span = tracing::info_span!("broker", id = id.0, ms = now_ms()).entered();
        self.current.set(id);
        let has_exited = self.hosts.get_mut(&id).is_some_and(|host| host.step(&self.network, &self.levels));
        self.check_tiered_replicas(id);
        if has_exited {
            self.handle_exit(id);
        }
        self.ambush.borrow_mut().end_step();
        if self.scenario.has_log_maintenance() {
            let mut history = self.history.lock();
            let changed = history.brokers.get_mut(&id).map(|state| std::mem::take(&mut state.changed_logs));
            changed.into_iter().flatten().for_each(|partition| logs::audit(&mut history, id, partition));
        }
    }

    fn kill(&mut self, id: BrokerId, down_ms: u64) {
        let Some(host) = self.hosts.get_mut(&id) else { return };
        tracing::info!(down_ms, "broker {id} is down");
        self.history.lock().brokers.remove(&id);
        host.kill(down_ms);
        HostClock::default().enter();
    }

    fn after(&mut self, delay_ms: u64, action: impl FnOnce(&mut Self) + 'static) {
        let due_ms = now_ms() + delay_ms;
        self.triggers
            .push(Trigger { is_due: Box::new(move |_| now_ms() >= due_ms), action: Box::new(action) });
    }

    /// Succeeds if all brokers are up to date and all data is fully replicated, so that any broker may be lost.
    fn check_health(&self) -> Result<(), String> {
        let history = self.history.lock();
        let image = &history.image;
        for (&id, host) in &self.hosts {
            let is_current = history.brokers.get(&id).is_some_and(|state| {
                state.metadata_offset == image.offset()
                    && image.partitions_of(id).all(|partition| state.logs.contains_key(&partition))
            });
            if !(host.is_healthy() && image.is_active(id) && is_current) {
                return Err(format!("broker {id} is down, fenced or behind"));
            }
        }
        let faults = &self.network.lock().faults;
        if !faults.partitions.is_empty() || !faults.metadata_delays.is_empty() {
            return Err("the network is partitioned".to_owned());
        }
        recovery::check_metadata(image)
    }

    /// Succeeds if the cluster is healthy, and its voters and replicas are spread over the racks.
    fn check_calm(&self) -> Result<(), String> {
        self.check_health()?;
        let history = self.history.lock();
        spread::check_voters(&history.image)?;
        history.placements.check(&history.image)
    }

    /// Succeeds if the work that follows the last request is complete on a healthy cluster.
    fn check_settled(&self) -> Result<(), String> {
        let history = self.history.lock();
        transactions::check_ended(&history)?;
        retention::check_followers(&history)?;
        if let Some(store) = self.store_of_tiers() {
            invariants::tiers::check_settled(&history, &store.content)?;
        }
        self.hosts
            .iter()
            .try_for_each(|(id, host)| directories::check_settled(&history, *id, &host.volume.disk))
    }

    fn check_records(&self) {
        let history = &mut *self.history.lock();
        logs::all_are_complete(history);
        history.transactions.committed_are_whole(|id| history.image.partition(id).is_some());
        assert!(
            history.partitions.values().any(|partition| !partition.acked.is_empty()),
            "nothing was acknowledged"
        );
        let had_no_failover = self.injected_faults == 0 && self.scenario.operations.is_empty();
        let trimmed = history.image.topic_by_name(TRIMMED_TOPIC).map(|topic| topic.id);
        for (id, partition) in &history.partitions {
            if Some(id.topic_id) != trimmed {
                clients::idempotence_holds(partition, &self.scenario.producers);
            }
            for &(offset, id) in
                partition.acked.iter().chain(partition.weakly_acked.iter().filter(|_| had_no_failover))
            {
                clients::acked_is_committed(partition, offset, id);
            }
        }
    }

    fn summary(&self) -> String {
        let history = self.history.lock();
        format!(
            "profile={:?} brokers={} simulated_ms={} faults={} acked={} weakly_acked={} consumed={} commits={} \
             committed_transactions={} aborted_transactions={} {}trace={:016x}",
            self.scenario.profile,
            self.scenario.shape.brokers,
            now_ms(),
            self.injected_faults,
            history.partitions.values().map(|partition| partition.acked.len()).sum::<usize>(),
            history.partitions.values().map(|partition| partition.weakly_acked.len()).sum::<usize>(),
            history.consumed_records,
            history.offset_commits,
            history.transactions.count(Marker::Commit),
            history.transactions.count(Marker::Abort),
            history.coverage,
            self.network.lock().trace_hash(),
        )
    }
}
