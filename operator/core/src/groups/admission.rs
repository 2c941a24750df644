//! Checks the Groups of teams against their prefixes. The operator is a super user, so the brokers do not.

use crate::config::Properties;
use crate::group::Group;
use crate::teams::{self, Admission, Team};
use ottla_types::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};

pub(super) fn check_id(group: &Group, teams: &[Team]) -> Result<(), String> {
    match Admission::of(teams, group)? {
        Some(admission) if !admission.owns_group(group.group_id()) => {
            Err(teams::foreign_name(group.group_id(), "groupPrefixes", &admission.team.group_prefixes))
        }
        _ => Ok(()),
    }
}

/// Checks the dead-letter topic of the spec, or else the one in `current` to which the spec would copy records.
pub(super) fn check_dead_letters(group: &Group, teams: &[Team], current: &Properties) -> Result<(), String> {
    let wanted = &group.spec.config;
    let copies = wanted.get(DEAD_LETTER_COPY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let inherits = copies && !wanted.contains_key(DEAD_LETTER_TOPIC) && !manages_topic(group);
    check_topic(group, teams, if inherits { current } else { wanted })
}

/// True if the resource has set a dead-letter topic that no longer belongs to its team.
pub(super) fn has_lost_topic(group: &Group, teams: &[Team], current: &Properties) -> bool {
    manages_topic(group) && check_topic(group, teams, current).is_err()
}

fn manages_topic(group: &Group) -> bool {
    group.managed_keys().iter().any(|key| key == DEAD_LETTER_TOPIC)
}

fn check_topic(group: &Group, teams: &[Team], config: &Properties) -> Result<(), String> {
    // The brokers trim the name too.
    let topic = config.get(DEAD_LETTER_TOPIC).map_or("", |name| name.trim());
    match Admission::of(teams, group)? {
        Some(admission) if !topic.is_empty() && !admission.owns_topic(topic) => {
            let why = teams::foreign_name(topic, "topicPrefixes", &admission.team.topic_prefixes);
            Err(format!("the dead-letter topic {why}"))
        }
        _ => Ok(()),
    }
}
