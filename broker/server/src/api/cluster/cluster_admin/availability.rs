//! Finds the partitions that this broker leads according to the metadata, but does not serve.

use crate::api::services::Services;
use ottla_metadata::diagnostics::Examples;
use ottla_node::process::blocking;
use ottla_protocol::cluster_admin::BrokerReport;
use ottla_replication::replicas::Partition;
use ottla_types::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, TopicIdPartition};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const MAX_UNSTABLE_PARTITIONS: usize = 100;
/// A transaction that has been idle for less is most likely just running.
const SUSPICIOUS_IDLE_MS: i64 = 10_000;
const MAX_OFFLINE_LOGS: usize = 5;

/// Completes `report`. Every cause is reported, but examples are taken only from visible topics.
pub fn add(report: &mut BrokerReport, broker: &Services, is_visible: impl Fn(&str) -> bool) {
    let (image, me) = (broker.metadata.image(), broker.id());
    let has_lease = broker.registration.lease.check(&image).is_ok();
    let led = image.partitions_of(me).filter(|id| image.partition(*id).is_some_and(|it| it.leader == me));
    let mut causes = BTreeMap::<_, Examples>::new();
    // The lock of a replica may be held during a write.
    blocking::run_if(true, || {
        for (id, topic) in led.filter_map(|id| Some((id, image.topic(id.topic_id)?))) {
            if let Err(cause) = check(broker, id, has_lease) {
                let examples = causes.entry(cause).or_default();
                if is_visible(&topic.name) {
                    examples.add(|| format!("{}-{}", topic.name, id.partition));
                }
            }
        }
    });
    report.offline_logs = blocking::run_if(true, || offline_logs(broker, &is_visible));
    report.metadata_offset = Some(image.offset());
    report.unreachable_brokers =
        broker.quorum_monitor.peers.data.unreachable().iter().map(|id| id.0).collect();
    ottla_types::fail_point!("hide-unreachable-brokers", report.unreachable_brokers.clear());
    report.unserved_partitions =
        causes.into_iter().map(|(cause, names)| (cause.to_owned(), names.to_string())).collect();
}

/// A log that is offline while another replica leads is copied again, and needs no administrator.
fn offline_logs(broker: &Services, is_visible: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    let image = broker.metadata.image();
    let has_no_leader = |id: &TopicIdPartition| image.partition(*id).is_some_and(|it| it.leader.is_none());
    let offline = image.partitions_of(broker.id()).filter(has_no_leader).filter_map(|id| {
        let replica = broker.replicas.get(id).filter(|replica| is_visible(&replica.topic))?;
        let cause = replica.lock_unless_hung()?.log.as_ref().err()?.clone();
        Some((replica.to_string(), cause))
    });
    offline.take(MAX_OFFLINE_LOGS).collect()
}

/// Adds the led partitions with an open transaction, the longest idle first. A hanging one stays idle.
pub fn add_unstable_partitions(
    report: &mut BrokerReport,
    broker: &Services,
    is_checkable: impl Fn(&str) -> bool,
) {
    let (image, now) = (broker.metadata.image(), broker.clock.wall_ms());
    let led = image.partitions_of(broker.id()).filter_map(|id| {
        let replica = broker.replicas.get(id)?;
        let state = replica.lock_unless_hung()?;
        state.leader().ok()?;
        let idle_ms = state.log().ok()?.oldest_transaction(now)?.idle_ms;
        Some((Reverse(idle_ms), replica.topic.to_string(), id.partition))
    });
    let mut unstable: Vec<_> = blocking::run_if(true, || led.collect());
    unstable.sort_unstable();
    for (Reverse(idle_ms), topic, partition) in unstable {
        if !is_checkable(&topic) {
            report.hidden.idle_transactions += usize::from(idle_ms >= SUSPICIOUS_IDLE_MS);
        } else if report.unstable_partitions.len() < MAX_UNSTABLE_PARTITIONS {
            report.unstable_partitions.push((topic, partition));
        }
    }
}

fn check(broker: &Services, id: TopicIdPartition, has_lease: bool) -> Result<(), &'static str> {
    let replica = broker.replicas.get(id).ok_or("the log is not open")?;
    check_replica(&replica)?;
    if !has_lease || broker.registration.isolation.check_append(&replica).is_err() {
        return Err("its controller session has expired");
    }
    match &*replica.topic {
        OFFSETS_TOPIC if !broker.groups.is_loaded(id.partition) => Err("the groups are not loaded"),
        SHARE_STATE_TOPIC if !broker.queues.is_loaded(id.partition) => Err("the share state is not loaded"),
        TRANSACTIONS_TOPIC if !broker.transactions.is_loaded(id.partition) => {
            Err("the transactions are not loaded")
        }
        _ => Ok(()),
    }
}

fn check_replica(replica: &Partition) -> Result<(), &'static str> {
    let state = replica.lock_unless_hung().filter(|_| !replica.is_hung()).ok_or("the log directory hangs")?;
    let log = state.log().ok().filter(|log| log.offline_reason().is_none()).ok_or("the log is offline")?;
    let leader = state.leader().map_err(|_| "the replica has not become the leader")?;
    if log.epochs().last().is_some_and(|(epoch, _)| *epoch > leader.leader_epoch()) {
        return Err("the log has a later leader epoch than the metadata");
    }
    // The status of the cluster and of the directories covers a small ISR and a full disk.
    if leader.latest_offset().is_err() && !leader.is_under_min_isr() {
        return Err("the high watermark has not caught up since the election");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::control::Marker;
    use ottla_replication::replicas::Role;
    use ottla_replication::replicas::test_leader::{TestLeader, marker};
    use ottla_storage::{AppendOrigin, Verification};
    use ottla_types::{BrokerId, LeaderEpoch};

    #[test]
    fn each_state_in_which_a_leader_refuses_records_has_a_cause() {
        let leader = TestLeader::new(&[1]);
        let (replica, later) = (&leader.replica, LeaderEpoch(1_000));
        assert_eq!(check_replica(replica), Ok(()));
        let batch = [marker(0, Marker::Abort).to_batch(0).unwrap()];
        replica
            .lock()
            .log()
            .unwrap()
            .append(&batch, AppendOrigin::Coordinator, Verification::Skipped, later, 0)
            .unwrap();
        assert_eq!(check_replica(replica), Err("the log has a later leader epoch than the metadata"));
        replica.lock().role =
            Role::Follower { leader: BrokerId::NONE, leader_epoch: later, high_watermark: 0 };
        assert_eq!(check_replica(replica), Err("the replica has not become the leader"));
        replica.lock().log = Err("damaged".to_owned());
        assert_eq!(check_replica(replica), Err("the log is offline"));
    }
}
