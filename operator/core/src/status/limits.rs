//! The condition `LimitNear`, which repeats the brokers' warnings. No other condition depends on it, because a full
//! cluster must still roll out the memory that cures it.

use crate::cluster::ClusterStatus;
use crate::conditions::{find, set, set_or_unknown};
use crate::observed::{BrokersView, LimitView, Observed};
use std::collections::BTreeMap;

const KIND: &str = "LimitNear";

pub(super) fn update(status: &mut ClusterStatus, observed: &Observed<'_>) {
    let generation = status.observed_generation;
    let view = observed.brokers.as_ref().ok();
    let have_all_answered =
        view.is_some_and(|view| view.data_brokers().all(|(id, _)| view.near_limits.contains_key(id)));
    if let Some((reason, message)) = view.and_then(describe) {
        set(&mut status.conditions, KIND, true, reason, &message, generation);
    } else if have_all_answered {
        status.conditions.retain(|condition| condition.type_ != KIND);
    } else if find(&status.conditions, KIND).is_some() {
        let message = "a limit was near, and not all brokers have reported since";
        set_or_unknown(&mut status.conditions, KIND, None, "BrokersUnreachable", message, generation);
    }
}

/// Returns the reason and the message. The message has no percentages, so that the status rarely changes.
fn describe(view: &BrokersView) -> Option<(&'static str, String)> {
    let is_reached = view.near_limits.values().flatten().any(|limit| limit.fails_clients);
    let mut by_name: BTreeMap<&str, (&LimitView, Vec<i32>)> = BTreeMap::new();
    for (broker, limits) in &view.near_limits {
        for limit in limits.iter().filter(|limit| limit.fails_clients == is_reached) {
            by_name.entry(&limit.name).or_insert((limit, Vec::new())).1.push(*broker);
        }
    }
    let (reason, state) =
        if is_reached { ("LimitReached", "have reached") } else { ("LimitNear", "are near") };
    let sentences: Vec<String> = by_name
        .values()
        .map(|(limit, brokers)| {
            format!("Brokers {brokers:?} {state} their limit for {}: {}.", limit.name, limit.remedy)
        })
        .collect();
    (!sentences.is_empty()).then(|| (reason, sentences.join(" ")))
}
