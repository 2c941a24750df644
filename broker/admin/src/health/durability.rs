//! Reports topics that keep acknowledged records less safely than the defaults do, and what that may have cost.

use super::{Findings, Problem, Subject, problem};
use ottla_client::BrokerReport;
use ottla_client::tolerance::TopicRules;
use ottla_metadata::diagnostics::Examples;
use std::collections::BTreeMap;

/// Ends the summary of the finding about partitions that do not sync.
pub const POSSIBLE_LOSS: &str = "may have lost acknowledged records";

/// Nothing can repair the loss, so it fails the check only for as long as its alert fires. A note then remains.
const FAILING_MS: u64 = 15 * 60_000;

impl Findings {
    pub(super) fn add_possible_losses(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        for (id, report) in reports.iter().filter(|(_, report)| !report.possible_losses.is_empty()) {
            let found = problem(
                format!("partitions on broker {id} {POSSIBLE_LOSS}"),
                format!(
                    "flush.messages is not 1 for {}, and a power loss or an unclean election has happened",
                    report.possible_losses
                ),
                "inform their owners, and see docs/troubleshoot/recovery.md#all-brokers-lost-power",
            );
            let is_recent = report.possible_loss_age_ms < FAILING_MS;
            if is_recent { &mut self.problems } else { &mut self.notices }.push(found.about(Subject::Topics));
        }
    }
}

pub(super) fn weak_topics(rules: &BTreeMap<String, TopicRules>) -> Option<Problem> {
    let weak: Examples =
        rules.iter().filter(|(_, rules)| rules.is_weak).map(|(topic, _)| topic.clone()).collect();
    let next = "`ottla topic alter TOPIC --replication-factor 3`, then `ottla config set topic/TOPIC \
                min.insync.replicas=2`; setting it to 1 accepts the risk";
    let summary = "topics from an earlier release can acknowledge records that only one disk has";
    (weak != Examples::default()).then(|| problem(summary, weak.to_string(), next).about(Subject::Topics))
}
