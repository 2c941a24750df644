//! Names what a handover leaves behind at the source, and what it leaves in the topics here.

use super::{Facts, Reader, Topic, list, names_of};
use std::collections::BTreeMap;

/// Everything that speaks against shutting the source down.
#[must_use]
pub fn remainder(facts: &Facts<'_>) -> Vec<String> {
    let topics: Vec<_> = facts.topics().collect();
    let mut warnings = Vec::from_iter(late_writes(&topics));
    if let Some(names) = list(facts.unmirrored.iter().flatten()) {
        warnings.push(format!("only the source has the records of {names}"));
    }
    match &facts.source {
        Ok(source) => {
            let active =
                source.readers.iter().filter(|reader| !reader.active_in.is_subset(&source.mirrored_back));
            warnings.extend(left_at_source(active.map(|reader| &reader.id)));
            warnings.extend(
                source.readers_error.iter().map(|error| format!("some groups were not checked: {error}")),
            );
        }
        Err(error) => {
            warnings.push(format!("the source's topics, groups and queues were not checked: {error}"))
        }
    }
    warnings
}

#[must_use]
pub fn left_at_source<'a>(groups: impl Iterator<Item = &'a String>) -> Option<String> {
    let ids = list(groups)?;
    Some(format!("groups have members at the source, which get no record that is produced here: {ids}"))
}

/// Only the user knows whether such a group has moved here, or was part of a test.
#[must_use]
pub fn ahead_here(local: &[Reader], source: &[Reader]) -> Option<String> {
    let theirs: BTreeMap<_, _> = source.iter().map(|reader| (&reader.id, &reader.positions)).collect();
    let is_ahead = |reader: &&Reader| {
        let at_source = |at| {
            theirs.get(&reader.id).and_then(|positions| positions.get(at)).map_or(0, |position| *position)
        };
        reader.positions.iter().any(|(at, position)| *position > at_source(at).max(0))
    };
    let ids = list(local.iter().filter(is_ahead).map(|reader| &reader.id))?;
    Some(format!(
        "groups have read further here than at the source: {ids}; that is right if they have moved here, but after \
         a test, stop and delete them here, or they skip those records"
    ))
}

pub(super) fn late_writes(topics: &[Topic<'_>]) -> Option<String> {
    let names = list(names_of(topics, |topic| topic.status.late_offsets() > 0))?;
    Some(format!("the source has received records in {names} after its promotion or stop"))
}

/// The overrides that the topics will keep.
pub(super) fn traces(facts: &Facts<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut pinned: BTreeMap<_, Vec<&String>> = BTreeMap::new();
    for topic in facts.topics().filter(|topic| !topic.copy.record.has_ended()) {
        let record = &topic.copy.record;
        for setting in record.inherited.iter().filter(|(key, _)| !record.same_defaults.contains(key)) {
            pinned.entry(setting).or_default().push(topic.name);
        }
    }
    for ((key, value), topics) in pinned {
        let names = list(topics).unwrap_or_default();
        warnings.push(format!(
            "the source's default {key}={value} differs from that of a broker here, or a broker has not \
             responded, so it stays an override of {names}"
        ));
    }
    warnings
}
