//! Once the faults have healed, the voters and the replicas that the controller has placed are spread over the
//! racks. The rules are stated here again, so that a mistake in the controller's own cannot hide itself.

use crate::coverage::{Coverage, Path};
use ottla_metadata::{BrokerImage, Image};
use ottla_types::{BrokerId, TopicPartition};
use std::collections::BTreeMap;

/// Five nodes vote where there are as many, unless only a quorum of three survives the loss of every rack.
pub fn expected_voters(image: &Image) -> usize {
    let candidates: Vec<BrokerId> = candidates(image).collect();
    let sizes = rack_sizes(image, &candidates);
    // No rack may have more than two of five votes.
    let safe_votes: usize = sizes.values().map(|size| (*size).min(2)).sum();
    let are_five_unsafe = sizes.len() >= 3 && safe_votes < 5;
    if candidates.len() < 5 || are_five_unsafe { 3 } else { 5 }
}

/// Checks that a majority of the voters remains without any one rack. That is possible from three racks on.
///
/// # Errors
/// Names a rack that has too many votes.
pub fn check_voters(image: &Image) -> Result<(), String> {
    let candidates: Vec<BrokerId> = candidates(image).collect();
    if rack_sizes(image, &candidates).len() < 3 {
        return Ok(());
    }
    let voters: Vec<BrokerId> = image.membership().voters.iter().map(|voter| voter.broker()).collect();
    match rack_sizes(image, &voters).into_iter().find(|(_, votes)| 2 * votes >= voters.len()) {
        Some((rack, votes)) => Err(format!("rack {rack} has {votes} of the voters {voters:?}")),
        None => Ok(()),
    }
}

/// The partitions whose replicas only the controller has chosen.
#[derive(Debug, Default)]
pub struct Placements(BTreeMap<TopicPartition, Placement>);

#[derive(Debug)]
struct Placement {
    /// The brokers that were registered and not cordoned at the creation, whether they were running or not.
    eligible: Vec<BrokerId>,
    replication_factor: usize,
    /// Whether the replicas have spanned too few racks in every image so far.
    is_narrow: bool,
}

impl Placements {
    /// Records the partitions that `after` creates. The administrator gives none of them an assignment.
    pub fn observe(&mut self, before: &Image, after: &Image, coverage: &mut Coverage) {
        for topic in after.topics().values() {
            let known = before.topic(topic.id).map_or(0, |old| old.partitions.len());
            for (index, partition) in (0..).zip(&topic.partitions).skip(known) {
                let was_eligible =
                    |broker: &&BrokerImage| before.broker(broker.id).is_some_and(|old| !old.cordoned);
                let eligible = after.data_brokers().map(|broker| &**broker).filter(|broker| !broker.cordoned);
                let mut placement = Placement {
                    eligible: eligible.filter(was_eligible).map(|broker| broker.id).collect(),
                    replication_factor: partition.replicas.len(),
                    is_narrow: false,
                };
                placement.is_narrow = placement.lacks_racks(after, &partition.replicas);
                self.0.insert(TopicPartition::new(&*topic.name, index), placement);
            }
        }
        for (name, placement) in self.0.iter_mut().filter(|(_, placement)| placement.is_narrow) {
            let settled = after.partition_by_name(name).filter(|partition| !partition.is_reassigning());
            if settled.is_some_and(|partition| !placement.lacks_racks(after, &partition.replicas)) {
                placement.is_narrow = false;
                coverage.count(Path::RackPlacementRepaired);
            }
        }
    }

    /// The administrator is about to assign the partition, and is responsible for its racks from now on.
    pub fn hand_over(&mut self, partition: &TopicPartition) {
        self.0.remove(partition);
    }

    /// Checks that each partition spans as many racks as it could have with all brokers running.
    ///
    /// # Errors
    /// Describes the first partition that does not.
    pub fn check(&self, image: &Image) -> Result<(), String> {
        for (name, placement) in &self.0 {
            let Some(partition) = image.partition_by_name(name) else { continue };
            if placement.lacks_racks(image, &partition.replicas) {
                let racks = rack_sizes(image, &partition.replicas);
                return Err(format!("{name} spans too few racks: {:?} are in {racks:?}", partition.replicas));
            }
        }
        Ok(())
    }
}

impl Placement {
    fn lacks_racks(&self, image: &Image, replicas: &[BrokerId]) -> bool {
        let possible = rack_sizes(image, &self.eligible).len().min(self.replication_factor);
        rack_sizes(image, replicas).len() < possible
    }
}

/// The nodes that may vote.
fn candidates(image: &Image) -> impl Iterator<Item = BrokerId> {
    image.brokers().values().filter(|node| !node.is_broker_only()).map(|node| node.id)
}

/// Counts the registered ones among `nodes` by their rack. Nodes without a rack are left out.
fn rack_sizes<'a>(image: &'a Image, nodes: &[BrokerId]) -> BTreeMap<&'a str, usize> {
    let mut sizes = BTreeMap::new();
    for rack in nodes.iter().filter_map(|node| image.broker(*node)?.rack.as_deref()) {
        *sizes.entry(rack).or_default() += 1;
    }
    sizes
}
