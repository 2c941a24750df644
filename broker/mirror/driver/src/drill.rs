//! Ends a drill only once its groups and queues are back at the source's positions, since a failover would keep them.

use super::link::Link;
use super::reports::Freshness;
use super::topics::Survey;
use ottla_metadata::Image;
use ottla_mirror_core::handover::ahead_here;
use ottla_types::TopicId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

const RESTORE_TIMEOUT: Duration = Duration::from_secs(8);
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(4);

impl Link {
    /// Returns warnings about the positions that have stayed.
    pub async fn restore_positions(&self, survey: &Survey, topics: &BTreeSet<String>) -> Vec<String> {
        let image = self.broker.metadata.image();
        let ids: BTreeSet<TopicId> = topics.iter().filter_map(|name| image.topic_id(name)).collect();
        let is_aligned = |image: &Image| {
            let mut copies = ids.iter().filter_map(|id| image.mirror_topic(*id));
            copies.all(|copy| copy.partitions.values().all(|partition| partition.shared_end.is_none()))
        };
        let deadline = Instant::now() + RESTORE_TIMEOUT;
        let obstacle = if timeout_at(deadline, self.broker.metadata.wait_until(is_aligned)).await.is_ok() {
            self.positions_obstacle(&ids, Freshness::from_now(self), deadline - Instant::now()).await
        } else {
            Some("the leaders here".to_owned())
        };
        if let Some(obstacle) = obstacle {
            return vec![format!(
                "groups and queues are not back at the source's positions yet; they wait for {obstacle}"
            )];
        }
        let local = self.local_readers(topics).await;
        let read = Box::pin(self.readers(&survey.source, &survey.metadata, topics, true));
        let Ok(source) = timeout(COMPARISON_TIMEOUT, read).await else {
            return vec![format!("the source has not listed its groups within {COMPARISON_TIMEOUT:?}")];
        };
        let unchecked = source.error.map(|error| format!("some groups were not checked: {error}"));
        ahead_here(&local.readers, &source.readers).into_iter().chain(local.error).chain(unchecked).collect()
    }
}
