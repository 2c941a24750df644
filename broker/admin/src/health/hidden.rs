//! Reports, without their names, the problems of the groups and topics that the user may not describe.

use super::groups::lag_limit_seconds;
use super::{Findings, problem};
use ottla_client::{BrokerReport, HiddenFindings};
use std::collections::BTreeMap;

const DETAIL: &str = "this user may not describe it";
const NEXT: &str = "repeat the check as a user who may describe all groups and topics";

impl Findings {
    pub(super) fn add_hidden(&mut self, reports: &BTreeMap<i32, BrokerReport>, max_lag_seconds: Option<u32>) {
        let any =
            |test: &dyn Fn(&HiddenFindings) -> bool| reports.values().any(|report| test(&report.hidden));
        let limit_seconds = lag_limit_seconds(max_lag_seconds);
        let is_lagging = |lag_ms: Option<i64>| lag_ms.is_some_and(|lag_ms| lag_ms / 1000 > limit_seconds);
        let is_running_behind = any(&|hidden| is_lagging(hidden.running_lag_ms));
        let is_stopped_behind = any(&|hidden| is_lagging(hidden.stopped_lag_ms));
        let candidates = [
            ("a group is stuck in a rebalance", any(&|hidden| hidden.awaited_members > 0)),
            (
                "the dead letters of a share group cannot be written",
                any(&|hidden| hidden.dead_letter_failures > 0),
            ),
            ("a partition has a late transaction", any(&|hidden| hidden.late_transactions > 0)),
            ("a group is lagging", is_running_behind || is_stopped_behind && max_lag_seconds.is_some()),
        ];
        for (summary, _) in candidates.into_iter().filter(|(_, is_found)| *is_found) {
            self.problems.push(problem(summary, DETAIL, NEXT));
        }
        if is_stopped_behind && max_lag_seconds.is_none() {
            self.notices.push(problem("a group without members is lagging", DETAIL, NEXT));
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
