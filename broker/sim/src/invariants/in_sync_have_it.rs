//! Every running member of the ISR or the ELR has all records that any leader has ever committed.

use crate::node::Process;
use crate::oracle::Oracle;
use ottla_core::metadata::Image;
use ottla_types::{BrokerId, TopicIdPartition};

/// Compares the logs of a partition's electable replicas, by the newest `image`, with the oracle.
pub fn check<'a>(
    oracle: &Oracle,
    image: &Image,
    id: TopicIdPartition,
    process: impl Fn(BrokerId) -> Option<&'a Process>,
    broken: &mut Vec<String>,
) {
    // A leader may know a newer ISR from a controller that has died since.
    let Some(partition) = image
        .partition(id)
        .filter(|partition| Some(&partition.partition_epoch) >= oracle.committed_at.get(&id))
    else {
        return;
    };
    if oracle.must_survive.contains_key(&id) {
        return;
    }
    let committed = oracle.of(id).len() as i64;
    for &member in partition.isr.iter().chain(&partition.elr) {
        let Some(replica) = process(member).and_then(|process| process.replicas.get(&id)) else { continue };
        let end = replica.log.log_end_offset();
        if end < committed {
            broken.push(format!(
                "broker {member} may be elected for {id:?} with {end} of {committed} committed records"
            ));
        }
    }
}
