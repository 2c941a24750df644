//! Reports where voters and replicas are: the losses that the cluster would not survive, and uneven loads.

use super::{Findings, Problem, problem};
use crate::text::ids;
use ottla_client::tolerance::{Tolerance, TopicRules};
use ottla_client::{Admin, BrokerReport, BrokerStatus, ClientError, ClusterStatus};
use ottla_metadata::diagnostics::{Examples, quote};
use ottla_metadata::placement::{is_allowed, overloaded};
use ottla_metadata::tolerance;
use std::collections::BTreeMap;

const REBALANCE: &str = "`ottla cluster rebalance --execute`";

impl Findings {
    /// Sorts the findings about the cluster's tolerance by their urgency.
    pub(super) fn add_tolerance(&mut self, answer: Result<Tolerance, ClientError>) {
        let unknown = "the effect of losing a zone, a broker or a disk is unknown";
        match answer {
            Ok(tolerance) => self.tolerance = Some(tolerance),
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

/// Notes the assignments that a rebalancing or more replicas would improve.
pub(super) async fn assignments(admin: &Admin, status: &ClusterStatus) -> Result<Vec<Problem>, ClientError> {
    let mut restricted = admin.topic_rules().await?;
    let weak = super::durability::weak_topics(&restricted);
    restricted.retain(|_, rules| !rules.racks.is_empty());
    // The leaders may be uneven on purpose if topics must stay in some racks.
    if restricted.is_empty() {
        return Ok(weak.into_iter().chain(uneven_leaders(status)).collect());
    }
    let rack_of = |id: i32| status.brokers.iter().find(|broker| broker.id == id)?.rack.as_deref();
    let mut outside = Examples::default();
    for topic in admin.list_topics().await? {
        let Some(rules) = restricted.get(&topic.name) else { continue };
        let mut replicas = topic.partitions.iter().flat_map(|partition| &partition.replicas);
        if replicas.any(|id| !is_allowed(&rules.racks, rack_of(*id))) {
            outside.add(|| topic.name.clone());
        }
    }
    let notice =
        || problem("topics have replicas outside their allowed racks", outside.to_string(), REBALANCE);
    let misplaced = (outside != Examples::default()).then(notice);
    Ok(weak.into_iter().chain(misplaced).chain(empty_racks(&restricted, status)).collect())
}

/// Notes allowed racks that no broker is in, which are usually mistyped.
fn empty_racks(restricted: &BTreeMap<String, TopicRules>, status: &ClusterStatus) -> Option<Problem> {
    let is_empty = |rack: &&String| status.brokers.iter().all(|broker| broker.rack.as_ref() != Some(rack));
    let mut found = Examples::default();
    for (topic, rules) in restricted {
        for rack in rules.racks.iter().filter(is_empty) {
            found.add(|| format!("{} of topic {topic}", quote(rack)));
        }
    }
    let next = "correct ottla.placement.racks or the Topic's placement, or start brokers in these racks";
    (found != Examples::default()).then(|| problem("allowed racks have no broker", found.to_string(), next))
}

/// Notes a broker that far more partitions prefer as their leader than others.
fn uneven_leaders(status: &ClusterStatus) -> Option<Problem> {
    let brokers: Vec<&BrokerStatus> = status.brokers.iter().filter(|broker| !broker.cordoned).collect();
    // A rebalancing cannot even out the leaders during an outage.
    if brokers.iter().any(|broker| broker.fenced) {
        return None;
    }
    let counts: Vec<usize> = brokers.iter().map(|broker| broker.preferred_leaders).collect();
    let busiest = brokers[overloaded(&counts)?];
    Some(problem(
        "the preferred leaders are uneven",
        format!("broker {} has {} of {}", busiest.id, busiest.preferred_leaders, status.partitions.total),
        REBALANCE,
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
