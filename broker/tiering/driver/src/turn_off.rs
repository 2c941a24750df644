//! Keeps the end of a topic's tiering from deleting records that its disks are meant to hold.
//!
//! Without the bucket, each replica starts at its own first segment, and the partition starts where its leader does.
//! A replica that has left out uploaded records would thus make the others delete those records once it leads.

use super::{Tier, blocking};
use futures::future;
use ottla_bucket::TierError;
use ottla_client::ClientError;
use ottla_metadata::{PartitionImage, TopicImage};
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::comparison_hold::PROMISE_MS;
use ottla_storage::{LocalRetention, cache_only};
use ottla_types::tier::TieredReplica;
use ottla_types::{BrokerId, Timestamps};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The rest of the replicas' promise is left for the controller.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(PROMISE_MS / 4);

/// The replicas of each partition.
type Reports = BTreeMap<i32, Vec<(BrokerId, TieredReplica)>>;

impl Tier {
    /// Fails unless every replica has on its disk what the local retention keeps at any other replica.
    pub async fn check_turn_off(&self, topic: &TopicImage) -> Result<(), String> {
        let name: &str = &topic.name;
        let replicated: Vec<(i32, &Arc<PartitionImage>)> =
            (0..).zip(&topic.partitions).filter(|(_, partition)| partition.replicas.len() > 1).collect();
        // A replica that is not in sync may still restart its log at the end of the bucket.
        if let Some((index, _)) =
            replicated.iter().find(|(_, partition)| partition.isr.len() < partition.replicas.len())
        {
            return Err(format!("not all replicas of {name}-{index} are in sync. Try again when they are"));
        }
        let brokers: BTreeSet<BrokerId> =
            replicated.iter().flat_map(|(_, partition)| partition.replicas.iter().copied()).collect();
        if brokers.is_empty() {
            return Ok(());
        }
        let Ok(asked) = tokio::time::timeout(ANSWER_TIMEOUT, self.ask_for_replicas(name, brokers)).await
        else {
            return Err(format!("a replica has not answered within {ANSWER_TIMEOUT:?}. Try again"));
        };
        let reports = asked.map_err(|error| format!("the replicas cannot be compared: {error}"))?;
        for (index, partition) in replicated {
            let mut replicas = reports.get(&index).cloned().unwrap_or_default();
            replicas.retain(|(broker, _)| partition.replicas.contains(broker));
            if replicas.len() < partition.replicas.len() {
                return Err(format!("a replica of {name}-{index} is offline. Try again when it is in sync"));
            }
            compare(&format!("{name}-{index}"), &replicas)?;
        }
        Ok(())
    }

    async fn ask_for_replicas(
        &self,
        topic: &str,
        brokers: BTreeSet<BrokerId>,
    ) -> Result<Reports, ClientError> {
        let admin = self.own_cluster().await?;
        let asked: Vec<_> = brokers.iter().map(|broker| admin.tiered_replicas(broker.0, topic)).collect();
        let answers = future::try_join_all(asked).await?;
        let mut reports = Reports::new();
        for (broker, replicas) in brokers.into_iter().zip(answers) {
            for replica in replicas {
                reports.entry(replica.partition).or_default().push((broker, replica));
            }
        }
        Ok(reports)
    }

    pub async fn describe_replicas(&self, topic: &str) -> Result<Vec<TieredReplica>, TierError> {
        let Some(topic) = self.broker.replicas.topic(topic) else { return Ok(Vec::new()) };
        let retention = topic.settings.load().local_retention;
        let now = self.broker.clock.now();
        blocking(move || {
            let replicas = topic.partitions();
            replicas.iter().map(|replica| cache_only::retry(|| describe(replica, retention, now))).collect()
        })
        .await
    }
}

fn describe(
    replica: &Partition,
    retention: LocalRetention,
    now: Timestamps,
) -> Result<TieredReplica, TierError> {
    let failed = |cause: &dyn std::fmt::Display| TierError::Unavailable(format!("{replica}: {cause}"));
    let mut state = replica.lock_unless_hung().ok_or_else(|| failed(&"the log directory hangs"))?;
    if !state.tier.hold.promise(now.now_ms) {
        return Err(failed(&"it must first make room on its volume. Try again in a minute"));
    }
    let mut log = state.log().map_err(|error| failed(&error))?;
    Ok(TieredReplica {
        partition: replica.id.partition,
        log_start_offset: log.log_start_offset(),
        local_start_offset: log.local_start_offset(),
        retained_offset: log.first_retained_offset(retention, now.wall_ms).map_err(|error| failed(&error))?,
    })
}

fn compare(partition: &str, replicas: &[(BrokerId, TieredReplica)]) -> Result<(), String> {
    let shortest = replicas.iter().max_by_key(|(_, replica)| replica.local_start_offset);
    let longest = replicas.iter().min_by_key(|(_, replica)| replica.retained_offset);
    let Some(((lacking_broker, shortest), (holding_broker, longest))) = shortest.zip(longest) else {
        return Ok(());
    };
    // Retention and DeleteRecords reach the replicas at different times.
    let deleted_end = replicas.iter().map(|(_, replica)| replica.log_start_offset).max().unwrap_or(0);
    let lost = longest.retained_offset.max(deleted_end)..shortest.local_start_offset;
    if lost.is_empty() {
        return Ok(());
    }
    Err(format!(
        "that would also delete the offsets {} to {} of {partition}, which broker {holding_broker} has on its \
         disk and broker {lacking_broker} has only in the bucket. Set remote.log.copy.disable=true instead, or \
         see docs/operate/tiered-storage.md#turn-it-off",
        lost.start,
        lost.end - 1
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each replica is given by its log start, its local start and its first offset within the local retention.
    fn compared(offsets: &[[i64; 3]]) -> Result<(), String> {
        let replicas = offsets.iter().map(|&[log_start_offset, local_start_offset, retained_offset]| {
            TieredReplica { partition: 0, log_start_offset, local_start_offset, retained_offset }
        });
        compare("t-0", &Vec::from_iter((1..).map(BrokerId).zip(replicas)))
    }

    #[test]
    fn records_that_one_replica_has_left_out_are_named() {
        let refusal = compared(&[[0, 10, 20], [0, 30, 30], [0, 0, 25]]).unwrap_err();
        assert!(
            refusal.contains("20 to 29 of t-0, which broker 1 has on its disk and broker 2"),
            "{refusal}"
        );
    }

    #[test]
    fn replicas_may_differ_beyond_the_local_retention() {
        assert_eq!(compared(&[[0, 10, 30], [0, 30, 30]]), Ok(()));
    }

    #[test]
    fn replicas_may_differ_in_deleted_records() {
        assert_eq!(compared(&[[0, 0, 0], [30, 30, 30]]), Ok(()));
    }
}
