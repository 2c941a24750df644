//! Load and latency alone remove no broker from the cluster and no replica from an ISR.

use super::metadata::partition_pairs;
use crate::scenario::Profile;
use ottla_core::metadata::Image;

pub fn check(profile: Profile, before: &Image, after: &Image) {
    if matches!(profile, Profile::LargeTopics | Profile::Latency) {
        for &broker in before.brokers().keys() {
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
