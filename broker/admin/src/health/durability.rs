//! Reports topics that keep acknowledged records less safely than the defaults do, and what that may have cost.

use super::{Problem, Subject, found};
use ottla_client::BrokerReport;
use ottla_client::tolerance::TopicRules;
use ottla_metadata::diagnostics::Examples;
use std::collections::BTreeMap;

/// Nothing can repair the loss, so it fails the check only for as long as its alert fires. A note then remains.
const FAILING_MS: u64 = 15 * 60_000;

pub(super) fn possible_losses(reports: &BTreeMap<i32, BrokerReport>) -> impl Iterator<Item = Problem> {
    reports.iter().filter(|(_, report)| !report.possible_losses.is_empty()).map(|(id, report)| {
        let detail = format!(
            "flush.messages is not 1 for {}, and a power loss or an unclean election has happened",
            report.possible_losses
        );
        let is_recent = report.possible_loss_age_ms < FAILING_MS;
        found::possible_loss(id).detail(detail).failing_if(is_recent).about(Subject::Topics)
    })
}

pub(super) fn weak_topics(rules: &BTreeMap<String, TopicRules>) -> Option<Problem> {
    let weak: Examples =
        rules.iter().filter(|(_, rules)| rules.is_weak).map(|(topic, _)| topic.clone()).collect();
    (weak != Examples::default()).then(|| found::topics_weak().detail(weak).about(Subject::Topics))
}
