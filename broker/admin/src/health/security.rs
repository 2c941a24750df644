//! The findings in the nodes' certificates and signing keys, and in the ACLs.

use super::{Problem, problem};
use ottla_client::{BrokerReport, ClusterStatus};
use std::collections::BTreeMap;

const CORRECT_STORE: &str =
    "correct the file before the node restarts; see docs/security/tls.md#renew-certificates";
const CHECK_PROVIDER: &str = "check sasl.oauthbearer.jwks.endpoint.url; the broker's log has the cause";

pub(super) fn problems(status: &ClusterStatus, reports: &BTreeMap<i32, BrokerReport>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for id in &status.controllers_with_tls_problems {
        let summary = format!("controller {id} has a problem with its certificates");
        problems.push(problem(summary, "its log names the file and the cause", CORRECT_STORE));
    }
    for (id, report) in reports {
        for (listener, cause) in &report.tls_problems {
            let summary = format!("listener {listener} of broker {id} has a problem with its certificates");
            problems.push(problem(summary, cause, CORRECT_STORE));
        }
        for listener in &report.listeners_without_signing_keys {
            problems.push(problem(
                format!("listener {listener} of broker {id} refuses every token"),
                "it has no signing key of the identity provider",
                CHECK_PROVIDER,
            ));
        }
    }
    problems
}

pub(super) fn notices(reports: &BTreeMap<i32, BrokerReport>) -> impl Iterator<Item = Problem> {
    let ineffective = reports.values().find(|report| !report.ineffective_acls.is_empty()).map(|report| {
        problem(
            "the host of some ACLs matches no client",
            &report.ineffective_acls,
            "replace it by an IP address or a network; `ottla acl list`",
        )
    });
    let stale = reports.iter().find_map(|(id, report)| {
        let listener = report.listeners_with_stale_signing_keys.first()?;
        let summary = format!("listener {listener} of broker {id} cannot fetch its signing keys");
        Some(problem(summary, "only tokens with a known key can log in", CHECK_PROVIDER))
    });
    ineffective.into_iter().chain(stale)
}
