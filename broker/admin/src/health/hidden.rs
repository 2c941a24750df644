//! Reports, without their names, the problems of the groups and topics that the user may not describe.

use super::groups::{LagLimit, LagVerdict};
use super::{Findings, problem};
use ottla_client::{BrokerReport, HiddenFindings};
use std::collections::BTreeMap;

const DETAIL: &str = "this user may not describe it";
const NEXT: &str = "repeat the check as a user who may describe all groups and topics";

impl Findings {
    pub(super) fn add_hidden(&mut self, reports: &BTreeMap<i32, BrokerReport>, limit: LagLimit) {
        let any =
            |test: &dyn Fn(&HiddenFindings) -> bool| reports.values().any(|report| test(&report.hidden));
        let has_lag = |verdict: LagVerdict| {
            any(&|hidden| {
                limit.judge(hidden.running_lag_ms, true) == verdict
                    || limit.judge(hidden.stopped_lag_ms, false) == verdict
            })
        };
        let candidates = [
            ("a group is stuck in a rebalance", any(&|hidden| hidden.awaited_members > 0)),
            (
                "the dead letters of a share group cannot be written",
                any(&|hidden| hidden.dead_letter_failures > 0),
            ),
            ("a limit of a broker blocks a share group", any(&|hidden| hidden.blocked_queues > 0)),
            ("the topic of a queue refuses records", any(&|hidden| hidden.refusing_backlogs > 0)),
            ("a partition has a late transaction", any(&|hidden| hidden.late_transactions > 0)),
            ("a group is lagging", has_lag(LagVerdict::Problem)),
        ];
        for (summary, _) in candidates.into_iter().filter(|(_, is_found)| *is_found) {
            self.problems.push(problem(summary, DETAIL, NEXT));
        }
        if any(&|hidden| hidden.groups_with_missed_records > 0) {
            self.failing_if_explicit(limit).push(problem("a group has missed records", DETAIL, NEXT));
        }
        if has_lag(LagVerdict::Notice) {
            self.notices.push(problem("a group without members is lagging", DETAIL, NEXT));
        }
        if limit.is_explicit() && any(&|hidden| hidden.groups_with_unknown_lag > 0) {
            self.notices.push(problem("the lag of a group is unknown", DETAIL, NEXT));
        }
        if any(&|hidden| hidden.idle_transactions > 0) {
            self.notices.push(problem(
                "an idle transaction cannot be checked",
                "this user cannot find out whether it hangs",
                "repeat the check as a user who may read all topics, and describe all transactional ids",
            ));
        }
    }
}
