//! Ends a drill only once its groups and queues are back at the source's positions, since a failover would keep them.

use super::link::Link;
use super::status::positions_obstacle;
use super::topics::Survey;
use ottla_core::metadata::Image;
use ottla_core::mirror::handover::ahead_here;
use ottla_types::TopicId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const RESTORE_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Link {
    /// Returns warnings about the positions that have stayed.
    pub async fn restore_positions(&self, survey: &Survey, topics: &BTreeSet<String>) -> Vec<String> {
        let image = self.broker.metadata.image();
        let ids: BTreeSet<TopicId> = topics.iter().filter_map(|name| image.topic_id(name)).collect();
        let is_aligned = |image: &Image| {
            let mut copies = ids.iter().filter_map(|id| image.mirror_topic(*id));
            copies.all(|copy| copy.partitions.values().all(|partition| partition.shared_end.is_none()))
        };
        let mut waiting_for = "the leaders here".to_owned();
        let restore = async {
            self.broker.metadata.wait_until(is_aligned).await;
            // The other brokers apply the alignment at about the same time.
            sleep(POLL_INTERVAL).await;
            let since = Instant::now();
            while let Some(obstacle) = positions_obstacle(self, &ids, since.elapsed()).await {
                waiting_for = obstacle;
                sleep(POLL_INTERVAL).await;
            }
            let local = self.local_readers(topics).await;
            let source = self.readers(&survey.source, &survey.metadata, topics, true).await;
            ahead_here(&local.readers, &source.readers).into_iter().chain(local.error).collect()
        };
        let restored = timeout(RESTORE_TIMEOUT, Box::pin(restore)).await;
        restored.unwrap_or_else(|_| {
            vec![format!(
                "groups and queues are not back at the source's positions yet; they wait for {waiting_for}"
            )]
        })
    }
}
