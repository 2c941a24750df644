//! Checks the Groups of teams against their prefixes. The operator is a super user, so the brokers do not.

use super::settings;
use crate::config::Properties;
use crate::group::Group;
use crate::teams::{self, Admission, Team};
use ottla_types::acl::Operation;
use ottla_types::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, FILTER, TOPICS};

pub(super) fn check_id(group: &Group, teams: &[Team]) -> Result<(), String> {
    match Admission::of(teams, group)? {
        Some(admission) if !admission.owns_group(group.group_id()) => {
            Err(teams::foreign_name(group.group_id(), "groupPrefixes", &admission.team.group_prefixes))
        }
        _ => Ok(()),
    }
}

/// Checks both ends of the brokers' copying: the declared topics and the dead-letter topic. An end that someone
/// else has set in `current` counts if the spec decides what is copied from or to it.
pub(super) fn check_topics(
    group: &Group,
    teams: &[Team],
    wanted: &Properties,
    current: &Properties,
) -> Result<(), String> {
    let Some(admission) = Admission::of(teams, group)? else { return Ok(()) };
    let inherits = |key: &str| !wanted.contains_key(key) && !manages(group, key);
    let copies = wanted.get(DEAD_LETTER_COPY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    check_dead_letter_topic(admission, if copies && inherits(DEAD_LETTER_TOPIC) { current } else { wanted })?;
    let reads = copies || wanted.contains_key(FILTER) || settings::dead_letter_topic(wanted).is_some();
    check_declared_topics(admission, if reads && inherits(TOPICS) { current } else { wanted })
}

/// The settings in which the resource has named a topic that its team may no longer use.
pub(super) fn lost_keys(group: &Group, teams: &[Team], current: &Properties) -> Vec<&'static str> {
    let Ok(Some(admission)) = Admission::of(teams, group) else { return Vec::new() };
    let checks = [
        (DEAD_LETTER_TOPIC, check_dead_letter_topic(admission, current)),
        (TOPICS, check_declared_topics(admission, current)),
    ];
    let lost = checks.into_iter().filter(|(key, result)| result.is_err() && manages(group, key));
    lost.map(|(key, _)| key).collect()
}

fn manages(group: &Group, key: &str) -> bool {
    group.managed_keys().iter().any(|managed| managed == key)
}

fn check_dead_letter_topic(admission: Admission<'_>, config: &Properties) -> Result<(), String> {
    let foreign = settings::dead_letter_topic(config).filter(|topic| !admission.owns_topic(topic));
    let Some(topic) = foreign else { return Ok(()) };
    let why = teams::foreign_name(topic, "topicPrefixes", &admission.team.topic_prefixes);
    Err(format!("the dead-letter topic {why}"))
}

fn check_declared_topics(admission: Admission<'_>, config: &Properties) -> Result<(), String> {
    let foreign =
        settings::declared_topics(config).find(|topic| !admission.may_use_topic(topic, Operation::Read));
    let Some(topic) = foreign else { return Ok(()) };
    let why = teams::foreign_name(topic, "topicPrefixes", &admission.team.topic_prefixes);
    Err(format!("the team has no grant to read the queue's topic, and {why}"))
}
