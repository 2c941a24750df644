//! The addresses of one listener on the other brokers.
//!
//! The sources are, in rising precedence: the configuration and hearsay, the registrations in the metadata, and the
//! address that a broker advertises in its own handshake. The last is needed because brokers that have moved cannot
//! register without a quorum. A broker's address is dropped once it is unregistered and no longer a voter: the
//! quorum may need its vote to commit its removal.

use ottla_metadata::Image;
use ottla_types::{BrokerEpoch, BrokerId};
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};

/// Maps broker ids to `host:port`.
#[derive(Debug, Default)]
pub struct AddressBook {
    entries: RwLock<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    discovered: BTreeMap<BrokerId, String>,
    registered: BTreeMap<BrokerId, String>,
    advertised: BTreeMap<BrokerId, String>,
    /// Registrations up to this epoch are not used.
    outdated_up_to: Option<BrokerEpoch>,
    /// Unregistered voters, whose last address is among the discovered ones.
    departing: BTreeSet<BrokerId>,
}

impl Entries {
    fn of_registered(&self, broker: BrokerId) -> Option<&String> {
        self.registered.get(&broker).map(|registered| self.advertised.get(&broker).unwrap_or(registered))
    }
}

impl AddressBook {
    pub fn address(&self, broker: BrokerId) -> Option<String> {
        let entries = self.entries.read();
        entries.of_registered(broker).or_else(|| entries.discovered.get(&broker)).cloned()
    }

    /// Records an address from the configuration or from a handshake.
    pub fn record(&self, broker: BrokerId, address: &str) {
        self.entries.write().discovered.insert(broker, address.to_owned());
    }

    /// Records the addresses that the brokers at the seeds advertise. While the cluster `has_quorum`, any other
    /// broker can register a new address, so its last advertised one is dropped.
    pub fn confirm(&self, advertised: &[(BrokerId, String)], has_quorum: bool) {
        let entries = &mut *self.entries.write();
        if has_quorum {
            entries.advertised.clear();
        }
        // Of two processes with one id, the registered one is inserted last.
        let registered =
            advertised.iter().filter(|(id, address)| entries.registered.get(id) == Some(address));
        entries.advertised.extend(advertised.iter().chain(registered).cloned());
    }

    /// True if a broker advertises another address than it has registered.
    pub fn has_unregistered_moves(&self) -> bool {
        let entries = self.entries.read();
        entries.registered.iter().any(|(id, address)| entries.of_registered(*id) != Some(address))
    }

    /// Keeps a copy of a cluster from contacting the original, which may still run at the stored addresses.
    pub fn ignore_registrations_up_to(&self, epoch: BrokerEpoch) {
        self.entries.write().outdated_up_to = Some(epoch);
    }

    /// The current addresses of the registered brokers.
    pub fn of_registered(&self) -> BTreeMap<BrokerId, String> {
        let entries = self.entries.read();
        entries.registered.keys().filter_map(|id| Some((*id, entries.of_registered(*id)?.clone()))).collect()
    }

    /// Replaces the registered addresses with the endpoints of `listener` in `image`.
    pub fn update(&self, image: &Image, listener: &str) {
        let entries = &mut *self.entries.write();
        let current = image.brokers().values().filter(|broker| Some(broker.epoch) > entries.outdated_up_to);
        let registered = current.filter_map(|broker| {
            let endpoint = broker.endpoint(listener)?;
            Some((broker.id, format!("{}:{}", endpoint.host, endpoint.port)))
        });
        for (id, address) in std::mem::replace(&mut entries.registered, registered.collect()) {
            if image.broker(id).is_none() {
                entries.discovered.insert(id, address);
                entries.departing.insert(id);
            }
        }
        entries.departing.retain(|id| image.broker(*id).is_none());
        let has_left = |id: &BrokerId| !image.membership().voters.iter().any(|voter| voter.broker() == *id);
        for id in entries.departing.extract_if(.., has_left) {
            entries.discovered.remove(&id);
        }
    }

    pub fn all(&self) -> BTreeMap<BrokerId, String> {
        let mut all = self.entries.read().discovered.clone();
        all.extend(self.of_registered());
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::record::{Endpoint, RegisterBroker, UnregisterBroker, uuid_bytes};
    use ottla_metadata::{Membership, NodeId};
    use ottla_types::{DirectoryId, Uuid};

    #[test]
    fn an_unregistered_broker_keeps_its_address_while_it_votes() {
        let (book, mut image) = (AddressBook::default(), Image::default());
        let endpoint = Endpoint { listener: "L".into(), host: "b1".into(), port: 9092, security_protocol: 0 };
        let registration = RegisterBroker {
            broker_id: 1,
            broker_epoch: 1,
            incarnation_id: uuid_bytes(Uuid::nil()),
            metadata_directory: uuid_bytes(Uuid::nil()),
            endpoints: vec![endpoint],
            ..RegisterBroker::default()
        };
        image.replay(&registration.into()).unwrap();
        let voters = [NodeId::new(BrokerId(1), DirectoryId::ZERO)].into();
        image.set_membership(Membership { voters, ..Membership::default() });
        book.update(&image, "L");

        image.replay(&UnregisterBroker { broker_id: 1, broker_epoch: 1 }.into()).unwrap();
        book.update(&image, "L");
        assert_eq!(book.address(BrokerId(1)).as_deref(), Some("b1:9092"));

        image.set_membership(Membership::default());
        book.update(&image, "L");
        assert_eq!(book.all(), BTreeMap::new());
    }
}
