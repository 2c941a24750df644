//! Raises the feature levels of a cluster that an earlier release has left below the lowest supported ones.
//!
//! Until then, the controller decides nothing, because a broker of that release could not read the records. It raises
//! the levels once it knows that no such broker runs, and otherwise makes the nodes of this build exit.

use super::{Controller, ControllerResult, RegisterBroker, Reply, Request};
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::feature;
use ottla_types::{ApiError, BrokerId, ErrorCode};
use std::collections::BTreeSet;

/// What this controller has heard from the nodes of an outdated cluster.
#[derive(Debug, Default)]
pub(super) struct Migration {
    /// The nodes that have asked to register with this build.
    upgraded: BTreeSet<BrokerId>,
    /// A node that runs an earlier release.
    running: Option<BrokerId>,
}

impl Controller {
    /// Handles a request while the image is outdated.
    pub(super) fn migrate(&mut self, now_ms: u64, request: Request) -> ControllerResult {
        match request {
            // This precedes a registration, and writes only records that the release of the logs has known.
            Request::ReportLogs(report) => self.report_logs(&report),
            Request::RegisterBroker(request) if is_of_this_build(&request) => {
                self.migration.upgraded.insert(request.broker_id);
                match self.may_raise_levels(now_ms) {
                    Ok(true) => self.raise_levels(now_ms, request),
                    Ok(false) => ControllerResult::reply(Reply::Unavailable),
                    Err(error) => ControllerResult::reply(Reply::RegisterBroker(Err(error))),
                }
            }
            Request::RegisterBroker(RegisterBroker { broker_id, .. }) => {
                self.migration.running = Some(broker_id);
                ControllerResult::reply(Reply::Unavailable)
            }
            // A node of this build sends none before its registration.
            Request::BrokerHeartbeat(heartbeat) => {
                self.migration.running = Some(heartbeat.broker_id);
                ControllerResult::reply(Reply::Unavailable)
            }
            _ => ControllerResult::reply(Reply::Unavailable),
        }
    }

    /// False while a node that was last known to run has neither been upgraded nor been silent for a session.
    fn may_raise_levels(&self, now_ms: u64) -> Result<bool, ApiError> {
        let refusal = |message: String| Err(ApiError::new(ErrorCode::InvalidRegistration, message));
        if let Some(id) = self.migration.running {
            let remedy = feature::UPGRADE_REMEDY;
            return refusal(format!("Broker {id} runs an earlier release at low feature levels. {remedy}"));
        }
        let dormant = self.image.acls().dormant();
        if !dormant.is_empty() {
            let acls: Examples = dormant.iter().map(ToString::to_string).collect();
            return refusal(format!(
                "These ACLs for networks match no client so far, and would take effect with this release: {acls}. \
                 Start the earlier release, and delete them. Create those that you want after the upgrade."
            ));
        }
        Ok(self.image.brokers().values().all(|node| {
            node.fenced
                || self.migration.upgraded.contains(&node.id)
                || !self.sessions.is_valid(node.id, now_ms, &self.config)
        }))
    }

    /// Raises the levels in one batch with the first registration.
    fn raise_levels(&mut self, now_ms: u64, request: RegisterBroker) -> ControllerResult {
        let mut draft = self.draft();
        for level in feature::outdated(|name| self.image.feature(name)) {
            draft.push(level);
        }
        let mut records = self.finish(draft, Reply::Done).records;
        let registered = self.register_broker(now_ms, request);
        records.extend(registered.records);
        ControllerResult { records, reply: registered.reply }
    }
}

/// No earlier release refuses the levels that this build has left behind.
fn is_of_this_build(request: &RegisterBroker) -> bool {
    let lowest_of =
        |name: &str| request.features.iter().find(|range| range.name == name).map_or(0, |range| range.min);
    feature::outdated(lowest_of).is_empty()
}
