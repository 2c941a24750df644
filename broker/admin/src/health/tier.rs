//! The problems of tiered storage.

use super::{Findings, Problem, Subject, all_about, found};
use crate::time::format_duration;
use ottla_client::BrokerReport;
use ottla_client::tier::TierReport;
use std::collections::BTreeMap;

impl Findings {
    pub(super) fn add_tiers(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        let tiers = || reports.iter().filter_map(|(id, report)| Some((*id, report.tier.as_ref()?)));
        for (id, tier) in tiers() {
            self.add(all_about(problems(id, tier), Subject::Broker(id)));
        }
        let backups = || tiers().map(|(_, tier)| &tier.backup);
        if let Some(seconds) = backups().filter_map(|backup| backup.overdue_seconds).min() {
            let cause = backups().find_map(|backup| backup.held_by.as_deref());
            let overdue = found::backup_overdue(format_duration(seconds.saturating_mul(1_000)));
            self.add([overdue.detail(cause.unwrap_or("no broker can take a moment"))]);
        }
        let unprotected = backups().find_map(|backup| backup.unprotected.as_ref());
        self.add(unprotected.map(|topics| found::not_backed_up().detail(topics)));
        let others = backups().map(|backup| &backup.other_backups).find(|others| !others.is_empty());
        self.add(others.map(|others| found::other_backup_found().detail(others.join(", "))));
        if tiers().any(|(_, tier)| tier.awaits_restore) {
            let detail = "it creates no topics until the restore has finished";
            self.add([found::restore_pending().detail(detail)]);
        } else if let Some(reason) = tiers().find_map(|(_, tier)| tier.read_only_reason.as_ref()) {
            let soonest = tiers().filter_map(|(_, tier)| tier.seconds_until_full).min();
            self.add([found::bucket_read_only().detail(format!("{reason}; {}", forecast(soonest)))]);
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
        problems.push(found::bucket_damaged(id, partition).detail(damage));
    }
    if tier.more_damaged > 0 {
        let detail = format!("{} more, which are named once those above are repaired", tier.more_damaged);
        problems.push(found::bucket_damaged(id, "further partitions").detail(detail));
    }
    if let Some(cause) = &tier.bucket_error {
        problems.push(found::bucket_fails(id).detail(format!("{cause}; {forecast}")));
        // The other failures follow from this one.
        return problems;
    }
    if let Some((first, cause)) = tier.blocked.first() {
        let others: Vec<&str> = tier.blocked[1..].iter().map(|(partition, _)| partition.as_str()).collect();
        let also = if others.is_empty() { String::new() } else { format!("; also {}", others.join(", ")) };
        let more =
            if tier.more_blocked == 0 { String::new() } else { format!(" and {} more", tier.more_blocked) };
        problems.push(found::uploads_blocked(id).detail(format!("{first}: {cause}{also}{more}; {forecast}")));
    }
    if let Some((partition, cause)) = &tier.unreadable {
        problems.push(found::history_unreadable(id).detail(format!("{partition}: {cause}")));
    }
    if let Some(cause) = &tier.upkeep_error {
        problems.push(found::bucket_upkeep_fails(id).detail(cause));
    }
    problems
}
