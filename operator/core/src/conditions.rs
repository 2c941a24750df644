//! Reads and updates lists of Kubernetes status conditions.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

/// Messages are truncated to this length, well below the Kubernetes limit of 32768 bytes.
const MESSAGE_CHARS: usize = 1000;

/// Adds or replaces a condition. If its status changes, [`stamp`] must then set its `lastTransitionTime`.
pub fn set(
    conditions: &mut Vec<Condition>,
    kind: &str,
    is_true: bool,
    reason: &str,
    message: &str,
    generation: Option<i64>,
) {
    set_or_unknown(conditions, kind, Some(is_true), reason, message, generation);
}

/// Like [`set`], with the status `Unknown` for `None`.
pub fn set_or_unknown(
    conditions: &mut Vec<Condition>,
    kind: &str,
    is_true: Option<bool>,
    reason: &str,
    message: &str,
    generation: Option<i64>,
) {
    let status = match is_true {
        Some(true) => "True",
        Some(false) => "False",
        None => "Unknown",
    };
    let before = conditions.iter().position(|condition| condition.type_ == kind);
    let since = before.and_then(|at| conditions.get(at)).filter(|before| before.status == status);
    let condition = Condition {
        type_: kind.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.chars().take(MESSAGE_CHARS).collect(),
        observed_generation: generation,
        last_transition_time: since.map_or_else(unset, |before| before.last_transition_time.clone()),
    };
    match before.and_then(|at| conditions.get_mut(at)) {
        Some(place) => *place = condition,
        None => conditions.push(condition),
    }
}

/// Like [`set`], for a condition that is present only while it is true.
pub fn set_or_remove(
    conditions: &mut Vec<Condition>,
    kind: &str,
    is_true: bool,
    reason: &str,
    message: &str,
    generation: Option<i64>,
) {
    if is_true {
        set(conditions, kind, true, reason, message, generation);
    } else {
        conditions.retain(|condition| condition.type_ != kind);
    }
}

/// Sets `lastTransitionTime` on the conditions whose status has changed.
pub fn stamp(conditions: &mut [Condition], now: Timestamp) {
    for condition in conditions.iter_mut().filter(|condition| condition.last_transition_time == unset()) {
        condition.last_transition_time = Time(now);
    }
}

/// True if the condition is present and has the status `True`.
#[must_use]
pub fn is_true(conditions: &[Condition], kind: &str) -> bool {
    find(conditions, kind).is_some_and(|condition| condition.status == "True")
}

/// The condition of type `kind`, if it is present.
#[must_use]
pub fn find<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == kind)
}

fn unset() -> Time {
    Time(Timestamp::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_transition_time_changes_only_with_the_status() {
        let mut conditions = Vec::new();
        let at = |seconds| Timestamp::from_second(seconds).unwrap();
        set(&mut conditions, "Ready", false, "Creating", "", Some(1));
        stamp(&mut conditions, at(10));
        set(&mut conditions, "Ready", false, "Moving", "soon", Some(2));
        stamp(&mut conditions, at(20));
        assert_eq!(conditions[0].last_transition_time.0, at(10));
        assert_eq!((conditions[0].reason.as_str(), conditions[0].observed_generation), ("Moving", Some(2)));
        set(&mut conditions, "Ready", true, "Ready", "", Some(2));
        stamp(&mut conditions, at(30));
        assert_eq!(conditions[0].last_transition_time.0, at(30));
        assert!(is_true(&conditions, "Ready") && !is_true(&conditions, "Healthy"));
    }
}
