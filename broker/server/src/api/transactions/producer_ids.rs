//! Assigns producer ids from blocks that the controller allocates to this broker (KIP-730).

use ottla_controller::{Reply, Request};
use ottla_node::metadata::Metadata;
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, ProducerId};
use std::ops::Range;

/// The unused remainder of the current block.
#[derive(Debug)]
pub struct ProducerIds {
    /// Held across an allocation, so that concurrent requests share the new block.
    block: tokio::sync::Mutex<Range<i64>>,
}

impl Default for ProducerIds {
    fn default() -> Self {
        Self { block: tokio::sync::Mutex::new(0..0) }
    }
}

impl ProducerIds {
    /// Returns a cluster-wide unique id. Fails if a new block is needed and the controller is unavailable.
    pub async fn next(&self, metadata: &Metadata, broker: BrokerId) -> Result<ProducerId, ErrorCode> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            *block = allocate(metadata, broker).await?;
        }
        block.next().map(ProducerId).ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}

async fn allocate(metadata: &Metadata, broker: BrokerId) -> Result<Range<i64>, ErrorCode> {
    let epoch = metadata.image().broker(broker).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
    match metadata.submit(Request::AllocateProducerIds { broker, epoch }).await? {
        Reply::ProducerIds(block) => block.map_err(|error| error.code),
        _ => Err(ErrorCode::UnknownServerError),
    }
}
