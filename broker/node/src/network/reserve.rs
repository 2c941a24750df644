//! Connection slots beyond `max.connections`, so that clients can shut out neither other brokers nor the tools
//! that report and end the shortage.
//!
//! Clients may share the inter-broker listener, and a peer is known to be a broker only from its first request.
//! Until then its connection is provisional: it is closed if that request is a client's, or if newer provisional
//! connections displace it.

use super::registry::{Entry, Signal};
use super::{CloseReason, ConnectionInfo, NetConfig};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// The client ids of Ottla's own tools. A client that imitates one gains no permission, and is displaced in its turn.
const TOOLS: [&str; 3] = ["ottla-operator", "ottla-cli", "ottla-mirror"];

pub(super) fn is_tool(client_id: &str) -> bool {
    TOOLS.contains(&client_id)
}

/// The reserved slots of one listener. Provisional connections get a third of them, and tools a sixth.
pub(super) struct Reserve {
    pub(super) slots: usize,
    /// Oldest first.
    admitted: VecDeque<(Weak<ConnectionInfo>, Arc<Entry>)>,
}

impl Reserve {
    pub(super) fn of(listener: &str, config: &NetConfig) -> Self {
        let has_brokers = config.peer_listeners.iter().any(|name| name == listener);
        // The slots fit into the descriptors that `connections_within` keeps from clients.
        let slots = if has_brokers { (config.max_connections / 16).clamp(48, 1024) } else { 0 };
        Self { slots, admitted: VecDeque::new() }
    }

    /// Places a connection that exceeds `max.connections` in the reserve.
    pub(super) fn admit(&mut self, info: &Arc<ConnectionInfo>, entry: &Arc<Entry>) {
        self.admitted.retain(|(_, entry)| is_open(entry));
        self.keep_newest(self.slots / 3 - 1, ConnectionInfo::is_provisional);
        self.keep_newest(self.slots / 6, ConnectionInfo::is_tool);
        info.set_provisional(true);
        self.admitted.push_back((Arc::downgrade(info), entry.clone()));
    }

    fn keep_newest(&self, count: usize, is_of_kind: fn(&ConnectionInfo) -> bool) {
        let of_kind =
            self.admitted.iter().filter(|(info, _)| info.upgrade().is_some_and(|info| is_of_kind(&info)));
        for (_, entry) in of_kind.rev().skip(count) {
            entry.send(Signal::Close(CloseReason::TooMany));
        }
    }

    pub(super) fn has_free_slot(&self) -> bool {
        self.admitted.iter().filter(|(_, entry)| is_open(entry)).count() < self.slots
    }
}

/// The registry holds the entry of a connection until that closes.
fn is_open(entry: &Arc<Entry>) -> bool {
    Arc::strong_count(entry) > 1
}
