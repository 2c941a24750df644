//! The findings in the nodes' certificates and signing keys, and in the ACLs.

use super::{Problem, found};
use ottla_client::{BrokerReport, ClusterStatus};
use std::collections::BTreeMap;

pub(super) fn problems(status: &ClusterStatus, reports: &BTreeMap<i32, BrokerReport>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for id in &status.controllers_with_tls_problems {
        problems.push(found::controller_certificates(id).detail("its log names the file and the cause"));
    }
    for (id, report) in reports {
        for (listener, cause) in &report.tls_problems {
            problems.push(found::certificate_reload_fails(listener, id).detail(cause));
        }
        for listener in &report.listeners_without_signing_keys {
            problems.push(
                found::signing_keys_missing(listener, id)
                    .detail("it has no signing key of the identity provider"),
            );
        }
    }
    problems
}

pub(super) fn notices(reports: &BTreeMap<i32, BrokerReport>) -> impl Iterator<Item = Problem> {
    let ineffective = reports.values().map(|report| &report.ineffective_acls).find(|acls| !acls.is_empty());
    let stale = reports.iter().find_map(|(id, report)| {
        let listener = report.listeners_with_stale_signing_keys.first()?;
        Some(found::signing_keys_stale(listener, id).detail("only tokens with a known key can log in"))
    });
    ineffective.map(|acls| found::acls_ineffective().detail(acls)).into_iter().chain(stale)
}
