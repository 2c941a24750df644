//! Closes the connections of producers that have stalled before their offset commit.
//! [`ottla_transactions_core::stalls`] decides which, and explains why.

use ottla_metadata::Image;
use ottla_node::metadata::Metadata;
use ottla_node::network::{CloseReason, ConnectionInfo, Connections, LogLimit};
use ottla_node::process::clock::Clock;
use ottla_transactions_core::stalls::{OffsetsAdded, OffsetsPartition, Stalls, is_librdkafka};
use ottla_types::{OFFSETS_TOPIC, ProducerId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The interval between two checks, while any producer waits.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct StallWatch {
    clock: Clock,
    metadata: Arc<Metadata>,
    connections: Connections,
    stalls: Mutex<Stalls>,
    wait_begun: Notify,
}

impl StallWatch {
    pub fn new(clock: Clock, metadata: Arc<Metadata>, connections: Connections) -> Arc<Self> {
        Arc::new(Self { clock, metadata, connections, stalls: Mutex::default(), wait_begun: Notify::new() })
    }

    /// The producer on `connection` has added this partition of `__consumer_offsets` to its transaction.
    pub fn begin_wait(&self, connection: &ConnectionInfo, producer: ProducerId, partition: i32) {
        if !connection.software.get().is_some_and(|(name, version)| is_librdkafka(name, version)) {
            return;
        }
        let Some(current) = offsets_partition(&self.metadata.image(), partition) else { return };
        let added = OffsetsAdded { producer, partition, leader_epoch: current.leader_epoch };
        self.stalls.lock().begin_wait(connection.id, added, self.clock.now_ms());
        self.wait_begun.notify_one();
    }

    /// The producer has sent EndTxn, or the connection has closed.
    pub fn end_wait(&self, connection: &ConnectionInfo) {
        self.stalls.lock().end_wait(connection.id);
    }

    /// Runs until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        loop {
            let has_waits = self.stalls.lock().has_waits();
            if !has_waits {
                self.wait_begun.notified().await;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.close_stalled();
        }
    }

    fn close_stalled(&self) {
        static LIMIT: LogLimit = LogLimit::new();
        let image = self.metadata.image();
        let stalled =
            self.stalls.lock().take_stalled(self.clock.now_ms(), |index| offsets_partition(&image, index));
        if stalled.is_empty() {
            return;
        }
        let connections = self
            .connections
            .close(CloseReason::StalledTransaction, |connection| stalled.contains(&connection.id));
        if let Some(suppressed) = LIMIT.pass() {
            tracing::info!(
                connections,
                suppressed,
                "disconnecting librdkafka producers that may be waiting for a former group coordinator; \
                 their transactions continue"
            );
        }
    }
}

fn offsets_partition(image: &Image, index: i32) -> Option<OffsetsPartition> {
    let partition = image.topic_by_name(OFFSETS_TOPIC)?.partition(index)?;
    let has_inactive_replica = partition.replicas.iter().any(|broker| !image.is_active(*broker));
    Some(OffsetsPartition { leader_epoch: partition.leader_epoch, has_inactive_replica })
}
