//! When `acks=all` is answered, `min.insync.replicas` members of the committed ISR have the records, and with
//! `flush.messages=1` they have them on disk.

use crate::node::{Process, TopicSettings};
use crate::observation::Observation;
use ottla_core::metadata::Image;
use ottla_types::BrokerId;

/// Counts the copies by the newest `image` and by the logs themselves, independently of the leader's bookkeeping.
pub fn check<'a>(
    image: &Image,
    observation: &Observation,
    process: impl Fn(BrokerId) -> Option<&'a Process>,
    broken: &mut Vec<String>,
) {
    let Observation::Acknowledged { partition: id, partition_epoch, end } = *observation else { return };
    let (Some(topic), Some(partition)) = (image.topic(id.topic_id), image.partition(id)) else { return };
    if partition.partition_epoch != partition_epoch {
        return;
    }
    let settings = TopicSettings::of(image, &topic.name);
    // A broker that has died since its last fetch cannot be examined.
    let has_copy = |broker: &&BrokerId| {
        process(**broker).and_then(|process| process.replicas.get(&id)).is_none_or(|replica| {
            end <= if settings.flush { replica.log.flushed_offset() } else { replica.log.log_end_offset() }
        })
    };
    let copies = partition.isr.iter().filter(has_copy).count();
    let required = settings.min_insync_replicas.min(partition.replicas.len()).max(partition.isr.len());
    if copies < required {
        broken.push(format!("{id:?} is acknowledged up to {end} with {copies} of {required} copies"));
    }
}
