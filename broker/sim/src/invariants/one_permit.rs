//! Two brokers never hold a restart permit at once, and no partition that could keep `min.insync.replicas` in-sync
//! replicas loses them with a permit that was not forced. Neither does the metadata quorum lose its majority.

use crate::node::TopicSettings;
use crate::observation::Observation;
use ottla_core::metadata::{Image, Permit, TopicImage};
use ottla_types::BrokerId;

/// Looks at one event.
pub fn check(observation: &Observation, broken: &mut Vec<String>) {
    let Observation::Permits { image, .. } = observation else { return };
    let permits = image.permits();
    let offset = image.offset();
    if permits.len() > 1 {
        let holders: Vec<BrokerId> = permits.keys().copied().collect();
        broken.push(format!("brokers {holders:?} hold restart permits at metadata offset {offset}"));
    }
    let Some(newest) = permits.values().max_by_key(|permit| permit.epoch).filter(|permit| !permit.forced)
    else {
        return;
    };
    let voters: Vec<BrokerId> = image.membership().voters.iter().map(|voter| voter.broker()).collect();
    let left = voters.iter().filter(|voter| **voter != newest.broker_id && image.is_active(**voter)).count();
    if voters.len() > 2 && voters.contains(&newest.broker_id) && 2 * left <= voters.len() {
        broken.push(format!("permit {} leaves {left} of {} voters", newest.epoch, voters.len()));
    }
    for topic in image.topics().values() {
        check_topic(image, newest, topic, broken);
    }
}

fn check_topic(image: &Image, permit: &Permit, topic: &TopicImage, broken: &mut Vec<String>) {
    let min = TopicSettings::of(image, &topic.name).min_insync_replicas;
    for (index, partition) in topic.partitions.iter().enumerate() {
        let left = partition.isr.iter().filter(|member| **member != permit.broker_id).count();
        let counts = partition.isr.contains(&permit.broker_id) && partition.replicas.len() > min;
        if counts && left < min {
            broken.push(format!(
                "permit {} for broker {} leaves {}-{index} with {left} in-sync replicas",
                permit.epoch, permit.broker_id, topic.name
            ));
        }
    }
}
