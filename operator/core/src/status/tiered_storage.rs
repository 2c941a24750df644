//! Computes `status.tieredStorage`, and the conditions `BucketProblem`, `BackupFound` and `Restored`.

use super::conditions::Verdict;
use crate::cluster::{Cluster, ClusterStatus, RestoreMode, RestorePhase, TieredStorageStatus};
use crate::conditions;
use crate::observed::Observed;
use crate::plan::Plan;
use ottla_types::tier::TierReport;

const PROBLEM: &str = "BucketProblem";

pub(super) fn of(observed: &Observed<'_>, plan: &Plan) -> Option<TieredStorageStatus> {
    let cluster = observed.cluster;
    let wanted = cluster.spec.tiered_storage.as_ref();
    // A URL with which the brokers have never started must remain free to be reverted.
    let is_applied = !plan.shapes.is_empty() && !plan.holds_pods && plan.restarts.is_empty();
    let url = if is_applied && observed.brokers.is_ok() {
        wanted.map(|tier| tier.url.clone())
    } else {
        cluster.status.as_ref().and_then(|status| status.tiered_storage.as_ref()?.url.clone())
    };
    let reported = observed.bucket.reports.values().map(|report| report.awaits_restore).max();
    let awaits_restore = reported.unwrap_or_else(|| cluster.awaits_restore());
    (wanted.is_some() || url.is_some()).then_some(TieredStorageStatus { url, awaits_restore })
}

pub(super) fn restored(cluster: &Cluster) -> Option<Verdict> {
    let request = cluster.spec.restore()?;
    let Some(status) = cluster.status.as_ref().and_then(|status| status.restore.as_ref()) else {
        return Some((false, "Pending", "the restore waits for the brokers".to_owned()));
    };
    let summary = status.plan.as_ref().map(|plan| plan.summary.clone());
    let (is_true, reason) = match status.phase {
        RestorePhase::Restored
            if (status.mode, request.mode) != (RestoreMode::Drill, RestoreMode::TakeOver) =>
        {
            (true, "Restored")
        }
        RestorePhase::Restored | RestorePhase::TakeOverUnconfirmed => (false, "TakeOverUnconfirmed"),
        RestorePhase::Running => (false, "Running"),
        RestorePhase::Failed => (false, "Failed"),
        RestorePhase::Refused => (false, "Refused"),
        RestorePhase::Planned => (false, "Planned"),
        RestorePhase::NotNeeded => {
            return Some((
                false,
                "NotNeeded",
                "the Cluster was in use, or its bucket had no backup".to_owned(),
            ));
        }
    };
    Some((is_true, reason, status.error.clone().or(summary).unwrap_or_default()))
}

/// A new Cluster without `restore` may have been meant to continue the backup in its bucket.
pub(super) fn backup_found(observed: &Observed<'_>) -> Option<Verdict> {
    let mut found = observed.bucket.reports.values().map(|report| &report.backup.other_backups);
    let message = format!(
        "this Cluster has started empty, but its bucket has the backup of cluster {}; to restore that, delete this Cluster \
         and its claims, and create it with spec.tieredStorage.restore",
        found.find(|others| !others.is_empty())?.join(", ")
    );
    Some((true, "NotRestored", message))
}

/// A problem is shown until all brokers have reported that it is gone.
pub(super) fn update_problem(status: &mut ClusterStatus, observed: &Observed<'_>) {
    let spec = &observed.cluster.spec;
    let reports = &observed.bucket.reports;
    let should_write = spec
        .restore()
        .is_none_or(|request| matches!(request.mode, RestoreMode::TakeOver | RestoreMode::Automatic));
    let found = reports.iter().find_map(|(broker, report)| Some((broker, problem(report, should_write)?)));
    let is_known = observed
        .brokers
        .as_ref()
        .is_ok_and(|view| view.data_brokers().all(|(broker, _)| reports.contains_key(broker)));
    let generation = status.observed_generation;
    if let Some((broker, (reason, cause))) = found {
        conditions::set(
            &mut status.conditions,
            PROBLEM,
            true,
            reason,
            &format!("broker {broker}: {cause}"),
            generation,
        );
    } else if is_known || spec.tiered_storage.is_none() {
        status.conditions.retain(|condition| condition.type_ != PROBLEM);
    } else {
        let message = "not all brokers have reported on the bucket";
        conditions::set_or_unknown(
            &mut status.conditions,
            PROBLEM,
            None,
            "BrokersUnreachable",
            message,
            generation,
        );
    }
}

fn problem(report: &TierReport, should_write: bool) -> Option<(&'static str, String)> {
    let first = |partitions: &[(String, String)]| {
        partitions.first().map(|(partition, cause)| format!("{partition}: {cause}"))
    };
    let problems = [
        ("BucketUnusable", report.bucket_error.clone()),
        ("ObjectsDamaged", first(&report.damaged)),
        ("ObjectsUnreadable", first(report.unreadable.as_slice())),
        ("UploadsBlocked", first(&report.blocked).or_else(|| report.upkeep_error.clone())),
        ("BackupOverdue", report.backup.overdue_seconds.and(report.backup.held_by.clone())),
        (
            "BucketReadOnly",
            report.read_only_reason.clone().filter(|_| should_write && !report.awaits_restore),
        ),
    ];
    problems.into_iter().find_map(|(reason, cause)| Some((reason, cause?)))
}
