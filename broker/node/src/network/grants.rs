//! Caches the topics that a connection was allowed to read or write, so that Produce and Fetch skip the ACLs.
//!
//! Invariant: a grant is valid only for the metadata offset at which it was decided. The principal and the
//! host of a connection never change.

use ottla_types::TopicId;
use ottla_types::acl::Operation;
use parking_lot::Mutex;

/// Bounds the cache to about a kilobyte. A topic that loses its slot is simply authorized again.
const SLOTS: usize = 64;

/// A direct-mapped cache, which allocates nothing until the first grant.
#[derive(Debug, Default)]
pub struct Grants(Mutex<Option<Box<Slots>>>);

#[derive(Debug)]
struct Slots {
    metadata_offset: u64,
    grants: [Option<(TopicId, Operation)>; SLOTS],
}

/// Topic ids are random, so their low bits serve as a hash.
fn slot(topic: TopicId, operation: Operation) -> usize {
    (topic.0.as_u128() as usize ^ operation as usize) % SLOTS
}

impl Grants {
    pub fn contains(&self, metadata_offset: u64, topic: TopicId, operation: Operation) -> bool {
        self.0.lock().as_ref().is_some_and(|slots| {
            slots.metadata_offset == metadata_offset
                && slots.grants[slot(topic, operation)] == Some((topic, operation))
        })
    }

    pub fn insert(&self, metadata_offset: u64, topic: TopicId, operation: Operation) {
        let empty = || Slots { metadata_offset, grants: [None; SLOTS] };
        let mut slots = self.0.lock();
        let slots = slots.get_or_insert_with(|| Box::new(empty()));
        if slots.metadata_offset != metadata_offset {
            **slots = empty();
        }
        slots.grants[slot(topic, operation)] = Some((topic, operation));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::Uuid;

    #[test]
    fn a_grant_holds_only_for_its_topic_operation_and_metadata_offset() {
        let [topic, colliding, other] = [1, 1 + SLOTS as u128, 2].map(|id| TopicId(Uuid::from_u128(id)));
        let grants = Grants::default();
        grants.insert(7, topic, Operation::Read);
        assert!(grants.contains(7, topic, Operation::Read));
        assert!(!grants.contains(7, topic, Operation::Write));
        assert!(!grants.contains(7, colliding, Operation::Read));
        assert!(!grants.contains(8, topic, Operation::Read));
        grants.insert(8, other, Operation::Read);
        assert!(!grants.contains(8, topic, Operation::Read));
    }
}
