//! Decides which of the source's defaults a topic can give up, without a change of its value on any broker.

use ottla_metadata::Image;
use std::collections::BTreeMap;

/// `reported` has the defaults of each broker that has responded. The others are taken to agree only with a value that
/// all brokers have agreed with before.
#[must_use]
pub fn same_defaults(
    image: &Image,
    topic: &str,
    inherited: &BTreeMap<String, String>,
    reported: &[BTreeMap<String, String>],
) -> Vec<String> {
    let is_complete = reported.len() >= image.data_brokers().count();
    let stored = image.mirror_topic_by_name(topic).map(|copy| &copy.record);
    let mut same = Vec::new();
    for (key, value) in inherited {
        let was_same = stored.is_some_and(|record| {
            record.same_defaults.contains(key) && record.inherited.get(key) == Some(value)
        });
        if (is_complete || was_same) && reported.iter().all(|defaults| defaults.get(key) == Some(value)) {
            same.push(key.clone());
        }
    }
    same
}
