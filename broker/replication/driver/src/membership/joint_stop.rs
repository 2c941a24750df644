//! Notices that all brokers are stopping. Restart permits then protect nothing, and would never be granted.
//!
//! The brokers ask each other, because the controller may be among the first to exit.

use ottla_node::config::{BrokerConfig, NodeRole};
use ottla_node::metadata::Metadata;
use ottla_node::rpc::wire::Handshake;
use ottla_node::rpc::{Peers, handshake};
use ottla_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_millis(150);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(500);

/// The brokers whose last response reported a stop signal.
#[derive(Default)]
struct Stopping(BTreeSet<BrokerId>);

impl Stopping {
    /// `response` is the broker's `is_stopping`, and `is_active` the word of a controller. A silent broker that
    /// is active may only be slow.
    fn keeps_running(&mut self, broker: BrokerId, response: Option<bool>, is_active: bool) -> bool {
        match response {
            Some(true) => self.0.insert(broker),
            Some(false) => self.0.remove(&broker),
            None => false,
        };
        !self.0.contains(&broker) && (response.is_some() || is_active)
    }
}

/// Resolves when every node that depends on this one has stopped or is stopping.
pub async fn all_are_stopping(config: &BrokerConfig, metadata: &Metadata, peers: &Peers) {
    let request = Handshake::new(config.node_id, peers.cluster_id());
    let plane = if config.role() == NodeRole::Controller { &peers.control } else { &peers.data };
    let mut stopping = Stopping::default();
    peers.announce_stop();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let image = metadata.image();
        let others: Vec<_> =
            image.data_brokers().map(|broker| broker.id).filter(|id| *id != config.node_id).collect();
        let addresses: Vec<_> = others.iter().filter_map(|id| plane.addresses().address(*id)).collect();
        let started = Instant::now();
        let responses = handshake::all(plane, &addresses, &request, HANDSHAKE_TIMEOUT).await.into_iter();
        let responses: BTreeMap<_, _> = responses
            .map(|(_, it)| (it.node, it.process.is_some_and(|process| process.is_stopping)))
            .collect();
        let has_controller = metadata.controller().node.is_some_and(|node| !peers.is_down(node.broker()));
        let running = others.into_iter().filter(|id| {
            // A dedicated controller cannot ask the brokers, and outlives those that poll it.
            let response = responses.get(id).copied().or(peers.mailboxes.is_polling(*id).then_some(false));
            // A new controller fences a broker that stopped during the election only after a whole session.
            let is_active = has_controller && image.is_active(*id) && !peers.mailboxes.is_lost(*id);
            stopping.keeps_running(*id, response, is_active)
        });
        if running.count() == 0 {
            // The others must see this broker's state before it exits, and their rounds take as long as this one.
            return tokio::time::sleep((INTERVAL + started.elapsed()) * 2).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_counts_as_a_stop_only_after_a_stop_signal_or_fencing() {
        let mut stopping = Stopping::default();
        for (response, is_active, keeps_running) in [
            (None, true, true),
            (None, false, false),
            (Some(true), true, false),
            (None, true, false),
            (Some(false), false, true),
            (None, true, true),
        ] {
            assert_eq!(stopping.keeps_running(BrokerId(2), response, is_active), keeps_running);
        }
    }
}
