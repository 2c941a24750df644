//! The metadata is the same on all brokers, and every change to a partition is a valid one.

use crate::history::History;
use crate::system::now_ms;
use ottla_controller::ControllerConfig;
use ottla_metadata::quorum::Leadership;
use ottla_metadata::{Image, NodeId, PartitionImage};

pub fn one_controller_per_term(history: &mut History, leadership: &Leadership) {
    let (Some(controller), term) = (leadership.leader.map(NodeId::broker), leadership.term) else { return };
    let first = *history.controllers.entry(term).or_insert(controller);
    assert_eq!(first, controller, "two controllers were elected in term {term}");
}

/// A broker that missed the deletion would take the old topic's logs for those of the new one.
pub fn topic_ids_are_new(history: &History, after: &Image) {
    for topic in after.topics().values().filter(|topic| history.image.topic(topic.id).is_none()) {
        let is_reused = history.images.range(..after.offset()).any(|(_, old)| old.topic(topic.id).is_some());
        assert!(!is_reused, "{} has the id of a deleted topic", topic.name);
    }
}

/// When the last node is unfenced and three or more may vote, the quorum survives the loss of any of them.
/// The controller gives up on that only after its promotion timeout.
pub fn ready_brokers_have_a_full_quorum(history: &mut History, image: &Image) {
    let (brokers, voters) = (image.brokers(), &image.membership().voters);
    let candidates = brokers.values().filter(|broker| !broker.is_broker_only()).count();
    let are_all_ready = candidates >= 3 && brokers.values().all(|broker| !broker.fenced && !broker.cordoned);
    // A leader that was unregistered by force keeps running and voting.
    let applies = are_all_ready && voters.iter().all(|voter| brokers.contains_key(&voter.broker()));
    for broker in brokers.values() {
        if broker.fenced {
            history.fenced_since_ms.entry(broker.epoch).or_insert_with(now_ms);
        } else if let Some(since_ms) = history.fenced_since_ms.remove(&broker.epoch) {
            // The controller's clock may run fast.
            let has_timed_out =
                now_ms() - since_ms >= ControllerConfig::new(0).promotion_timeout_ms * 99 / 100;
            let running = brokers.values().filter(|other| voters.contains(&other.node())).count();
            assert!(
                !applies || has_timed_out || 2 * running > voters.len() + 2,
                "broker {} is unfenced, but the quorum cannot lose a voter: {voters:?}",
                broker.id
            );
        }
    }
}

pub fn snapshot_reproduces(image: &Image) {
    let restored = Image::from_snapshot(image.to_snapshot());
    assert!(
        restored.as_ref() == Ok(image),
        "the snapshot at offset {} differs from its image",
        image.offset()
    );
}

pub fn isr_is_consistent(image: &Image) {
    for partition in image.topics().values().flat_map(|topic| &topic.partitions) {
        let PartitionImage { leader, isr, replicas, .. } = &**partition;
        assert!(
            isr.iter().all(|member| replicas.contains(member)),
            "an ISR member is no replica: {partition:?}"
        );
        assert!(leader.is_none() || isr.contains(leader), "the leader is not in the ISR: {partition:?}");
    }
}

/// A change of the leader or the ISR raises the partition epoch. A reassignment never leaves fewer replicas in
/// sync than before, unless all remaining replicas are in sync.
pub fn changes_are_valid(before: &Image, after: &Image) {
    for (old, new) in partition_pairs(before, after) {
        let is_same = (old.leader, old.leader_epoch, &old.isr) == (new.leader, new.leader_epoch, &new.isr);
        assert!(
            is_same || old.partition_epoch < new.partition_epoch,
            "the partition epoch is reused: {new:?}"
        );
        if old.replicas != new.replicas && before.brokers() == after.brokers() {
            let copies = old.isr.iter().filter(|member| !old.adding.contains(member)).count();
            assert!(
                new.isr.len() >= copies.min(new.replicas.len()),
                "a reassignment drops a copy: {old:?} becomes {new:?}"
            );
        }
    }
}

/// The old and the new state of each partition that both images have.
pub fn partition_pairs<'a>(
    before: &'a Image,
    after: &'a Image,
) -> impl Iterator<Item = (&'a PartitionImage, &'a PartitionImage)> {
    let topics = after.topics().values().filter_map(|topic| Some((before.topic(topic.id)?, topic)));
    topics
        .flat_map(|(old, new)| old.partitions.iter().zip(&new.partitions))
        .map(|(old, new)| (&**old, &**new))
}
