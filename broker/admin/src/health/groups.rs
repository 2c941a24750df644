//! Finds the groups that are stuck, behind or not watched, and those that have missed records.

use super::{Findings, Problem, Subject, all_about, found};
use crate::text::{count, shell_word};
use crate::time::format_duration;
use ottla_client::{AwaitedMember, BrokerReport, GroupReport};
use ottla_metadata::diagnostics::{Examples, quote};
use ottla_types::share::REDRIVE_GROUP_SUFFIX;
use std::collections::BTreeMap;

const DEFAULT_MAX_LAG_SECONDS: u32 = 600;

/// Judges the lag of a group, by the seconds that the caller allows, if it has set a limit.
#[derive(Clone, Copy)]
pub(super) struct LagLimit(pub Option<u32>);

#[derive(PartialEq, Eq)]
pub(super) enum LagVerdict {
    Tolerated,
    Notice,
    Problem,
}

impl LagLimit {
    /// A stopped consumer is only a notice, unless the caller has set a limit. The age of a share group is that
    /// of its oldest due job, so delayed and paused jobs are tolerated however many they are.
    pub fn judge(self, lag_ms: Option<i64>, has_members: bool) -> LagVerdict {
        if !self.is_exceeded_by(lag_ms) {
            LagVerdict::Tolerated
        } else if has_members || self.is_explicit() {
            LagVerdict::Problem
        } else {
            LagVerdict::Notice
        }
    }

    pub fn is_exceeded_by(self, age_ms: Option<i64>) -> bool {
        let limit_seconds = i64::from(self.0.unwrap_or(DEFAULT_MAX_LAG_SECONDS));
        age_ms.is_some_and(|age_ms| age_ms / 1000 > limit_seconds)
    }

    /// A caller that has set a limit must also learn where it could not be checked.
    pub const fn is_explicit(self) -> bool {
        self.0.is_some()
    }
}

impl Findings {
    pub(super) fn add_groups(&mut self, reports: &BTreeMap<i32, BrokerReport>, limit: LagLimit) {
        for report in reports.values() {
            self.add(report.awaited_members.chunk_by(|a, b| a.group == b.group).map(stuck_rebalance));
        }
        for (broker, report) in reports {
            let failures = report.dead_letter_failures.iter();
            self.add(failures.map(|(group, cause)| failing_dead_letters(*broker, group, cause)));
            self.add(report.blocked_queues.iter().map(|(group, cause)| blocked_queue(*broker, group, cause)));
        }
        self.add(reports.values().flat_map(|report| &report.paused_queues).map(paused_queue));
        let mut stopped = Vec::new();
        for group in reports.values().flat_map(|report| &report.groups) {
            match limit.judge(group.lag_ms, group.members > 0) {
                // Deleting such a group before the brokers have taken over its offsets would repeat finished jobs.
                _ if group.members == 0 && group.group.ends_with(REDRIVE_GROUP_SUFFIX) => continue,
                LagVerdict::Tolerated => continue,
                LagVerdict::Notice => stopped.push(group),
                LagVerdict::Problem => self.add([lagging(group)]),
            }
            self.lagging_groups.push(group.group.clone());
        }
        self.add(all_about(stopped_consumers(&stopped), Subject::Groups));
        self.add(never_committed(reports, limit));
        let missed = reports.values().flat_map(|report| &report.groups).filter_map(missed_records);
        let unmeasured = reports.iter().filter_map(|(id, report)| left_out(*id, report));
        // These contradict any limit on the lag, or leave it unchecked.
        self.add(missed.chain(unmeasured).map(|found| found.failing_if(limit.is_explicit())));
        if limit.is_explicit() {
            self.add(all_about(unknown_lag(reports), Subject::Groups));
        }
    }
}

fn age(age_ms: Option<i64>) -> String {
    age_ms.map_or_else(|| "an unknown time".to_owned(), |age_ms| format_duration(age_ms.unsigned_abs()))
}

fn stuck_rebalance(members: &[AwaitedMember]) -> Problem {
    let group = &members[0].group;
    let names: Examples = members.iter().map(|member| member.description.clone()).collect();
    found::rebalance_stuck(quote(group), shell_word(group, "GROUP"))
        .detail(format!("it has waited {} for member {names}", format_duration(members[0].waited_ms)))
        .about(Subject::Group(group.clone()))
}

fn failing_dead_letters(broker: i32, group: &str, cause: &str) -> Problem {
    found::dead_letters_fail(broker, format!("share group {}", quote(group)))
        .detail(cause)
        .about(Subject::Group(group.to_owned()))
}

fn blocked_queue(broker: i32, group: &str, cause: &str) -> Problem {
    found::queue_blocked(format!("broker {broker}"), quote(group), shell_word(group, "GROUP"))
        .detail(cause)
        .about(Subject::Group(group.to_owned()))
}

fn paused_queue((group, jobs): &(String, u64)) -> Problem {
    found::queue_paused(quote(group), shell_word(group, "QUEUE"))
        .detail(format!("it holds {}", count(*jobs as usize, "job")))
        .about(Subject::Group(group.clone()))
}

fn lagging(group: &GroupReport) -> Problem {
    let records = group.lag.map_or_else(String::new, |records| count(records as usize, "record") + " and ");
    found::consumer_lag(quote(&group.group), shell_word(&group.group, "GROUP"))
        .detail(format!("{records}{} behind, with {}", age(group.lag_ms), count(group.members, "member")))
        .about(Subject::Group(group.group.clone()))
}

fn missed_records(group: &GroupReport) -> Option<Problem> {
    let records = usize::try_from(group.missed_records).ok().filter(|records| *records > 0)?;
    let mut detail = format!("retention has deleted {} that it had not read", count(records, "record"));
    let mut listed = 0;
    for (topic, partition, first, last) in &group.missed_ranges {
        detail += &format!("; offsets {first} to {last} of {topic}-{partition}");
        listed += last - first + 1;
    }
    if (1..group.missed_records).contains(&listed) {
        detail += "; and more in other partitions";
    }
    let found = found::records_missed(quote(&group.group), shell_word(&group.group, "GROUP"));
    Some(found.detail(detail).about(Subject::Group(group.group.clone())))
}

fn stopped_consumers(groups: &[&GroupReport]) -> Option<Problem> {
    let furthest = groups.iter().max_by_key(|group| group.lag_ms)?;
    let names: Examples = groups.iter().map(|group| quote(&group.group)).collect();
    let verb = if groups.len() == 1 { "is" } else { "are" };
    let found =
        found::groups_stopped(count(groups.len(), "group"), verb, shell_word(&furthest.group, "GROUP"));
    Some(found.detail(format!("{names}, by up to {}", age(furthest.lag_ms))))
}

/// Only a notice, because such a consumer may have begun at the end, or may store its offsets elsewhere.
fn never_committed(reports: &BTreeMap<i32, BrokerReport>, limit: LagLimit) -> Option<Problem> {
    let all = reports.values().flat_map(|report| &report.groups);
    let groups: Vec<_> = all.filter(|group| limit.is_exceeded_by(group.uncommitted_age_ms)).collect();
    let oldest = groups.iter().max_by_key(|group| group.uncommitted_age_ms)?;
    let names: Examples = groups.iter().map(|group| quote(&group.group)).collect();
    let (verb, subject) = if groups.len() == 1 {
        ("has", Subject::Group(oldest.group.clone()))
    } else {
        ("have", Subject::Groups)
    };
    let found =
        found::groups_never_committed(count(groups.len(), "group"), verb, shell_word(&oldest.group, "GROUP"));
    let detail =
        format!("{names}, although records have waited for up to {}", age(oldest.uncommitted_age_ms));
    Some(found.detail(detail).about(subject))
}

fn left_out(broker: i32, report: &BrokerReport) -> Option<Problem> {
    let detail = format!("its limits leave out {}", count(report.groups_left_out, "group"));
    (report.groups_left_out > 0).then(|| found::groups_left_out(broker).detail(detail))
}

fn unknown_lag(reports: &BTreeMap<i32, BrokerReport>) -> Option<Problem> {
    let groups = || reports.values().flat_map(|report| &report.groups_with_unknown_lag);
    let first = groups().next()?;
    let names: Examples = groups().map(|group| quote(group)).collect();
    let found = found::lag_unknown(count(groups().count(), "group"), shell_word(first, "GROUP"));
    Some(found.detail(format!("a partition has no valid committed offset or no leader for {names}")))
}
