//! The limits that brokers are about to reach, or have reached.

use super::{Findings, Problem, found};
use ottla_client::{BrokerReport, NearLimit};
use std::collections::BTreeMap;

impl Findings {
    /// Brokers usually fill up together, so those in the same state share one finding.
    pub(super) fn add_near_limits(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        let mut alike: BTreeMap<_, BTreeMap<i32, &NearLimit>> = BTreeMap::new();
        for (id, report) in reports {
            for limit in &report.near_limits {
                alike
                    .entry((&limit.name, is_reached(limit), limit.fails_clients))
                    .or_default()
                    .insert(*id, limit);
            }
        }
        self.add(alike.values().filter_map(describe));
    }
}

const fn is_reached(limit: &NearLimit) -> bool {
    limit.fails_clients || limit.has_refused || limit.used_percent >= 100
}

fn describe(by_broker: &BTreeMap<i32, &NearLimit>) -> Option<Problem> {
    let (id, fullest) = by_broker.iter().max_by_key(|(_, limit)| limit.used_percent)?;
    let state = if is_reached(fullest) { "has reached" } else { "is near" };
    let mut detail = format!("{}% of it is in use now", fullest.used_percent);
    if fullest.has_refused {
        detail += ", and it has refused something in the last minute";
    }
    let others: Vec<String> = by_broker.keys().filter(|other| *other != id).map(i32::to_string).collect();
    if !others.is_empty() {
        detail = format!("{detail}; other brokers in this state: {}", others.join(", "));
    }
    Some(
        found::limit_near(id, state, &fullest.name, &fullest.remedy)
            .detail(detail)
            .failing_if(fullest.fails_clients),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_in_the_same_state_share_a_finding() {
        let reports = [(0, 85), (1, 90), (2, 100), (3, 81)].map(|(id, used_percent)| {
            let fails_clients = used_percent == 100;
            let limit =
                NearLimit { name: "topics".to_owned(), used_percent, fails_clients, ..NearLimit::default() };
            (id, BrokerReport { near_limits: vec![limit], ..BrokerReport::default() })
        });
        let mut findings = Findings::default();
        findings.add_near_limits(&reports.into());
        assert_eq!([findings.problems.len(), findings.notices.len()], [1, 1]);
        assert_eq!(findings.notices[0].detail, "90% of it is in use now; other brokers in this state: 0, 3");
    }
}
