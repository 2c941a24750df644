//! The loss of a whole rack, either among other faults or alone in a calm cluster.

use super::World;
use crate::coverage::Path;
use crate::invariants::outage::{self, MAX_FAILOVER_MS, Outage};
use crate::network::CLIENTS;
use crate::scenario::{DEADLINE_MS, Rack, SESSION_TIMEOUT_MS, WORKLOAD_END_MS};
use crate::system::now_ms;
use ottla_types::BrokerId;
use rand::{random_bool, random_range};
use std::collections::BTreeSet;

impl World {
    /// Loses the rack of `node`. Returns `None` if the cluster has no racks.
    pub(super) fn lose_rack_for(&mut self, node: BrokerId, ms: u64) -> Option<()> {
        self.lose_rack(self.scenario.shape.rack(node)?, ms);
        self.history.lock().coverage.count(Path::RackLostAmongFaults);
        Some(())
    }

    /// Loses a rack of a calm cluster, and restores it some time after the failover. Runs until the cluster is calm
    /// again. Returns `None` if the producers would stop too early to prove the failover.
    pub(super) fn run_rack_outage(&mut self, ms: u64) -> Option<()> {
        self.advance_until(Self::check_calm);
        if now_ms() + MAX_FAILOVER_MS > WORKLOAD_END_MS {
            return None;
        }
        let node = if random_bool(0.4) { self.controller()? } else { self.random_broker() };
        let rack = self.scenario.shape.rack(node)?;
        let is_tolerated = outage::is_tolerated(&self.history.lock().image, rack);
        let nodes = self.nodes_in(rack);
        self.history.lock().lost_nodes.clone_from(&nodes);
        self.lose_rack(rack, DEADLINE_MS);
        if is_tolerated {
            self.await_failover(rack);
        } else {
            self.advance(SESSION_TIMEOUT_MS);
        }
        // The administrator creates topics meanwhile.
        self.advance(1_000 + ms / 2);
        tracing::info!(rack, "a rack returns");
        self.history.lock().lost_nodes.clear();
        self.network.lock().faults.partitions.clear();
        for node in nodes {
            self.hosts.get_mut(&node)?.start_now();
        }
        if !is_tolerated {
            // Without a quorum no node was fenced, so the metadata looks healthy before there is a controller.
            self.advance(SESSION_TIMEOUT_MS);
        }
        self.advance_until(Self::check_calm);
        Some(())
    }

    fn await_failover(&mut self, rack: Rack) {
        let outage = Outage::begin(&self.history.lock());
        let had_controller =
            self.controller().is_some_and(|node| self.scenario.shape.rack(node) == Some(rack));
        let check = |world: &Self| outage.check_failover(&world.history.lock());
        while let Err(reason) = check(self) {
            let elapsed_ms = now_ms() - outage.began_ms;
            assert!(elapsed_ms < MAX_FAILOVER_MS, "{elapsed_ms} ms after the loss of rack {rack}, {reason}");
            self.advance(10);
        }
        tracing::info!(rack, ms = now_ms() - outage.began_ms, "the cluster works without a rack");
        let coverage = &mut self.history.lock().coverage;
        coverage.count(Path::RackOutageSurvived);
        if had_controller {
            coverage.count(Path::RackOutageOfControllerSurvived);
        }
    }

    fn nodes_in(&self, rack: Rack) -> BTreeSet<BrokerId> {
        self.hosts.keys().copied().filter(|node| self.scenario.shape.rack(*node) == Some(rack)).collect()
    }

    /// Only a killed rack resets its connections. In the other cases its peers have to wait for their timeouts.
    fn lose_rack(&mut self, rack: Rack, ms: u64) {
        let nodes = self.nodes_in(rack);
        let path = match random_range(0..3) {
            0 => {
                nodes.iter().for_each(|node| self.kill(*node, ms));
                Path::RackKilled
            }
            1 if self.survives_power_loss(&nodes) => {
                nodes.iter().for_each(|node| self.cut_power(*node, ms));
                Path::RackLostPower
            }
            _ => {
                self.cut_off(&nodes, ms);
                Path::RackCutOff
            }
        };
        tracing::info!(rack, ?nodes, how = ?path, "a rack is lost");
        self.history.lock().coverage.count(path);
    }

    /// Without a flush, the guarantees cover the power loss of one replica of a partition that is fully in sync.
    fn survives_power_loss(&self, nodes: &BTreeSet<BrokerId>) -> bool {
        if self.scenario.is_flushed && !self.is_rebuilding {
            return true;
        }
        let image = self.history.lock().image.clone();
        let mut partitions = image.topics().values().flat_map(|topic| &topic.partitions);
        let is_spread = partitions.all(|partition| {
            partition.replicas.iter().filter(|replica| nodes.contains(replica)).count() <= 1
        });
        is_spread && self.check_health().is_ok()
    }

    /// The nodes still reach each other, and in half of the cases the clients.
    fn cut_off(&mut self, nodes: &BTreeSet<BrokerId>, ms: u64) {
        let is_hidden_from_clients = random_bool(0.5);
        for &node in nodes {
            for &other in self.hosts.keys().filter(|other| !nodes.contains(other)) {
                self.partition(node, other, true, ms);
            }
            if is_hidden_from_clients {
                let mut network = self.network.lock();
                network.partition(self.machine(node), CLIENTS, ms);
                network.partition(CLIENTS, self.machine(node), ms);
            }
        }
    }
}
