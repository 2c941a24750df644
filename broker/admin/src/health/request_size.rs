//! The batches that topics allow and brokers cannot receive. A producer of one sees only a timeout.

use super::{Problem, found};
use ottla_client::BrokerReport;
use std::collections::BTreeMap;

/// A refusal is a problem only if a topic allows such a size. Otherwise it is the mistake of one client.
pub(super) fn check(reports: &BTreeMap<i32, BrokerReport>) -> Option<Problem> {
    let limits = reports.iter().filter_map(|(id, report)| Some((id, report.request_limit.as_ref()?)));
    let (id, limit) = limits.max_by_key(|(_, limit)| limit.refused_bytes)?;
    let mut details = Vec::new();
    if let Some(bytes) = limit.refused_bytes {
        details.push(format!("it has just closed a connection that sent {bytes} bytes"));
    }
    if !limit.topics.is_empty() {
        details.push(format!("max.message.bytes is higher in {}", limit.topics));
    }
    let fails_clients = limit.refused_bytes.is_some() && !limit.topics.is_empty();
    Some(
        found::request_too_large(id, limit.max_bytes)
            .detail(details.join(", and "))
            .failing_if(fails_clients),
    )
}
