//! Reads and updates lists of Kubernetes status conditions.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

/// Messages are truncated to this length, well below the Kubernetes limit of 32768 bytes.
pub(crate) const MESSAGE_CHARS: usize = 1000;

/// The reasons that another object of the same commit may resolve, and that otherwise need a person.
const OBSTACLES: [&str; 13] = [
    "AccessKeyUnavailable",
    "AuthorizationDisabled",
    "Blocked",
    "CertificateUnavailable",
    "ClusterMissing",
    "DeadLetterTopicUnusable",
    "NoListener",
    "NoPlacement",
    "NoSuchTopic",
    "PasswordUnavailable",
    "Refused",
    "SecretUnavailable",
    "SourceUnreachable",
];
const OBSTACLE_TIMEOUT: SignedDuration = SignedDuration::from_mins(3);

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

/// Like [`stamp`], for a Topic, User, Group or Mirror that had the conditions `before`. An obstacle that has lasted
/// makes it `Stalled`. Its condition counts from the start of the obstacle, or from a later change of the spec.
pub fn stamp_dependent(conditions: &mut Vec<Condition>, before: &[Condition], now: Timestamp) {
    stamp(conditions, now);
    let has_other_cause = find(conditions, "Stalled")
        .is_some_and(|stalled| stalled.status == "True" && !OBSTACLES.contains(&stalled.reason.as_str()));
    let is_hindered = |condition: &&mut Condition| {
        ["Ready", "Promoted"].contains(&condition.type_.as_str())
            && OBSTACLES.contains(&condition.reason.as_str())
    };
    let Some(hindered) = conditions.iter_mut().find(is_hindered) else { return };
    let is_same = |known: &&Condition| {
        known.reason == hindered.reason && known.observed_generation == hindered.observed_generation
    };
    let since =
        find(before, &hindered.type_).filter(is_same).map_or(now, |known| known.last_transition_time.0);
    hindered.last_transition_time = Time(since);
    if has_other_cause || now.duration_since(since) < OBSTACLE_TIMEOUT {
        return;
    }
    let stalled = Condition {
        type_: "Stalled".to_owned(),
        status: "True".to_owned(),
        last_transition_time: Time(since + OBSTACLE_TIMEOUT),
        ..hindered.clone()
    };
    conditions.retain(|condition| !["Stalled", "Reconciling"].contains(&condition.type_.as_str()));
    conditions.push(stalled);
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
    fn an_obstacle_stalls_a_resource_only_after_its_own_three_minutes() {
        let mut stored = Vec::new();
        for (seconds, reason, generation, is_stalled) in [
            (1, "ClusterUnreachable", 1, false),
            (1_000, "ClusterUnreachable", 1, false),
            (1_001, "Refused", 1, false),
            (1_180, "Refused", 1, false),
            (1_181, "Refused", 1, true),
            (1_182, "Refused", 1, true),
            (1_183, "Refused", 2, false),
        ] {
            let before = stored.clone();
            set(&mut stored, "Ready", false, reason, "", Some(generation));
            set_or_remove(&mut stored, "Stalled", false, reason, "", Some(generation));
            stamp_dependent(&mut stored, &before, Timestamp::from_second(seconds).unwrap());
            assert_eq!(is_true(&stored, "Stalled"), is_stalled, "at {seconds} s");
            assert!(seconds != 1_182 || stored == before, "a lasting stall causes no write");
        }
    }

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
