//! After the last fault the cluster returns to full health.

use super::spread;
use ottla_metadata::Image;
use ottla_types::is_internal_topic;

/// Checks that every partition has a leader and a full ISR, and that the quorum has all its voters.
///
/// # Errors
/// Describes the first thing that has not recovered yet.
pub fn check_metadata(image: &Image) -> Result<(), String> {
    let brokers = image.brokers();
    for topic in image.topics().values() {
        let min_replicas =
            if is_internal_topic(&topic.name) { image.data_brokers().count().min(3) } else { 1 };
        for (index, partition) in topic.partitions.iter().enumerate() {
            if partition.leader.is_none()
                || partition.is_reassigning()
                || partition.isr.len() < partition.replicas.len().max(min_replicas)
            {
                return Err(format!("{}-{index} is not fully replicated: {partition:?}", topic.name));
            }
        }
    }
    if let Some(plan) = image.unfinished_plans().next() {
        return Err(format!("a move plan is unfinished: {plan:?}"));
    }
    let membership = image.membership();
    let expected_voters = spread::expected_voters(image);
    let are_registered = membership.nodes().all(|node| brokers.values().any(|broker| broker.node() == node));
    if membership.voters.len() != expected_voters || !are_registered {
        return Err(format!("the quorum should have {expected_voters} voters: {membership:?}"));
    }
    Ok(())
}
