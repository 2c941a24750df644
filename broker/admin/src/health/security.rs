//! The findings in the brokers' certificates and in the ACLs.

use super::{Problem, problem};
use ottla_client::BrokerReport;
use ottla_core::metadata::feature::{METADATA_VERSION, NETWORK_ACLS};
use std::collections::BTreeMap;

pub(super) fn tls_problems(id: i32, report: &BrokerReport) -> impl Iterator<Item = Problem> {
    report.tls_problems.iter().map(move |(listener, cause)| {
        problem(
            format!("listener {listener} of broker {id} has a problem with its certificates"),
            cause,
            "correct the file before the broker restarts; see docs/security/tls.md#renew-certificates",
        )
    })
}

pub(super) fn acl_notices(reports: &BTreeMap<i32, BrokerReport>) -> impl Iterator<Item = Problem> {
    let dormant = reports.values().find(|report| !report.dormant_acls.is_empty()).map(|report| {
        problem(
            format!("ACLs for networks have no effect until {METADATA_VERSION} is {NETWORK_ACLS}"),
            &report.dormant_acls,
            "check them before you raise the level; `ottla cluster features` lists them all",
        )
    });
    let ineffective = reports.values().find(|report| !report.ineffective_acls.is_empty()).map(|report| {
        problem(
            "the host of some ACLs matches no client",
            &report.ineffective_acls,
            "replace it by an IP address or a network; `ottla acl list`",
        )
    });
    dormant.into_iter().chain(ineffective)
}
