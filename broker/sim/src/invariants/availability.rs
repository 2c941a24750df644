//! Load and latency alone remove no broker from the cluster and no replica from an ISR, and delay no election.
//! Closed connections remove no broker either, also where a reconnect crosses a slow link.

use super::metadata::partition_pairs;
use crate::history::History;
use crate::scenario::Profile;
use crate::system::now_ms;
use ottla_metadata::Image;
use ottla_types::{BrokerId, LeaderEpoch};

/// Much shorter than the creation of a large topic's logs.
const MAX_TAKEOVER_MS: u64 = 2_000;

/// The leader of an existing partition begins its epoch without waiting for the creation of other replicas.
pub fn elections_take_effect(history: &mut History) {
    for (id, past) in &mut history.partitions {
        let Some(epoch) = history.image.partition(*id).map(|partition| partition.leader_epoch) else {
            continue;
        };
        let waited_ms = now_ms() - *past.elected_ms.entry(epoch).or_insert(now_ms());
        let has_begun = epoch == LeaderEpoch(0) || past.leaders.contains_key(&epoch);
        assert!(
            has_begun || waited_ms <= MAX_TAKEOVER_MS,
            "leader epoch {epoch} has not begun after {waited_ms} ms"
        );
    }
}

/// Only the broker that is `starved` of metadata may be fenced.
pub fn check(profile: Profile, starved: Option<BrokerId>, before: &Image, after: &Image) {
    if profile.keeps_brokers_healthy() {
        for &broker in before.brokers().keys().filter(|broker| Some(**broker) != starved) {
            assert!(
                !before.is_active(broker) || after.is_active(broker),
                "healthy broker {broker} was fenced"
            );
        }
    }
    if profile == Profile::Latency {
        for (old, new) in partition_pairs(before, after) {
            let dropped =
                old.isr.iter().find(|member| new.replicas.contains(member) && !new.isr.contains(member));
            assert!(dropped.is_none(), "a healthy follower left the ISR: {old:?} becomes {new:?}");
        }
    }
}
