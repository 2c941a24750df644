//! The limits that brokers are about to reach, or have reached.

use super::{Findings, problem};
use ottla_client::BrokerReport;
use std::collections::BTreeMap;

impl Findings {
    pub(super) fn add_near_limits(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        for (id, report) in reports {
            for limit in &report.near_limits {
                let state = if limit.fails_clients || limit.has_refused { "has reached" } else { "is near" };
                let finding = problem(
                    format!("broker {id} {state} its limit for {}", limit.name),
                    format!("{}% of it is in use now", limit.used_percent),
                    format!("{}; see docs/reference/limits.md", limit.remedy),
                );
                let findings = if limit.fails_clients { &mut self.problems } else { &mut self.notices };
                findings.push(finding);
            }
        }
    }
}
