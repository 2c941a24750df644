//! The limits that brokers are about to reach, or have reached.

use super::{Findings, problem};
use ottla_client::BrokerReport;
use std::collections::BTreeMap;

impl Findings {
    pub(super) fn add_near_limits(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        for (id, report) in reports {
            for limit in &report.near_limits {
                let is_reached = limit.fails_clients || limit.has_refused || limit.used_percent >= 100;
                let state = if is_reached { "has reached" } else { "is near" };
                let refusal =
                    if limit.has_refused { ", and it has refused something in the last minute" } else { "" };
                let finding = problem(
                    format!("broker {id} {state} its limit for {}", limit.name),
                    format!("{}% of it is in use now{refusal}", limit.used_percent),
                    format!("{}; see docs/reference/limits.md", limit.remedy),
                );
                let findings = if limit.fails_clients { &mut self.problems } else { &mut self.notices };
                findings.push(finding);
            }
        }
    }
}
