//! A run of two clusters on one network. Faults strike both until the workload has finished.

use super::World;
use crate::coverage::Path;
use crate::history::History;
use crate::invariants::mirrors::ledger::Ledger;
use crate::invariants::mirrors::replicas;
use crate::network::{CLIENTS, SharedNetwork, Site};
use crate::process::{Process, Volume};
use crate::scenario::{FAULT_PHASE_MS, Fault, Scenario};
use crate::system::{self, HostClock, now_ms};
use crate::workload::mirror::{self, RECOVERY_MS, Stage};
use ottla_server::observability::logging::Levels;
use ottla_types::mirror::MirrorState;
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use rand::{random_bool, random_range};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

pub struct Pair {
    clusters: [World; 2],
    network: SharedNetwork,
    stage: Stage,
    /// The cluster that is being stepped, to which probe events are attributed.
    current: Rc<Cell<Site>>,
    /// Absent once the workload has finished.
    clients: Option<Process<()>>,
    /// The fault that follows a change of state, with its time.
    aimed: Option<(u64, Site, Fault, BrokerId)>,
}

impl Pair {
    pub fn new(scenario: &Scenario, levels: &Levels) -> Self {
        let (network, current) = (SharedNetwork::default(), Rc::<Cell<Site>>::default());
        let clusters = Site::BOTH.map(|site| {
            World::without_clients(Scenario { site, ..scenario.clone() }, levels.clone(), network.clone())
        });
        let stage = Stage::new(scenario, clusters.each_ref().map(|it| it.history.clone()));
        ottla_node::probe::subscribe({
            let (mirrors, site) = (stage.mirrors.clone(), current.clone());
            let parts =
                clusters.each_ref().map(|it| (it.history.clone(), it.scenario.clone(), it.current.clone()));
            move |event| {
                let (history, scenario, broker) = &parts[site.get() as usize];
                mirrors.lock().observe(&mut history.lock(), scenario, broker.get(), event)
            }
        });
        let clients =
            Some(Process::spawn(CLIENTS, network.clone(), Volume::empty(), mirror::run(stage.clone())));
        Self { clusters, network, stage, current, clients, aimed: None }
    }

    /// Runs the workload to its end and returns a one-line summary.
    pub fn run(&mut self) -> String {
        let (scenario, mut next_fault_ms) = (self.clusters[0].scenario.clone(), FAULT_PHASE_MS.start);
        while self.clients.is_some() {
            self.tick();
            self.inject_requested_faults();
            if !scenario.faults.is_empty() {
                self.inject_aimed_faults();
                if now_ms() >= next_fault_ms.max(self.stage.requests.lock().calm_until_ms) {
                    self.inject_random_fault();
                    next_fault_ms = now_ms() + random_range(scenario.fault_interval_ms.clone());
                }
            }
        }
        let deadline_ms = now_ms() + RECOVERY_MS;
        while let Err(reason) = self.check_settled() {
            assert!(now_ms() < deadline_ms, "the clusters did not recover: {reason}");
            (0..100).for_each(|_| self.tick());
        }
        self.map_replicas(replicas::audit);
        self.summary()
    }

    fn tick(&mut self) {
        system::tick();
        self.network.lock().tick();
        for cluster in &mut self.clusters {
            let _span = enter(&self.current, cluster.scenario.site);
            cluster.scenario.shape.nodes().for_each(|id| cluster.step_broker(id));
            HostClock::default().enter();
            cluster.fire_triggers();
        }
        self.clients.take_if(|clients| clients.step().is_some());
    }

    fn inject_random_fault(&mut self) {
        let site = Site::BOTH[random_range(0..2)];
        let (_span, cluster) = (enter(&self.current, site), &mut self.clusters[site as usize]);
        if random_bool(0.8) {
            return cluster.inject_random_fault();
        }
        let (from, to) = (site.host(cluster.random_broker()), site.other().host(cluster.random_broker()));
        tracing::info!(from, to, "a link between the sites is down");
        self.network.lock().partition(from, to, random_range(50..4_000));
        cluster.injected_faults += 1;
    }

    fn inject_requested_faults(&mut self) {
        let requests = self.stage.requests.clone();
        let mut requests = requests.lock();
        requests.power_loss.take_if(|(site, broker)| self.inject(*site, Fault::PowerLoss, *broker));
        for &(site, broker) in &requests.cut_off {
            let mut network = self.network.lock();
            for peer in self.clusters[site.other() as usize].hosts.keys().map(|id| site.other().host(*id)) {
                network.partition(site.host(broker), peer, 2);
                network.partition(peer, site.host(broker), 2);
            }
        }
    }

    /// Some states last for milliseconds, so faults at random times would miss them.
    fn inject_aimed_faults(&mut self) {
        let transitions = std::mem::take(&mut self.stage.mirrors.lock().transitions);
        for (site, state, leader) in transitions {
            let (probability, max_delay_ms) = match state {
                MirrorState::Stopping | MirrorState::LogAlignment => (0.6, 8),
                MirrorState::Failed => (0.7, 100),
                MirrorState::Draining | MirrorState::Paused => (0.3, 100),
                MirrorState::Mirroring | MirrorState::Stopped => (0.15, 100),
            };
            if self.aimed.is_none() && random_bool(probability) {
                let cluster = &mut self.clusters[site as usize];
                let faults = [Fault::Kill, Fault::PowerLoss, Fault::Pause, Fault::DelayMetadata];
                let (broker, choices) =
                    if random_bool(0.5) { (leader, 2) } else { (cluster.random_broker(), 4) };
                let fault = Some(faults[random_range(0..choices)]).filter(|it| cluster.is_survivable(*it));
                self.aimed = Some((
                    now_ms() + random_range(0..max_delay_ms),
                    site,
                    fault.unwrap_or(Fault::Kill),
                    broker,
                ));
            }
        }
        if let Some((_, site, fault, broker)) = self.aimed.take_if(|(due_ms, ..)| *due_ms <= now_ms()) {
            self.inject(site, fault, broker);
        }
    }

    /// Returns false if the broker is down, or if the guarantees do not cover the fault now.
    fn inject(&mut self, site: Site, fault: Fault, broker: BrokerId) -> bool {
        let (_span, cluster) = (enter(&self.current, site), &mut self.clusters[site as usize]);
        if cluster.hosts.get(&broker).is_none_or(|host| host.has_exited()) || !cluster.is_survivable(fault) {
            return false;
        }
        tracing::info!(?fault, %broker, ms = now_ms(), "injected a fault");
        cluster.inject(fault, broker, random_range(50..2_500));
        cluster.injected_faults += 1;
        if matches!(fault, Fault::Kill | Fault::PowerLoss) {
            let mut mirrors = self.stage.mirrors.lock();
            let led =
                mirrors.ledgers.values().map(|it| &it[site as usize]).filter(|it| it.leader == Some(broker));
            let states: BTreeSet<_> = led.filter_map(|ledger| ledger.state).collect();
            states.into_iter().for_each(|state| mirrors.coverage.count(crash_in(state)));
        }
        true
    }

    fn check_settled(&self) -> Result<(), String> {
        self.clusters.iter().try_for_each(|it| it.check_health().and_then(|()| it.check_settled()))?;
        let results = self.map_replicas(|history, broker, id, ledger, _| {
            replicas::check_settled(history, broker, id, ledger)
        });
        results.into_iter().collect()
    }

    /// Visits each replica of a shared partition, with the highest offset that either cluster has deleted to.
    fn map_replicas<T>(
        &self,
        visit: fn(&History, BrokerId, TopicIdPartition, &Ledger, Offset) -> T,
    ) -> Vec<T> {
        let mut results = Vec::new();
        for (name, ledgers) in &self.stage.mirrors.lock().ledgers {
            if name.topic == mirror::service::TOPIC {
                continue;
            }
            let deleted = ledgers[0].log_start_offset.max(ledgers[1].log_start_offset);
            for (cluster, ledger) in self.clusters.iter().zip(ledgers) {
                let history = cluster.history.lock();
                let topic = history.image.topic_by_name(&name.topic).expect("both clusters have each topic");
                let id = TopicIdPartition { topic_id: topic.id, partition: name.partition };
                let replicas = topic.partitions[name.partition as usize].replicas.iter();
                results.extend(replicas.map(|broker| visit(&history, *broker, id, ledger, deleted)));
            }
        }
        results
    }

    fn summary(&self) -> String {
        let sum = |count: fn(&World) -> u64| self.clusters.iter().map(count).sum::<u64>();
        format!(
            "profile=Mirror brokers={} simulated_ms={} faults={} consumed={} commits={} {}trace={:016x}",
            sum(|it| it.hosts.len() as u64),
            now_ms(),
            sum(|it| it.injected_faults),
            sum(|it| it.history.lock().consumed_records),
            sum(|it| it.history.lock().offset_commits),
            self.stage.mirrors.lock().coverage,
            self.network.lock().trace_hash(),
        )
    }
}

/// Attributes the following probe events and log lines to a cluster.
fn enter(current: &Cell<Site>, site: Site) -> tracing::span::EnteredSpan {
    current.set(site);
    tracing::info_span!("cluster", ?site).entered()
}

fn crash_in(state: MirrorState) -> Path {
    match state {
        MirrorState::Failed => Path::MirrorCrashedFailed,
        MirrorState::LogAlignment => Path::MirrorCrashedAligning,
        MirrorState::Paused => Path::MirrorCrashedPaused,
        MirrorState::Mirroring => Path::MirrorCrashedMirroring,
        MirrorState::Draining => Path::MirrorCrashedDraining,
        MirrorState::Stopping => Path::MirrorCrashedStopping,
        MirrorState::Stopped => Path::MirrorCrashedStopped,
    }
}
