//! The problems of a broker's log directories and logs.

use super::{Problem, SETTLE_TIME, found};
use ottla_client::{Admin, BrokerReport, ClusterStatus};
use std::collections::BTreeMap;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A broker whose disk hangs is fenced, but keeps running and knows the cause.
pub(super) async fn of_fenced_brokers(admin: &Admin, status: &ClusterStatus) -> Vec<Problem> {
    let mut asked = JoinSet::new();
    for id in status.brokers.iter().filter(|broker| broker.fenced).map(|broker| broker.id) {
        let admin = admin.clone();
        asked.spawn(async move { (id, timeout(SETTLE_TIME, admin.registered_broker_report(id)).await) });
    }
    let mut answers = asked.join_all().await;
    answers.sort_by_key(|(id, _)| *id);
    let mut all = Vec::new();
    for (id, answer) in answers {
        // A broker that does not answer is already a problem, because it is fenced.
        if let Ok(Ok(report)) = answer {
            all.extend(problems(id, &report));
        }
    }
    all
}

pub(super) fn problems(id: i32, report: &BrokerReport) -> impl Iterator<Item = Problem> {
    let full = report.full_directories.iter().map(move |path| full_directory(id, path, report));
    let offline = report
        .offline_directories
        .iter()
        .map(move |(path, cause)| found::disk_failed(path, id).detail(cause));
    let offline_logs = report
        .offline_logs
        .iter()
        .map(move |(partition, cause)| found::log_offline(partition, id).detail(cause));
    let unlisted = report.listing_error.iter().map(move |error| found::stray_logs_unknown(id).detail(error));
    let uncleanable = (!report.uncleanable_logs.is_empty())
        .then(|| found::compaction_failed(id, "some logs").detail(&report.uncleanable_logs));
    let without_descriptors = report.lacks_descriptors.then(|| {
        found::file_descriptors_exhausted(id)
            .detail("it refuses the reads and writes that need to open a file")
    });
    full.chain(offline).chain(offline_logs).chain(unlisted).chain(uncleanable).chain(without_descriptors)
}

pub(super) fn notices(reports: &BTreeMap<i32, BrokerReport>) -> impl Iterator<Item = Problem> {
    let is_paused = reports.values().any(|report| report.is_cleanup_paused);
    let paused = is_paused.then(|| found::cleanup_paused().detail("the logs grow without limit"));
    let with_strays = reports.iter().filter(|(_, report)| !report.stray_logs.is_empty());
    paused.into_iter().chain(with_strays.map(|(id, report)| found::stray_logs(id).detail(&report.stray_logs)))
}

fn full_directory(id: i32, path: &String, report: &BrokerReport) -> Problem {
    let shrink = if report.is_cleanup_paused { "resume retention" } else { "lower retention" };
    if report.directories_without_inodes.contains(path) {
        return found::inodes_exhausted(path, id, shrink)
            .detail("it has no free inodes, and accepts no records");
    }
    found::disk_full(path, id, shrink).detail("it accepts no records")
}
