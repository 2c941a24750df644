//! The administrator's requests to individual brokers: DeleteRecords and AlterReplicaLogDirs.

use super::session::{Session, Target};
use crate::coverage::Path;
use crate::history::History;
use crate::invariants::retention::deletion_is_replicated;
use crate::network::address;
use crate::scenario::LOG_DIRS;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DeleteRecordsRequest, TopicName};
use ottla_client::Connection;
use ottla_metadata::PartitionImage;
use ottla_storage::LogHandle;
use ottla_types::{BrokerId, ErrorCode, Offset, TopicIdPartition};
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{random_bool, random_range, rng};
use std::sync::Arc;

type Logs = Vec<(BrokerId, LogHandle)>;

/// Deletes some committed records of the trimmed topic, or asks for more than is committed.
pub async fn delete_records(mut session: Session) -> Option<()> {
    let history = session.history.clone();
    let targets = Target::all(&history.lock().image);
    let target = targets.into_iter().filter(Target::is_trimmed).choose(&mut rng())?;
    let (leader, _) = session.leader(&target).await?;
    let (offset, (before, mut in_sync)) = {
        let mut history = history.lock();
        let partition = history.partition(target.id);
        let (start, end) = (partition.log_start_offset, partition.committed_end());
        let offset = if random_bool(0.3) { end + 1 } else { random_range(start + 1..=end.max(start + 1)) };
        partition.requested_starts.insert(offset);
        (offset, in_sync_logs(&history, target.id)?)
    };
    let error = request_deletion(&leader, &target, offset).await?;
    let mut history = history.lock();
    let (after, still_in_sync) = in_sync_logs(&history, target.id)?;
    if error == ErrorCode::OffsetOutOfRange {
        history.coverage.count(Path::DeletionRefused);
    } else if error.is_none() && before == after && address(after.leader.0).to_string() == leader.address() {
        // The handle of a log that was moved or reopened since shows an earlier state.
        in_sync.retain(|(_, log)| still_in_sync.iter().any(|(_, current)| Arc::ptr_eq(log, current)));
        deletion_is_replicated(&in_sync, offset);
        history.coverage.count(Path::DeletionAcknowledged);
    }
    Some(())
}

pub async fn request_deletion(leader: &Connection, target: &Target, offset: Offset) -> Option<ErrorCode> {
    let partition =
        DeleteRecordsPartition::default().with_partition_index(target.id.partition).with_offset(offset);
    let topic =
        DeleteRecordsTopic::default().with_name(target.topic.clone()).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(900);
    Some(ErrorCode::from_code(leader.send(request).await.ok()?.topics[0].partitions[0].error_code))
}

/// The state of the partition, and the logs of its running ISR members if its leader has begun the epoch.
fn in_sync_logs(history: &History, id: TopicIdPartition) -> Option<(Arc<PartitionImage>, Logs)> {
    let partition = history.image.partition(id)?;
    let has_begun = history.partitions.get(&id)?.leaders.contains_key(&partition.leader_epoch);
    let logs = partition.isr.iter().filter_map(|broker| Some((*broker, history.log(*broker, id)?.clone())));
    Some((partition.clone(), logs.filter(|_| has_begun).collect()))
}

/// Sends some of the broker's replicas to one of its `log_dirs`. That may redirect or cancel an earlier move.
pub async fn move_replicas(mut session: Session, broker: BrokerId, log_dirs: usize) -> Option<()> {
    let image = session.history.lock().image.clone();
    let topics = image.partitions_of(broker).filter(|_| random_bool(0.3)).filter_map(|id| {
        let name = TopicName(image.topic(id.topic_id)?.name.to_string().into());
        Some(AlterReplicaLogDirTopic::default().with_name(name).with_partitions(vec![id.partition]))
    });
    let path = *LOG_DIRS[..log_dirs].choose(&mut rng())?;
    let dir = AlterReplicaLogDir::default().with_path(path.into()).with_topics(topics.collect());
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    session.broker(broker.0).await?.send(request).await.ok().map(drop)
}
