//! The consumer group protocol (KIP-848), in which the coordinator assigns the partitions.

use super::{Member, REBALANCE_TIMEOUT_MS, check, disconnected, targets};
use crate::system::now_ms;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_client::Connection;
use ottla_types::ErrorCode;

const LEAVE_EPOCH: i32 = -1;

impl Member {
    pub(super) async fn heartbeat(&mut self, coordinator: &Connection) -> Result<(), ErrorCode> {
        let target = targets(&self.session.history.lock()).remove(0);
        let owned = TopicPartitions::default()
            .with_topic_id(target.id.topic_id.0)
            .with_partitions(self.owned_partitions());
        let request = self
            .heartbeat_request(self.epoch)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![target.topic]))
            .with_topic_partitions(Some(if self.owned.is_empty() { Vec::new() } else { vec![owned] }));
        let sent_ms = now_ms();
        let response = coordinator.send(request).await.map_err(disconnected)?;
        check(response.error_code)?;
        self.epoch = response.member_epoch;
        let partitions = match response.assignment {
            Some(assignment) => {
                assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
            }
            None => self.owned_partitions(),
        };
        self.assign(&partitions, sent_ms);
        Ok(())
    }

    pub(super) async fn leave(&self, coordinator: &Connection) {
        let _ = coordinator.send(self.heartbeat_request(LEAVE_EPOCH)).await;
    }

    fn heartbeat_request(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.wire_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
    }
}
