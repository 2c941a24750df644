//! The batches that topics allow and brokers cannot receive. A producer of one sees only a timeout.

use super::{Findings, problem};
use ottla_client::BrokerReport;
use std::collections::BTreeMap;

const REMEDY: &str = "lower max.message.bytes and the producers' max.request.size, or give the brokers more memory \
    or a higher socket.request.max.bytes; see docs/reference/limits.md";

impl Findings {
    /// A refusal is a problem only if a topic allows such a size. Otherwise it is the mistake of one client.
    pub(super) fn add_request_sizes(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        let limits = reports.iter().filter_map(|(id, report)| Some((id, report.request_limit.as_ref()?)));
        let Some((id, limit)) = limits.max_by_key(|(_, limit)| limit.refused_bytes) else { return };
        let mut details = Vec::new();
        if let Some(bytes) = limit.refused_bytes {
            details.push(format!("it has just closed a connection that sent {bytes} bytes"));
        }
        if !limit.topics.is_empty() {
            details.push(format!("max.message.bytes is higher in {}", limit.topics));
        }
        let fails_clients = limit.refused_bytes.is_some() && !limit.topics.is_empty();
        let findings = if fails_clients { &mut self.problems } else { &mut self.notices };
        let summary = format!("broker {id} cannot receive requests above {} bytes", limit.max_bytes);
        findings.push(problem(summary, details.join(", and "), REMEDY.to_owned()));
    }
}
