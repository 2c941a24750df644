//! No step of a reassignment leaves fewer replicas in sync than before, unless all remaining replicas are in sync.

use ottla_core::metadata::Image;

/// Compares the images at two consecutive offsets.
pub fn check(before: &Image, after: &Image, broken: &mut Vec<String>) {
    if before.brokers() != after.brokers() {
        return;
    }
    for (id, topic) in after.topics() {
        let Some(old_topic) = before.topic(*id) else { continue };
        for (old, new) in old_topic.partitions.iter().zip(&topic.partitions) {
            let copies = old.isr.iter().filter(|member| !old.adding.contains(member)).count();
            if old.replicas != new.replicas && new.isr.len() < copies.min(new.replicas.len()) {
                broken
                    .push(format!("a reassignment of {} drops a copy: {old:?} becomes {new:?}", topic.name));
            }
        }
    }
}
