//! At most one broker holds a restart permit. Unless it is forced, a permit takes neither the quorum's majority
//! nor `min.insync.replicas` from a partition that has a replica to spare.

use crate::history::topic_setting;
use ottla_metadata::{Image, MIN_INSYNC_REPLICAS};

pub fn check(before: &Image, image: &Image) {
    assert!(image.permits().len() <= 1, "several brokers hold restart permits: {:?}", image.permits());
    let Some((&holder, permit)) = image.permits().iter().next() else { return };
    if permit.forced || before.permits().get(&holder).is_some_and(|old| old.epoch == permit.epoch) {
        return;
    }
    let voters: Vec<_> = image.membership().voters.iter().map(|voter| voter.broker()).collect();
    if voters.len() > 2 && voters.contains(&holder) {
        let remaining = voters.iter().filter(|voter| **voter != holder && image.is_active(**voter)).count();
        assert!(
            2 * remaining > voters.len(),
            "the permit of broker {holder} leaves {remaining} of {voters:?}"
        );
    }
    for topic in image.topics().values() {
        let min = topic_setting(image, &topic.name, MIN_INSYNC_REPLICAS);
        for partition in &topic.partitions {
            // A replica that is being added may need hours, so it is no spare that a restart could wait for.
            if partition.replicas.len() - partition.adding.len() <= min {
                continue;
            }
            assert!(
                !partition.isr.contains(&holder) || partition.isr.len() > min,
                "the permit of broker {holder} violates min.insync.replicas: {partition:?}"
            );
        }
    }
}
