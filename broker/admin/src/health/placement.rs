//! Reports where voters and replicas are: the losses that the cluster would not survive, and uneven loads.

use super::{Findings, Problem, problem};
use crate::text::ids;
use ottla_client::tolerance::Tolerance;
use ottla_client::{Admin, BrokerReport, BrokerStatus, ClientError, ClusterStatus};
use ottla_core::placement::overloaded;
use ottla_core::tolerance;

impl Findings {
    /// Sorts the findings about the cluster's tolerance by their urgency.
    pub(super) fn add_tolerance(&mut self, answer: Result<Option<Tolerance>, ClientError>) {
        let unknown = "the effect of losing a zone, a broker or a disk is unknown";
        match answer {
            Ok(Some(tolerance)) => self.tolerance = Some(tolerance),
            Ok(None) => {
                self.notices.push(problem(unknown, "a broker runs an older version", "finish the upgrade"))
            }
            Err(error) => self.problems.push(problem(unknown, error.to_string(), "`ottla cluster quorum`")),
        }
        for found in tolerance::findings(self.tolerance.iter().flat_map(|tolerance| &tolerance.risks)) {
            let list = if found.cause.is_fault() {
                &mut self.problems
            } else if found.cause.is_by_design() {
                &mut self.limits
            } else {
                &mut self.notices
            };
            list.push(problem(found.summary, found.detail, found.remedy));
        }
        self.notices.extend(self.tolerance.as_ref().and_then(missing_racks));
    }
}

fn missing_racks(tolerance: &Tolerance) -> Option<Problem> {
    if tolerance.zones.is_empty() || tolerance.without_rack.is_empty() {
        return None;
    }
    Some(problem(
        format!("the zone of broker {} is unknown", ids(&tolerance.without_rack)),
        "other brokers have a rack, and those without one are assumed to share a zone of their own",
        "set broker.rack, and restart the broker",
    ))
}

/// Notes a broker that far more partitions prefer as their leader than others.
pub(super) async fn uneven_leaders(admin: &Admin, status: &ClusterStatus) -> Option<Problem> {
    let brokers: Vec<&BrokerStatus> = status.brokers.iter().filter(|broker| !broker.cordoned).collect();
    let counts: Vec<usize> = brokers.iter().map(|broker| broker.preferred_leaders).collect();
    let busiest = brokers[overloaded(&counts)?];
    // A rebalancing cannot even out the leaders during an outage, or if topics must stay in some racks.
    let rules = admin.topic_rules().await.ok().flatten();
    let has_restrictions = rules.iter().flat_map(|rules| rules.values()).any(|rules| !rules.racks.is_empty());
    if has_restrictions || brokers.iter().any(|broker| broker.fenced) {
        return None;
    }
    Some(problem(
        "the preferred leaders are uneven",
        format!("broker {} has {} of {}", busiest.id, busiest.preferred_leaders, status.partitions.total),
        "`ottla cluster rebalance --execute`",
    ))
}

/// Notes a log directory that has far more replicas than the others of its broker.
pub(super) fn uneven_directories(id: i32, report: &BrokerReport) -> Option<Problem> {
    let counts: Vec<usize> = report.directory_replicas.iter().map(|(_, replicas)| *replicas).collect();
    let (path, replicas) = &report.directory_replicas[overloaded(&counts)?];
    Some(problem(
        format!("the log directories of broker {id} are uneven"),
        format!("{path} has {replicas} of {} replicas", counts.iter().sum::<usize>()),
        format!("`ottla cluster balance-dirs --broker {id} --execute`"),
    ))
}
