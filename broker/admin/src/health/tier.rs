//! The problems of tiered storage.

use super::{Findings, Problem, Subject, all_about, problem};
use crate::time::format_duration;
use ottla_client::BrokerReport;
use ottla_client::tier::TierReport;
use std::collections::BTreeMap;

const GUIDE: &str = "see docs/troubleshoot/tiered-storage.md";

impl Findings {
    pub(super) fn add_tiers(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        let tiers = || reports.iter().filter_map(|(id, report)| Some((*id, report.tier.as_ref()?)));
        for (id, tier) in tiers() {
            self.problems.extend(all_about(problems(id, tier), Subject::Broker(id)));
        }
        if tiers().any(|(_, tier)| tier.awaits_restore) {
            let detail = "it creates no topics until the restore has finished";
            self.problems.push(problem(
                "the cluster waits to be restored from its bucket",
                detail,
                "`ottla cluster restore`",
            ));
        } else if let Some(reason) = tiers().find_map(|(_, tier)| tier.read_only_reason.as_ref()) {
            let soonest = tiers().filter_map(|(_, tier)| tier.seconds_until_full).min();
            self.problems.push(problem(
                "the cluster only reads its bucket, and uploads nothing",
                format!("{reason}; {}", forecast(soonest)),
                format!("nothing, in a drill; otherwise `ottla cluster take-over` shows what a takeover costs; {GUIDE}"),
            ));
        }
    }
}

fn forecast(seconds_until_full: Option<u64>) -> String {
    match seconds_until_full {
        Some(seconds) => {
            format!("at the present rate, the disks last {}", format_duration(seconds.saturating_mul(1_000)))
        }
        None => "how long the disks last is unknown, because no growth of a tiered log has been measured"
            .to_owned(),
    }
}

fn problems(id: i32, tier: &TierReport) -> Vec<Problem> {
    let forecast = forecast(tier.seconds_until_full);
    let mut problems = Vec::new();
    for (partition, damage) in &tier.damaged {
        let next = format!(
            "if the leader is still checking the objects, wait; otherwise let a follower that keeps the records lead, \
             or put back what the bucket has lost; {GUIDE}"
        );
        problems.push(problem(
            format!("broker {id} has found damage of {partition} in the bucket"),
            damage,
            next,
        ));
    }
    if tier.more_damaged > 0 {
        problems.push(problem(
            format!("broker {id} has found damage of further partitions in the bucket"),
            format!("{} more, which are named once those above are repaired", tier.more_damaged),
            GUIDE,
        ));
    }
    if let Some(cause) = &tier.bucket_error {
        let next = format!("check the store, the credentials and the ottla.tier settings; {GUIDE}");
        problems.push(problem(
            format!("broker {id} cannot use the bucket"),
            format!("{cause}; {forecast}"),
            next,
        ));
        // The other failures follow from this one.
        return problems;
    }
    if let Some((first, cause)) = tier.blocked.first() {
        let others: Vec<&str> = tier.blocked[1..].iter().map(|(partition, _)| partition.as_str()).collect();
        let also = if others.is_empty() { String::new() } else { format!("; also {}", others.join(", ")) };
        let more =
            if tier.more_blocked == 0 { String::new() } else { format!(" and {} more", tier.more_blocked) };
        problems.push(problem(
            format!("tiered storage is blocked on broker {id}"),
            format!("{first}: {cause}{also}{more}; {forecast}"),
            GUIDE,
        ));
    }
    if let Some(cause) = &tier.upkeep_error {
        problems.push(problem(format!("broker {id} cannot keep the bucket up to date"), cause, GUIDE));
    }
    problems
}
