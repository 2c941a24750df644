//! The problems of a broker's log directories and logs.

use super::{Problem, SETTLE_TIME, problem};
use ottla_client::{Admin, BrokerReport, ClusterStatus};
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
    let mut found = Vec::new();
    for (id, answer) in answers {
        // A broker that does not answer is already a problem, because it is fenced.
        if let Ok(Ok(report)) = answer {
            found.extend(problems(id, &report));
        }
    }
    found
}

pub(super) fn problems(id: i32, report: &BrokerReport) -> impl Iterator<Item = Problem> {
    let full = report.full_directories.iter().map(move |path| full_directory(id, path, report));
    let offline = report.offline_directories.iter().map(move |(path, cause)| {
        let next = "repair or replace the disk and restart the broker; see docs/troubleshoot/disks.md";
        problem(format!("log directory {path} of broker {id} is offline"), cause, next)
    });
    let unlisted = report.listing_error.iter().map(move |error| {
        problem(
            format!("the stray logs of broker {id} are unknown"),
            error,
            "check the disk and its permissions",
        )
    });
    let uncleanable = (!report.uncleanable_logs.is_empty()).then(|| {
        problem(
            format!("broker {id} cannot compact some logs, which grow without limit"),
            &report.uncleanable_logs,
            format!("look for `the log cannot be cleaned` in the log of broker {id}, remove the cause, and restart it"),
        )
    });
    let without_descriptors = report.lacks_descriptors.then(|| {
        problem(
            format!("broker {id} is out of file descriptors"),
            "it refuses the reads and writes that need to open a file",
            "raise its limit (`ulimit -n`) and restart it; see docs/alerts.md#ottlafiledescriptorslow",
        )
    });
    let offline_logs = report.offline_logs.iter().map(move |(partition, cause)| {
        let next = "remove the cause and restart the broker, or see \
                    docs/troubleshoot/disks.md#the-last-replica-is-damaged";
        problem(format!("the log of {partition} on broker {id} is offline"), cause, next)
    });
    full.chain(offline).chain(offline_logs).chain(unlisted).chain(uncleanable).chain(without_descriptors)
}

fn full_directory(id: i32, path: &String, report: &BrokerReport) -> Problem {
    let summary = format!("log directory {path} of broker {id} is full");
    let shrink = if report.is_cleanup_paused { "resume retention" } else { "lower retention" };
    if report.directories_without_inodes.contains(path) {
        let next =
            format!("remove other files, {shrink}, or raise segment.bytes and segment.ms; `df -i {path}`");
        return problem(summary, "it has no free inodes, and accepts no records", next);
    }
    let next = format!("free space, {shrink} or expand the volume; `ottla cluster dirs --broker {id}`");
    problem(summary, "it accepts no records", next)
}
