//! Describes both tiers of the partitions that this broker leads.

use super::remote_log::Status;
use super::{Tier, blocking};
use ottla_bucket::TierError;
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::partition::ReplicaState;
use ottla_storage::Log;
use ottla_types::tier::TieredPartition;
use std::sync::Arc;

impl Tier {
    /// The descriptions from the supervisor's latest visits. This locks no replica.
    pub(super) fn led_partitions(&self) -> Vec<TieredPartition> {
        // The name of a deleted topic may be in use again before the next visit.
        let image = self.broker.metadata.image();
        let logs = self.all_logs().into_iter().filter(|log| image.topic(log.replica.id.topic_id).is_some());
        logs.filter_map(|log| log.status.lock().led.clone()).collect()
    }

    /// The partitions that the broker leads at this moment, of one topic or of all.
    pub async fn describe_partitions(
        self: &Arc<Self>,
        topic: Option<String>,
    ) -> Result<Vec<TieredPartition>, TierError> {
        let tier = self.clone();
        blocking(move || {
            let is_wanted = |name: &str| topic.as_deref().is_none_or(|wanted| wanted == name);
            for replica in tier.tiered_replicas().iter().filter(|replica| is_wanted(&replica.topic)) {
                tier.renew_description(replica);
            }
            let mut led = tier.led_partitions();
            led.retain(|partition| is_wanted(&partition.topic));
            Ok(led)
        })
        .await
    }

    /// A replica on a disk that hangs keeps its last description.
    fn renew_description(&self, replica: &Arc<Partition>) {
        let Some(state) = replica.lock_unless_hung() else { return };
        let Ok(local) = state.log() else { return };
        let Some(log) = self.current_log(replica, &state, &local) else { return };
        let remote_bytes = log.view().map(|view| view.data_bytes());
        let mut status = log.status.lock();
        status.led = self.describe_led(replica, &state, &local, &mut status, remote_bytes);
    }

    /// Also notes in `status` how far the uploads are behind. Returns `None` unless the replica leads.
    pub(super) fn describe_led(
        &self,
        replica: &Partition,
        state: &ReplicaState,
        local: &Log,
        status: &mut Status,
        remote_bytes: Option<u64>,
    ) -> Option<TieredPartition> {
        let leader = state.leader().ok()?;
        let high_watermark = state.high_watermark();
        let tiered_end = local.tiered_end_offset();
        // A new leader's high watermark may be below records that were committed long ago.
        if leader.latest_offset().is_ok() && self.has_current_metadata() {
            status.backlog.observe(self.broker.clock.wall_ms(), high_watermark, tiered_end);
        }
        let is_short = leader.isr().len() < leader.replicas().len();
        let is_stalled = leader.is_under_min_isr();
        let earlier_shrink = status.shrank_at.filter(|_| !is_stalled);
        status.shrank_at = is_short.then(|| earlier_shrink.unwrap_or(local.log_end_offset()));
        status.late_transaction = state.late_transaction.map(|open| {
            format!(
                "producer {} has left a transaction open at offset {}",
                open.producer.id, open.first_offset
            )
        });
        let is_known = status.is_open || local.log_end_offset() == 0;
        Some(TieredPartition {
            topic: replica.topic.to_string(),
            partition: replica.id.partition,
            log_start_offset: local.log_start_offset(),
            local_start_offset: local.local_start_offset(),
            tiered_end_offset: is_known.then_some(tiered_end),
            high_watermark,
            local_bytes: local.size_bytes(),
            remote_bytes: is_known.then_some(remote_bytes.unwrap_or(0)),
            pending_bytes: is_known.then(|| local.estimated_bytes_from(tiered_end)),
            complete_until: status.backlog.complete_until.filter(|_| is_known),
            is_copy: !self.broker.metadata.image().is_tiered(&replica.topic),
        })
    }
}
