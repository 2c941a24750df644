//! Reports, without their names, the problems of the groups and topics that the user may not describe.

use super::groups::{LagLimit, LagVerdict};
use super::{Findings, found};
use ottla_client::{BrokerReport, HiddenFindings};
use std::collections::BTreeMap;

const DETAIL: &str = "this user may not describe it";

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
        let lacks_lag = limit.is_explicit() && any(&|hidden| hidden.groups_with_unknown_lag > 0);
        // The summary, whether it is found, and whether it then fails the check.
        let candidates = [
            ("a group is stuck in a rebalance", any(&|hidden| hidden.awaited_members > 0), true),
            (
                "the dead letters of a share group cannot be written",
                any(&|hidden| hidden.dead_letter_failures > 0),
                true,
            ),
            ("a limit of a broker blocks a share group", any(&|hidden| hidden.blocked_queues > 0), true),
            ("the topic of a queue refuses records", any(&|hidden| hidden.refusing_backlogs > 0), true),
            ("a partition has a late transaction", any(&|hidden| hidden.late_transactions > 0), true),
            ("a group is lagging", has_lag(LagVerdict::Problem), true),
            (
                "a group has missed records",
                any(&|hidden| hidden.groups_with_missed_records > 0),
                limit.is_explicit(),
            ),
            ("a group without members is lagging", has_lag(LagVerdict::Notice), false),
            (
                "a group with members has never committed an offset",
                any(&|hidden| limit.is_exceeded_by(hidden.uncommitted_age_ms)),
                false,
            ),
            ("the lag of a group is unknown", lacks_lag, false),
        ];
        for (summary, _, fails) in candidates.into_iter().filter(|(_, is_found, _)| *is_found) {
            self.add([found::hidden_finding(summary).detail(DETAIL).failing_if(fails)]);
        }
        if any(&|hidden| hidden.idle_transactions > 0) {
            self.add([found::transaction_hidden().detail("this user cannot find out whether it hangs")]);
        }
    }
}
