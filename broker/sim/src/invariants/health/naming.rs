//! Decides by their text, as an administrator would, whether the problems of a check explain a failure.

use super::KnownCause;
use crate::scenario::Cause;
use ottla_types::BrokerId;
use std::collections::BTreeSet;

/// The words for a broker that is stopped, or that the controller has given up.
const DOWN: &[&str] = &["is fenced", "does not respond", "no active controller", "is cut off"];

/// The part of the cluster on which a client's work depends.
#[derive(Debug)]
pub(super) enum Scope<'a> {
    Partition { name: String, brokers: &'a BTreeSet<BrokerId> },
    Cluster,
}

impl Scope<'_> {
    pub(super) fn is_named_in(&self, problems: &[String]) -> bool {
        problems.iter().any(|problem| is_possible_cause(problem) && self.is_touched_by(problem))
    }

    fn is_touched_by(&self, problem: &str) -> bool {
        let Self::Partition { name, brokers } = self else { return true };
        let words: Vec<&str> = problem.split([' ', ',', ':']).collect();
        let is_of_cluster = problem.starts_with("the cluster") || problem.starts_with("the bootstrap broker");
        // A long list of partitions ends in "and 7 more".
        let names_partition = words.contains(&name.as_str()) || problem.ends_with(" more");
        let names_broker = words.array_windows().any(|[noun, id]| {
            *noun == "broker" && id.parse().is_ok_and(|id| brokers.contains(&BrokerId(id)))
        });
        is_of_cluster || names_partition || names_broker
    }
}

/// Clients are served in spite of a missing replica, and a lagging group is an effect.
fn is_possible_cause(problem: &str) -> bool {
    !problem.contains(" under-replicated") && !problem.contains(" is lagging")
}

pub(super) fn names_cause(problems: &[String], known: KnownCause) -> bool {
    let of_cause = match known.cause {
        Cause::Killed | Cause::Paused | Cause::Isolated | Cause::WithoutMetadata => DOWN,
        Cause::HiddenFromClients => &["does not respond"],
        Cause::BrokenLinks => {
            &["cannot connect to broker", "is fenced", "no active controller", "is cut off"]
        }
        Cause::FullDisks => &["is full"],
        Cause::FailedDirectories => &["is offline"],
        Cause::NoDescriptors => &["file descriptors"],
    };
    let of_exit = if known.has_stopped_a_broker { DOWN } else { &[] };
    problems.iter().any(|problem| of_cause.iter().chain(of_exit).any(|words| problem.contains(words)))
}
