//! Enforces `ottla.placement.racks`, which restricts the replicas of a topic to some racks.
//!
//! Only new replicas are checked. Those that a topic had before its restriction stay until a plan moves them.

use crate::Controller;
use crate::validate_configs::invalid;
use ottla_metadata::{Image, placement};
use ottla_types::settings::{PLACEMENT_RACKS, TopicKey};
use ottla_types::{ApiError, BrokerId, ErrorCode, topic_key};

/// Parses a value of the setting. `None` allows all racks.
pub fn parse(value: Option<&str>) -> Vec<String> {
    let key: TopicKey<Vec<String>> = topic_key!(PLACEMENT_RACKS);
    key.parse(value)
}

impl Controller {
    /// Refuses a restriction whose racks cannot hold the replicas of `topic`.
    pub(crate) fn check_placement_setting(
        &self,
        topic: &str,
        key: &str,
        value: &str,
    ) -> Result<(), ApiError> {
        if key != PLACEMENT_RACKS {
            return Ok(());
        }
        let allowed = parse(Some(value));
        let brokers = self
            .image
            .data_brokers()
            .filter(|broker| placement::is_allowed(&allowed, broker.rack.as_deref()))
            .count();
        let partitions = self.image.topic_by_name(topic).into_iter().flat_map(|topic| &topic.partitions);
        let replicas = partitions.map(|partition| partition.target_replicas().len()).max().unwrap_or(1);
        if allowed.is_empty() || brokers >= replicas {
            return Ok(());
        }
        Err(invalid(format!(
            "Invalid value {value} for configuration {key}: These racks have {brokers} broker(s), and the topic \
             needs at least {replicas}."
        )))
    }
}

/// Refuses to give a replica to any of `brokers` that is outside the racks `allowed`.
pub fn check<'a>(
    image: &Image,
    allowed: &[String],
    mut brokers: impl Iterator<Item = &'a BrokerId>,
) -> Result<(), ApiError> {
    let Some(outsider) = brokers.find(|id| !placement::is_allowed(allowed, rack(image, **id))) else {
        return Ok(());
    };
    let message = format!(
        "Broker {outsider} is not in the racks {}, to which {PLACEMENT_RACKS} restricts the topic.",
        allowed.join(", ")
    );
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
}

/// True if two of the brokers are in the same named rack.
pub fn shares_a_rack(image: &Image, brokers: &[BrokerId]) -> bool {
    let racks: Vec<&str> = brokers.iter().filter_map(|id| rack(image, *id)).collect();
    (1..racks.len()).any(|index| racks[..index].contains(&racks[index]))
}

fn rack(image: &Image, broker: BrokerId) -> Option<&str> {
    image.broker(broker)?.rack.as_deref()
}
