//! Sends Kafka's transaction requests to other brokers.

use kafka_protocol::protocol::Decodable;
use ottla_metadata::Image;
use ottla_node::metadata::Metadata;
use ottla_node::rpc::Peers;
use ottla_protocol::RequestBody;
use ottla_protocol::api::generated_version;
use ottla_types::BrokerId;
use std::sync::Arc;
use std::time::Duration;

/// Longer than the waits for replication on the other broker, which therefore normally responds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(super) struct PeerClient {
    pub metadata: Arc<Metadata>,
    pub peers: Arc<Peers>,
}

impl PeerClient {
    /// Waits until the response arrives, the connection breaks or `to` is fenced. The connection outlives an
    /// abandoned request, so that a retry cannot overtake it.
    pub async fn request<R: Decodable>(&self, to: BrokerId, body: &RequestBody, version: i16) -> Option<R> {
        if !serves_transactions(&self.metadata.image(), to) {
            return None;
        }
        let mut response = tokio::select! {
            biased;
            response = tokio::time::timeout(REQUEST_TIMEOUT, self.peers.request(to, body, version)) => response.ok()?.ok()?,
            () = self.metadata.wait_until(|image| !serves_transactions(image, to)) => return None,
        };
        R::decode(&mut response, generated_version(body.key(), version)).ok()
    }
}

fn serves_transactions(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced)
}
