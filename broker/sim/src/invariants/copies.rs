//! Committed records have as many copies as the metadata promises. The copies are counted in the replicas'
//! logs, independently of the leader's bookkeeping.

use crate::history::{History, topic_setting};
use ottla_metadata::MIN_INSYNC_REPLICAS;
use ottla_replication_core::Leader;
use ottla_types::{BrokerId, Offset, TopicIdPartition};

/// When `acks=all` succeeds, the whole ISR and at least `min.insync.replicas` replicas have the records. With
/// `flush.messages=1` they have them on disk.
pub fn enough_at_ack(history: &History, id: TopicIdPartition, leader: &Leader, end: Offset) {
    let image = &history.image;
    let (Some(topic), Some(partition)) = (image.topic(id.topic_id), image.partition(id)) else { return };
    if partition.partition_epoch != leader.partition_epoch() {
        return;
    }
    // A retry may be acknowledged for records that were committed before the setting, and so the epoch, changed.
    let last = history.partitions[&id].committed.get(end as usize - 1);
    let is_flushed = history.is_flushed(&topic.name)
        && last.is_none_or(|(_, committed_in)| *committed_in == leader.leader_epoch());
    // A broker that has died since its last fetch cannot be examined.
    let has_copy = |broker: &&BrokerId| {
        let log = history.log(**broker, id).map(|log| log.lock());
        log.is_none_or(|log| end <= if is_flushed { log.flushed_offset() } else { log.log_end_offset() })
    };
    let mut copies = partition.isr.iter().filter(has_copy).count();
    // As in Kafka, a response that is sent after the ISR has shrunk also counts a follower that is rejoining.
    if copies == partition.isr.len() {
        copies += leader.maximal_isr().skip(leader.isr().len()).filter(|joining| has_copy(&joining)).count();
    }
    let required = topic_setting(image, &topic.name, MIN_INSYNC_REPLICAS)
        .clamp(partition.isr.len(), partition.replicas.len());
    assert!(
        copies >= required,
        "{} is acknowledged up to {end} with {copies} of {required} copies",
        history.name(id)
    );
}

/// Every running member of the ISR or the ELR has all records that any leader has committed. A volume that was
/// reverted in place cannot be recognized, and may be in the ELR if it is marked for a comparison of logs.
pub fn electable_replicas_are_complete(history: &History, id: TopicIdPartition) {
    let (Some(partition), Some(past)) = (history.image.partition(id), history.partitions.get(&id)) else {
        return;
    };
    if Some(partition.partition_epoch) < past.commit_partition_epoch || past.must_survive.is_some() {
        return;
    }
    let compared = history.reverted.filter(|broker| partition.last_known_elr.contains(broker));
    for &member in partition.isr.iter().chain(partition.elr.iter().filter(|it| Some(**it) != compared)) {
        let Some(log) = history.log(member, id) else { continue };
        let (end, committed) = (log.lock().log_end_offset(), past.committed_end());
        assert!(
            end >= committed,
            "broker {member} may lead {} with {end} of {committed} committed records",
            history.name(id)
        );
    }
}
