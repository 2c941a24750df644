//! Reports where voters and replicas are: the losses that the cluster would not survive, and uneven loads.

use super::{Findings, Problem, found};
use crate::text::ids;
use ottla_client::tolerance::{Tolerance, TopicRules};
use ottla_client::{Admin, BrokerReport, BrokerStatus, ClientError, ClusterStatus};
use ottla_metadata::diagnostics::{Examples, quote};
use ottla_metadata::placement::{is_allowed, overloaded};
use ottla_metadata::tolerance;
use std::collections::BTreeMap;

impl Findings {
    /// Sorts the findings about the cluster's tolerance by their urgency.
    pub(super) fn add_tolerance(&mut self, answer: Result<Tolerance, ClientError>) {
        match answer {
            Ok(tolerance) => self.tolerance = Some(tolerance),
            Err(error) => self.add([found::tolerance_unknown().detail(error)]),
        }
        for risk in tolerance::findings(self.tolerance.iter().flat_map(|tolerance| &tolerance.risks)) {
            let found = found::loss_not_tolerated(risk.summary, risk.remedy).detail(risk.detail);
            if !risk.cause.is_fault() && risk.cause.is_by_design() {
                self.limits.push(found);
            } else {
                self.add([found.failing_if(risk.cause.is_fault())]);
            }
        }
        self.add(self.tolerance.as_ref().and_then(missing_racks));
    }
}

fn missing_racks(tolerance: &Tolerance) -> Option<Problem> {
    if tolerance.zones.is_empty() || tolerance.without_rack.is_empty() {
        return None;
    }
    let detail = "other brokers have a rack, and those without one are assumed to share a zone of their own";
    Some(found::rack_unknown(ids(&tolerance.without_rack)).detail(detail))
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
    let misplaced = (outside != Examples::default()).then(|| found::replicas_outside_racks().detail(outside));
    Ok(weak.into_iter().chain(misplaced).chain(empty_racks(&restricted, status)).collect())
}

/// Notes allowed racks that no broker is in, which are usually mistyped.
fn empty_racks(restricted: &BTreeMap<String, TopicRules>, status: &ClusterStatus) -> Option<Problem> {
    let is_empty = |rack: &&String| status.brokers.iter().all(|broker| broker.rack.as_ref() != Some(rack));
    let mut empty = Examples::default();
    for (topic, rules) in restricted {
        for rack in rules.racks.iter().filter(is_empty) {
            empty.add(|| format!("{} of topic {topic}", quote(rack)));
        }
    }
    (empty != Examples::default()).then(|| found::racks_empty().detail(empty))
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
    let detail =
        format!("broker {} has {} of {}", busiest.id, busiest.preferred_leaders, status.partitions.total);
    Some(found::leaders_uneven().detail(detail))
}

/// Notes a log directory that has far more replicas than the others of its broker.
pub(super) fn uneven_directories(id: i32, report: &BrokerReport) -> Option<Problem> {
    let counts: Vec<usize> = report.directory_replicas.iter().map(|(_, replicas)| *replicas).collect();
    let (path, replicas) = &report.directory_replicas[overloaded(&counts)?];
    let detail = format!("{path} has {replicas} of {} replicas", counts.iter().sum::<usize>());
    Some(found::directories_uneven(id).detail(detail))
}
