//! The request with which a group coordinator obtains high watermarks and timestamps to compute consumer lag.

use crate::rpc::Peers;
use crate::rpc::link::NoResponse;
use crate::rpc::plane::Lane;
use ottla_protocol::ApiKey;
use ottla_types::{BrokerId, Offset, TimestampMs, TopicId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The most partitions in one request.
pub const MAX_PROBES: usize = 2_000;

/// A group's position in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub topic_id: TopicId,
    pub partition: i32,
    /// The committed offset, which is the first unread one, or -1 for the log start offset.
    pub offset: Offset,
}

/// The leader's response to a [`Probe`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub high_watermark: Offset,
    /// The first timestamp of the first batch to process from the probe's offset on, if it was found.
    pub time_ms: Option<TimestampMs>,
    /// Only markers and aborted records follow the probe's offset.
    #[serde(default)]
    pub is_finished: bool,
    /// The log start offset, if it has passed the probe's offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_until: Option<Offset>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressRequest {
    pub cluster_id: String,
    /// At most [`MAX_PROBES`] entries.
    pub probes: Vec<Probe>,
}

impl Peers {
    /// Returns one entry per probe, which is `None` if `leader` does not lead that partition.
    pub async fn progress(
        &self,
        leader: BrokerId,
        probes: &[Probe],
        timeout: Duration,
    ) -> Result<Vec<Option<Progress>>, NoResponse> {
        let cluster_id = self.cluster_id().ok_or(NoResponse)?.to_owned();
        let request = ProgressRequest { cluster_id, probes: probes.to_vec() };
        self.exchange((&self.data, Lane::Forwarded), leader, ApiKey::PeerProgress, &request, timeout).await
    }
}
