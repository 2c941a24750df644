//! The inter-broker addresses of the other brokers.
//!
//! The sources are, in rising precedence: the configuration, handshake responses, and the registrations in
//! the metadata. A broker's address is dropped when it is unregistered.

use ottla_core::metadata::Image;
use ottla_types::BrokerId;
use parking_lot::RwLock;
use std::collections::BTreeMap;

/// Maps broker ids to `host:port`.
#[derive(Debug, Default)]
pub struct AddressBook {
    entries: RwLock<Entries>,
}

#[derive(Debug, Default)]
struct Entries {
    discovered: BTreeMap<BrokerId, String>,
    registered: BTreeMap<BrokerId, String>,
}

impl AddressBook {
    pub fn address(&self, broker: BrokerId) -> Option<String> {
        let entries = self.entries.read();
        entries.registered.get(&broker).or_else(|| entries.discovered.get(&broker)).cloned()
    }

    /// Records an address from the configuration or from a handshake.
    pub fn record(&self, broker: BrokerId, address: &str) {
        self.entries.write().discovered.insert(broker, address.to_owned());
    }

    /// Replaces the registered addresses with the endpoints of `listener` in `image`.
    pub fn update(&self, image: &Image, listener: &str) {
        let registered = image.brokers().values().filter_map(|broker| {
            let endpoint = broker.endpoint(listener)?;
            Some((broker.id, format!("{}:{}", endpoint.host, endpoint.port)))
        });
        let registered: BTreeMap<_, _> = registered.collect();
        let mut entries = self.entries.write();
        let before = std::mem::replace(&mut entries.registered, registered);
        for unregistered in before.keys().filter(|id| !image.brokers().contains_key(id)) {
            entries.discovered.remove(unregistered);
        }
    }

    pub fn all(&self) -> BTreeMap<BrokerId, String> {
        let entries = self.entries.read();
        let mut all = entries.discovered.clone();
        all.extend(entries.registered.iter().map(|(id, address)| (*id, address.clone())));
        all
    }
}
