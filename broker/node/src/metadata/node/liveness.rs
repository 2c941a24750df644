//! Gives Raft and the controller the evidence about other brokers that heartbeats do not carry.

use super::Running;
use ottla_controller::Request;
use ottla_types::BrokerId;

impl Running {
    /// A broken connection is the first sign of a dead broker. Unless the peer proves to be alive, Raft
    /// elects a new leader early and the controller moves the peer's partition leaderships.
    pub(super) fn peer_lost(&mut self, peer: BrokerId) {
        let members = self.node.quorum.membership();
        for node in members.nodes().filter(|node| node.broker() == peer) {
            self.node.quorum.unreachable(node);
            self.node.quorum.suspect(node);
        }
        self.suspect(peer);
    }

    pub(super) fn suspect(&mut self, peer: BrokerId) {
        let Some(epoch) = self.node.image.broker(peer).map(|broker| broker.epoch) else { return };
        if self.node.quorum.can_propose()
            && let Some(controller) = &mut self.controller
        {
            if self.node.transport.has_exited(peer) {
                controller.presume_exited(self.node.clock.now_ms(), peer);
            }
            let request = Request::SuspectBroker { broker: peer, epoch };
            let outcome = controller.handle(self.node.clock.now_ms(), request);
            _ = self.propose(&outcome.records);
        }
    }

    pub(super) fn probe_suspects(&mut self) {
        let Some(controller) = &mut self.controller else { return };
        for suspect in controller.take_suspects_to_probe() {
            self.node.transport.probe(suspect);
        }
    }

    pub(super) fn peer_unreachable(&mut self, peer: BrokerId) {
        if let Some(controller) = &mut self.controller {
            controller.presume_unreachable(peer);
        }
    }

    pub(super) fn fence_stalled_brokers(&mut self, now_ms: u64) {
        // A leader that cannot write its log sends nothing, so every broker would look stalled.
        if self.unwritten.is_some() || !self.node.quorum.can_propose() {
            return;
        }
        let Some(controller) = &mut self.controller else { return };
        let status = self.node.quorum.status();
        let outcome = controller.observe_quorum(now_ms, &status);
        if outcome.records.is_empty() {
            return;
        }
        // Raft's messages have no response on their own connection, so only this reveals a proxy that discards them.
        for silent in status.members.iter().filter(|member| !member.is_recently_active) {
            self.node.transport.reconnect(silent.node.broker());
        }
        _ = self.propose(&outcome.records);
    }
}
