//! Each leader epoch has one leader, and committed records never change and are in every later leader's log.

use crate::history::{History, PartitionHistory};
use ottla_replication_core::Leader;
use ottla_types::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};

/// Checks a leader after one of its events. Returns whether it has committed records.
pub fn observe(history: &mut History, broker: BrokerId, id: TopicIdPartition, leader: &Leader) -> bool {
    let (epoch, high_watermark) = (leader.leader_epoch(), leader.high_watermark());
    let state = history.brokers.entry(broker).or_default();
    let partition = history.partitions.entry(id).or_default();
    let previous = state.leaderships.insert(id, (epoch, high_watermark)).filter(|(last, _)| *last == epoch);
    if previous.is_none() {
        check_election(partition, broker, leader);
    }
    let checked = previous.map_or(0, |(_, checked)| checked);
    assert!(checked <= high_watermark, "the high watermark moved back from {checked} to {high_watermark}");
    if checked == high_watermark {
        return false;
    }
    let log = state.logs[&id].lock();
    // The epochs of a log say nothing about the offsets that retention or compaction has removed.
    let intact = log.local_start_offset().min(partition.committed_end()).max(partition.compaction.end_offset);
    (checked.max(intact)..high_watermark).for_each(|offset| commit(partition, offset, log.epochs(), epoch));
    partition.commit_partition_epoch = partition.commit_partition_epoch.max(Some(leader.partition_epoch()));
    true
}

fn check_election(partition: &mut PartitionHistory, broker: BrokerId, leader: &Leader) {
    let (epoch, end) = (leader.leader_epoch(), leader.log_end_offset());
    // A restarted broker may have lost records, so even the same broker must not resume an epoch.
    let first = partition.leaders.insert(epoch, broker);
    assert!(first.is_none(), "leader epoch {epoch} began twice, on {first:?} and on broker {broker}");
    if let Some(longest) = partition.must_survive.take() {
        assert!(
            end >= longest,
            "broker {broker} leads with {end} records after a blackout that left {longest}"
        );
        let uploaded = partition.tier.manifest.end_offset;
        assert!(end >= uploaded, "broker {broker} leads with {end} of {uploaded} uploaded records");
        partition.committed.truncate(end as usize);
        partition.acked.retain(|(offset, _)| *offset < end);
    }
    // A paused broker may learn of its election after later leaders have committed more.
    let committed = partition.committed.iter().take_while(|(_, committed_in)| *committed_in < epoch).count();
    assert!(
        end >= committed as Offset,
        "broker {broker} leads epoch {epoch} with {end} of {committed} committed records"
    );
}

/// Identifies the record by its epoch instead of reading it, so that a failing disk cannot disturb the check.
fn commit(
    partition: &mut PartitionHistory,
    offset: Offset,
    epochs: &[(LeaderEpoch, Offset)],
    current: LeaderEpoch,
) {
    let epoch =
        epochs.iter().rfind(|(_, start)| *start <= offset).map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch);
    let Some(&record) = partition.appended.get(&(epoch, offset)) else {
        panic!("offset {offset} is committed with epoch {epoch}, in which it was never appended");
    };
    match partition.committed.get(offset as usize) {
        Some((first, _)) => assert_eq!(*first, record, "a committed record has changed"),
        None => partition.committed.push((record, current)),
    }
}

/// A follower's position counts only in the leader epoch for which it was reported (KIP-320).
pub fn fetch_is_of_current_epoch(fetch_epoch: LeaderEpoch, leader: &Leader) {
    assert_eq!(fetch_epoch, leader.leader_epoch(), "a fetch of another leader epoch counts as progress");
}
