//! The current leader that accompanies a leadership error, which saves the client a Metadata request (KIP-951).

use super::Context;
use ottla_metadata::Image;
use ottla_protocol::StrBytes;
use ottla_protocol::fetch_response::NodeEndpoint;
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, TopicIdPartition};

#[derive(Debug, Clone, Copy)]
pub(super) struct LeaderHint {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
}

impl LeaderHint {
    /// The value of the field when there is no hint.
    pub const NONE: Self = Self { leader: BrokerId::NONE, leader_epoch: LeaderEpoch::NONE };

    /// Whether a partition with this error may have a hint.
    pub fn accompanies(error: ErrorCode) -> bool {
        matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
    }

    /// The hint for a partition that has failed with `error`. librdkafka follows a hint instead of asking for
    /// metadata, so none is better than one that may be outdated or that leads back to the same refusal.
    pub fn of(context: &Context, image: &Image, id: TopicIdPartition, error: ErrorCode) -> Option<Self> {
        if !Self::accompanies(error) || context.broker.registration.isolation.is_isolated() {
            return None;
        }
        let partition = image.partition(id)?;
        if error == ErrorCode::NotLeaderOrFollower && partition.leader == context.broker.id() {
            return None;
        }
        Some(Self { leader: partition.leader, leader_epoch: partition.leader_epoch })
    }
}

/// The addresses of the leaders that a response names, on the client's listener.
pub(super) fn endpoints(context: &Context, image: &Image, mut leaders: Vec<BrokerId>) -> Vec<NodeEndpoint> {
    leaders.sort_unstable();
    leaders.dedup();
    let endpoint = |id: BrokerId| {
        let broker = image.broker(id)?;
        let endpoint = broker.endpoint(&context.listener)?;
        Some(NodeEndpoint {
            node_id: id.0,
            host: StrBytes::from_string(endpoint.host.clone()),
            port: i32::try_from(endpoint.port).ok()?,
            rack: broker.rack.clone().map(StrBytes::from_string),
        })
    };
    leaders.into_iter().filter_map(endpoint).collect()
}
