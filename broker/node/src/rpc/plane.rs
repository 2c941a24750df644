//! The addresses and connections of one listener: that of the quorum, or the inter-broker listener.

use super::address_book::AddressBook;
use super::connector::Connector;
use super::link::Link;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The request limit of a lane. It is below the number at which a peer stops reading from a connection.
const MAX_IN_FLIGHT: usize = 16;

/// A class of requests that has its own connection to each peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    Quorum,
    Own,
    Forwarded,
    Markers,
    Verification,
    ShareState,
    ShareProgress,
    DeadLetters,
    Mirrors,
    ShareDispatch,
    Jobs,
    ReturnedJobs,
    Sends,
    Leases,
    LeaseChanges,
}

#[derive(Debug)]
pub struct Plane {
    pub listener: String,
    /// The address that this broker advertises for the listener.
    pub(super) own_address: Option<String>,
    pub connector: Arc<Connector>,
    pub(super) links: Mutex<BTreeMap<(Lane, BrokerId), Link>>,
    /// Indexed by [`Lane`], and shared by all peers.
    pub(super) in_flight: [Semaphore; 15],
}

impl Plane {
    pub(super) fn new(listener: &str, own_address: Option<String>, connector: Connector) -> Arc<Self> {
        Arc::new(Self {
            listener: listener.to_owned(),
            own_address,
            connector: Arc::new(connector),
            links: Mutex::default(),
            in_flight: std::array::from_fn(|_| Semaphore::new(MAX_IN_FLIGHT)),
        })
    }

    pub fn addresses(&self) -> &AddressBook {
        &self.connector.book
    }

    /// The peers to which a link has failed and is not restored yet.
    pub fn unreachable(&self) -> BTreeSet<BrokerId> {
        self.links.lock().iter().filter(|(_, link)| link.is_down()).map(|((_, peer), _)| *peer).collect()
    }

    /// Makes the next Raft message to `peer` open a new link, unless the present one is reconnecting by itself.
    pub fn drop_quorum_link(&self, peer: BrokerId) {
        self.links.lock().retain(|key, link| *key != (Lane::Quorum, peer) || link.is_down());
    }

    /// Closes the links to brokers that have left the cluster, and to addresses that brokers have left. Returns the
    /// brokers whose link for Raft messages has to be opened again.
    pub(super) fn change_addresses(&self, change: impl FnOnce(&AddressBook)) -> Vec<BrokerId> {
        let before = self.addresses().of_registered();
        change(self.addresses());
        let known = self.addresses().all();
        let stays = |peer: &BrokerId| {
            known.get(peer).is_some_and(|now| before.get(peer).is_none_or(|old| old == now))
        };
        self.connector.retain(|address| known.values().any(|known| known == address));
        let mut links = self.links.lock();
        let closed = links.extract_if(.., |(_, peer), _| !stays(peer));
        closed
            .filter_map(|((lane, peer), _)| {
                (lane == Lane::Quorum && known.contains_key(&peer)).then_some(peer)
            })
            .collect()
    }
}
