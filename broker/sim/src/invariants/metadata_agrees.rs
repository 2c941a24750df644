//! All brokers have the same image at every offset, snapshots reproduce it, and in the end the quorum has
//! as many voters as it should.

use crate::observation::Observation;
use ottla_core::metadata::Image;
use ottla_types::BrokerId;
use std::collections::BTreeMap;

/// The first image that was seen at each offset.
#[derive(Debug, Default)]
pub struct Images {
    by_offset: BTreeMap<u64, Image>,
}

impl Images {
    /// Looks at one event.
    pub fn check(&mut self, observation: &Observation, broken: &mut Vec<String>) {
        if let Observation::TopicCreated(id) = observation
            && !self.by_offset.values().rev().any(|image| image.topic(*id).is_some())
        {
            broken.push(format!("the creation of topic {id} was answered before it was committed"));
        }
        let Observation::Metadata { broker, image } = observation else { return };
        let (image, offset) = (&**image, image.offset());
        if let Some(first) = self.by_offset.get(&offset) {
            if first != image {
                broken.push(format!("broker {broker} has different metadata at offset {offset}"));
            }
            return;
        }
        if Image::from_snapshot(image.to_snapshot()).as_ref() != Ok(image) {
            broken.push(format!("a snapshot at offset {offset} does not reproduce the image"));
        }
        if let Some(before) = self.by_offset.get(&(offset - 1)) {
            super::reassignment_keeps_copies::check(before, image, broken);
        }
        self.by_offset.insert(offset, image.clone());
    }
}

/// Checks the quorum's members when the faults are over.
pub fn check_voters(broker: BrokerId, image: &Image, broken: &mut Vec<String>) {
    let wanted = match image.brokers().len() {
        0..3 => 1,
        3..5 => 3,
        _ => 5,
    };
    let membership = image.membership();
    let are_registered = membership
        .voters
        .iter()
        .chain(&membership.learners)
        .all(|node| image.brokers().values().any(|known| known.node() == *node));
    if membership.voters.len() != wanted || !are_registered {
        broken.push(format!("broker {broker}: {wanted} voters are due and the members are {membership:?}"));
    }
}
