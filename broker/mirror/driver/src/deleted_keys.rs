//! Settles the doubts about the compacted partitions that this broker leads, one partition at a time.
//!
//! A copy that was behind for longer than `delete.retention.ms` continues. Once it has caught up, its keys are compared
//! with the source's, and it fails only if it has missed a tombstone or the end of a transaction.

use super::link::{Link, text};
use super::transitions::led_by;
use ottla_client::mirror::Source;
use ottla_client::{ClientError, Isolation};
use ottla_controller::{MirrorCommand, PartitionEvent};
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::mirror::LocalCopy;
use ottla_types::mirror::{Failure, FailureCause};
use ottla_types::{Offset, TopicPartition};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(1);
/// The time in which the copy must reach the source's present end.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const COMPARING: &str = "a comparison of its keys with the source's";

pub(super) async fn run(link: Arc<Link>) {
    let broker = &link.broker;
    loop {
        sleep(INTERVAL).await;
        let mut doubted = led_by(&broker.metadata.image(), &link.name, broker.config.node_id);
        doubted.retain(|copy| copy.partition.doubted_below > 0 && copy.state().is_copying());
        if doubted.is_empty() {
            link.observed.key_comparisons.lock().clear();
        }
        for copy in doubted {
            if let Some(replica) = broker.replicas.get(copy.partition.id())
                && let Err(error) = Box::pin(link.settle_doubt(&replica)).await
            {
                link.observed.key_comparisons.lock().insert(replica.id, format!("{COMPARING} ({error})"));
            }
        }
    }
}

impl Link {
    async fn settle_doubt(&self, replica: &Partition) -> Result<(), String> {
        let Some(before) = replica.local_copy() else { return Ok(()) };
        let doubted_below = before.mirrored.partition.doubted_below;
        let status = self.with_progress(&before, |progress| progress.status(before.high_watermark, 0));
        if status.source_end_offset.is_none_or(|end| before.high_watermark < end.min(doubted_below)) {
            return Ok(());
        }
        self.observed.key_comparisons.lock().entry(replica.id).or_insert_with(|| COMPARING.to_owned());
        // Unlike the mirror's other requests, a long comparison must outlast an election or a throttled fetch.
        let mut config = self.config.clone();
        config.client.retry_timeout = RETRY_TIMEOUT;
        let source = Source::connect(&config).await.map_err(|error| error.to_string())?;
        self.check_cluster(&source.metadata(Some(&[])).await.map_err(|error| error.to_string())?)
            .map_err(text)?;
        let event =
            self.compare_keys(&source, replica, doubted_below).await.map_err(|error| error.to_string())?;
        // Checkpoints change the partition's version meanwhile. Only a truncation voids the result.
        let is_same_log =
            |after: &LocalCopy| after.mirrored.partition.alignments == before.mirrored.partition.alignments;
        if let Some((event, after)) = event.zip(replica.local_copy().filter(is_same_log)) {
            self.submit(MirrorCommand::Report(vec![after.report(event)])).await.map_err(text)?;
            self.observed.key_comparisons.lock().remove(&replica.id);
        }
        Ok(())
    }

    /// Returns `None` while the copy is behind, or the source has an open transaction among the doubted offsets.
    async fn compare_keys(
        &self,
        source: &Source,
        replica: &Partition,
        doubted_below: Offset,
    ) -> Result<Option<PartitionEvent>, ClientError> {
        let at = TopicPartition::new(&*replica.topic, replica.id.partition);
        // Every transaction that begins below `stable` has ended below `end`.
        let stable = source.admin().log_range(&at, Isolation::ReadCommitted).await?.end;
        let end = source.admin().log_range(&at, Isolation::ReadUncommitted).await?.end;
        if stable < doubted_below.min(end) || !reaches(replica, end).await {
            return Ok(None);
        }
        let here = self.broker.own_cluster().await?;
        let stable_here = here.log_range(&at, Isolation::ReadCommitted).await?.end;
        let missed = if stable_here < stable {
            Some(format!("the marker of the transaction at offset {stable_here}"))
        } else {
            let found = source.find_deleted_key(&here, &at, stable, &|bytes| self.throttle(bytes)).await?;
            found.map(|offset| format!("the tombstone for the record at offset {offset}"))
        };
        Ok(Some(missed.map_or(PartitionEvent::KeysCompared(doubted_below.max(stable)), |what| {
            let message =
                format!("the copy was behind for longer than delete.retention.ms, and has missed {what}");
            PartitionEvent::Failed(Failure::new(FailureCause::MissedTombstone, message).truncating_to(0))
        })))
    }

    fn throttle(&self, bytes: u64) -> Option<Duration> {
        let quota = &self.broker.replicas.quotas.mirrors;
        let now_ms = self.broker.clock.now_ms();
        quota.record(now_ms, bytes);
        quota.wait(now_ms)
    }
}

async fn reaches(replica: &Partition, end: Offset) -> bool {
    let deadline = Instant::now() + CATCH_UP_TIME;
    while replica.local_copy().is_none_or(|copy| copy.high_watermark < end) {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}
