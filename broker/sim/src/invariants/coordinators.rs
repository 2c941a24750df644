//! A broker stops answering for a coordinator or a share-partition within one session timeout of its replacement.

use crate::scenario::SESSION_TIMEOUT_MS;
use crate::system::now_ms;
use crate::workload::{MAIN_TOPIC, TRIMMED_TOPIC};
use ottla_metadata::Image;
use ottla_types::{BrokerId, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal_topic};
use std::collections::BTreeMap;

/// The session timeout, and the time that the controller may need to publish the replacement.
const LEASE_MS: u64 = SESSION_TIMEOUT_MS + 500;
/// A replaced controller extends leases until it notices its own replacement, which a short pause can delay.
const STEP_DOWN_MS: u64 = 6_000;

/// A partition of an internal topic or of the queue, on one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Coordinator {
    pub broker: BrokerId,
    pub topic: &'static str,
    pub partition: i32,
}

#[derive(Debug, Default)]
pub struct Replacements {
    /// The former leaders, each with the time at which its replacement was committed.
    replaced_ms: BTreeMap<Coordinator, u64>,
    /// The number of controllers so far, and the time of the latest one's first commit.
    controllers: (usize, u64),
}

impl Replacements {
    pub fn observe(&mut self, before: &Image, after: &Image, controllers: usize) {
        if controllers > self.controllers.0 {
            self.controllers = (controllers, now_ms());
        }
        let leased = |image| {
            coordinators(image).chain(leaders(image, MAIN_TOPIC)).chain(leaders(image, TRIMMED_TOPIC))
        };
        self.replaced_ms.extend(leased(before).map(|former| (former, now_ms())));
        leased(after).for_each(|current| _ = self.replaced_ms.remove(&current));
    }

    /// The former coordinators on `broker` that must refuse a request which is sent now.
    pub fn expired_on(&self, broker: BrokerId) -> Vec<Coordinator> {
        let former = self.replaced_ms.keys().copied().filter(|former| is_internal_topic(former.topic));
        former.filter(|former| former.broker == broker && self.has_expired(*former, now_ms())).collect()
    }

    /// Checks that `coordinator` was allowed to serve a request that was sent at `sent_ms`.
    pub fn check_served(&self, coordinator: Coordinator, api: &str, sent_ms: u64) {
        assert!(
            !self.has_expired(coordinator, sent_ms),
            "{coordinator:?} has served {api} {} ms after its replacement",
            sent_ms - self.replaced_ms[&coordinator]
        );
    }

    fn has_expired(&self, coordinator: Coordinator, at_ms: u64) -> bool {
        let renewable_until_ms = |replaced_ms: &u64| (*replaced_ms).max(self.controllers.1 + STEP_DOWN_MS);
        self.replaced_ms
            .get(&coordinator)
            .is_some_and(|replaced_ms| at_ms > renewable_until_ms(replaced_ms) + LEASE_MS)
    }
}

pub fn coordinators(image: &Image) -> impl Iterator<Item = Coordinator> {
    [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].into_iter().flat_map(|topic| leaders(image, topic))
}

fn leaders(image: &Image, topic: &'static str) -> impl Iterator<Item = Coordinator> {
    let partitions = image.topic_by_name(topic).into_iter().flat_map(|topic| &topic.partitions);
    let led = (0..).zip(partitions).filter(|(_, state)| !state.leader.is_none());
    led.map(move |(partition, state)| Coordinator { broker: state.leader, topic, partition })
}
