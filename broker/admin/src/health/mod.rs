//! Finds the cluster's problems, each with a suggested next step.

mod backlogs;
mod durability;
mod groups;
mod hidden;
mod limits;
mod mirrors;
mod placement;
mod request_size;
mod security;
mod storage;
mod tier;

use crate::text::{count, ids, shell_word};
use ottla_client::tolerance::Tolerance;
use ottla_client::{
    Admin, BrokerReport, BrokerStatus, ClientError, ClusterStatus, LateTransaction, MetadataState,
    ProducerState, SLOW_FOLLOWER_MS,
};
use ottla_types::ErrorCode;
use ottla_types::settings::CLEANUP_PAUSED;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

pub use durability::POSSIBLE_LOSS;
pub use ottla_metadata::tolerance::effects;

/// A broker that takes longer to respond is reported as a problem.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// A broker has this long to apply the latest metadata, to open what it leads, and to reconnect to its peers.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const SETTLE_INTERVAL: Duration = Duration::from_millis(100);

pub struct Problem {
    /// Excludes values that change between checks, so that `--watch` can compare summaries.
    pub summary: String,
    pub detail: String,
    pub next: String,
    pub subject: Subject,
}

/// The part of the cluster that shows more about a finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    Brokers,
    Broker(i32),
    Topics,
    Groups,
    Group(String),
    Mirror(String),
    Transactions,
}

impl Problem {
    fn about(self, subject: Subject) -> Self {
        Self { subject, ..self }
    }
}

fn all_about(problems: impl IntoIterator<Item = Problem>, subject: Subject) -> impl Iterator<Item = Problem> {
    problems.into_iter().map(move |problem| problem.about(subject.clone()))
}

fn problem(summary: impl Into<String>, detail: impl Into<String>, next: impl Into<String>) -> Problem {
    Problem { summary: summary.into(), detail: detail.into(), next: next.into(), subject: Subject::Brokers }
}

/// The result of one check.
#[derive(Default)]
pub struct Findings {
    pub problems: Vec<Problem>,
    /// Tasks that remain for the administrator, although all partitions are served.
    pub notices: Vec<Problem>,
    /// Losses that the cluster is not built or configured to survive. They call for no action.
    pub limits: Vec<Problem>,
    /// The ids of the groups that a problem or notice reports as lagging.
    pub lagging_groups: Vec<String>,
    /// `None` if the tolerance is unknown.
    pub tolerance: Option<Tolerance>,
}

impl From<Problem> for Findings {
    fn from(only: Problem) -> Self {
        Self { problems: vec![only], ..Self::default() }
    }
}

/// A cluster that cannot be checked has that as its problem.
pub async fn findings(admin: Result<Admin, ClientError>, max_lag_seconds: Option<u32>) -> Findings {
    let checked = async { check(admin?, max_lag_seconds).await }.await;
    checked.unwrap_or_else(|error| failed_check(&error).into())
}

fn failed_check(error: &ClientError) -> Problem {
    if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) {
        let next = "repeat the check as a user with the permission Describe on the cluster";
        return problem("the cluster cannot be checked", error.to_string(), next);
    }
    if matches!(
        error,
        ClientError::Closed { .. } | ClientError::Tls { .. } | ClientError::Authentication { .. }
    ) {
        let next = "check the TLS settings and the login in --command-config, and the logs of the brokers";
        return problem("the cluster does not respond", error.to_string(), next);
    }
    let next = "check --bootstrap, and the processes and logs of the brokers; after lost disks, see \
                docs/troubleshoot/recovery.md";
    problem("the cluster does not respond", error.to_string(), next)
}

pub async fn check(admin: Admin, max_lag_seconds: Option<u32>) -> Result<Findings, ClientError> {
    if let MetadataState::NoQuorum(reason) | MetadataState::Unconfirmed(reason) =
        admin.check_metadata().await?
    {
        ottla_types::fail_point!("take-lost-quorum-for-healthy", return Ok(Findings::default()));
        return Ok(without_controller(&admin, reason).await.into());
    }
    let status = admin.cluster_status().await?;
    let mut problems: Vec<Problem> =
        status.brokers.iter().filter(|broker| broker.fenced).map(fenced).collect();
    problems.extend(status.controllers.iter().filter(|node| node.fenced).map(|node| Problem {
        summary: format!("controller {} ({}) is down", node.id, node.address),
        ..fenced(node)
    }));
    problems.extend(status.full_controllers.iter().map(|id| {
        let detail = "its metadata log is using up the reserved space";
        problem(format!("the disk of controller {id} is full"), detail, "free or add space on its volume")
    }));
    let (mut reports, mut unchecked) = (BTreeMap::new(), Vec::new());
    let (answers, of_fenced_brokers) =
        tokio::join!(biased; settled_reports(&admin, &status), storage::of_fenced_brokers(&admin, &status));
    problems.extend(of_fenced_brokers);
    for (id, result) in answers {
        match result {
            Ok(report) => drop(reports.insert(id, report)),
            Err(error) => {
                ottla_types::fail_point!("take-silent-broker-for-healthy", continue);
                problems.push(problem(
                    format!("broker {id} does not respond"),
                    error.to_string(),
                    "check its log; `ottla cluster info` shows the advertised addresses",
                ));
            }
        }
    }
    problems.extend(
        reports
            .iter()
            .flat_map(|(id, report)| all_about(storage::problems(*id, report), Subject::Broker(*id))),
    );
    problems.extend(
        reports
            .iter()
            .filter_map(|(id, report)| broken_links(*id, report, |peer| reports.contains_key(&peer))),
    );
    problems.extend(reports.iter().find_map(|(id, report)| rival_cluster(*id, report)));
    problems.extend(security::problems(&status, &reports));
    problems.extend(all_about(partitions(&status), Subject::Topics));
    problems.extend(reports.iter().flat_map(|(id, report)| unserved(*id, report, &status)));
    problems.extend(status.brokers.iter().filter_map(|broker| slow_follower(broker, &reports)));
    let late = reports.values().flat_map(|report| &report.late_transactions);
    problems.extend(all_about(late.map(late_transaction), Subject::Transactions));
    match admin.mirrors().await {
        Ok(all) => {
            for mirror in &all {
                let subject = Subject::Mirror(mirror.name.clone());
                problems.extend(all_about(mirrors::problems(mirror), subject.clone()));
                unchecked.extend(all_about(mirrors::notices(mirror), subject));
            }
        }
        Err(error) => {
            unchecked.push(problem("the mirrors cannot be checked", error.to_string(), "`ottla mirror list`"))
        }
    }
    // The comparison needs every coordinator, so it would only wait for what is already reported.
    if status.partitions.offline == 0
        && reports.len() == status.brokers.iter().filter(|it| !it.fenced).count()
    {
        problems.extend(all_about(hanging_transactions(&admin, &reports).await, Subject::Transactions));
    }
    let notices = unchecked.into_iter().chain(notices(&reports)).collect();
    let mut findings = Findings { problems, notices, ..Findings::default() };
    let lag_limit = groups::LagLimit(max_lag_seconds);
    findings.add_groups(&reports, lag_limit);
    findings.add_hidden(&reports, lag_limit);
    findings.add_near_limits(&reports);
    findings.add_request_sizes(&reports);
    findings.add_tiers(&reports);
    findings.add_possible_losses(&reports);
    findings.add_backlogs(&reports);
    findings.add_tolerance(admin.tolerance().await);
    findings.notices.extend(placement::assignments(&admin, &status).await.unwrap_or_else(|error| {
        vec![problem("the assignments cannot be checked", error.to_string(), "`ottla cluster rebalance`")]
    }));
    findings
        .notices
        .extend(reports.iter().filter_map(|(id, report)| placement::uneven_directories(*id, report)));
    Ok(findings)
}

/// The broker that was asked may be the only one without a controller, as when its zone is cut off.
async fn without_controller(admin: &Admin, reason: String) -> Problem {
    let ask = |id| {
        let admin = admin.clone();
        async move { (id, admin.check_metadata_of(id).await) }
    };
    let Ok(brokers) = admin.client().broker_ids().await else {
        let next =
            "use other brokers as --bootstrap; if they have no controller either, start the missing ones";
        return problem("the bootstrap broker has no active controller", reason, next);
    };
    let mut answers: JoinSet<_> = brokers.into_iter().map(ask).collect();
    while let Ok(Some(answer)) = tokio::time::timeout(SETTLE_TIME, answers.join_next()).await {
        if let Ok((id, Ok(MetadataState::Current))) = answer {
            let next = format!(
                "check its disks, and its network to the other brokers; to check the rest, use broker {id} as --bootstrap"
            );
            return problem("the bootstrap broker is cut off from the active controller", reason, next);
        }
    }
    let next = "start the missing brokers or repair the network between them, then `ottla cluster quorum`";
    problem("the cluster has no active controller", reason, next)
}

fn notices(reports: &BTreeMap<i32, BrokerReport>) -> Vec<Problem> {
    let paused = reports.values().any(|report| report.is_cleanup_paused).then(|| {
        let next = format!("check the topics' settings, then `ottla config delete brokers {CLEANUP_PAUSED}`");
        problem("retention and compaction are paused", "the logs grow without limit", next)
    });
    let strays = reports.iter().filter(|(_, report)| !report.stray_logs.is_empty()).map(|(id, report)| {
        let next =
            "they may hold the only copy of some records; see docs/troubleshoot/recovery.md#stray-logs";
        problem(format!("broker {id} has stray logs"), &report.stray_logs, next)
    });
    paused.into_iter().chain(strays).chain(security::notices(reports)).collect()
}

/// The reports of the unfenced brokers. Those that may be in the middle of a change are asked again.
async fn settled_reports(
    admin: &Admin,
    status: &ClusterStatus,
) -> BTreeMap<i32, Result<BrokerReport, ClientError>> {
    let unfenced = status.brokers.iter().filter(|broker| !broker.fenced);
    let mut pending: Vec<i32> = unfenced.map(|broker| broker.id).collect();
    let (mut reports, mut deadline) = (BTreeMap::new(), None);
    loop {
        reports.extend(reports_of(admin, pending.clone()).await);
        let responds = |peer| reports.get(&peer).is_some_and(Result::is_ok);
        let is_unsettled = |id, report: &BrokerReport| {
            unserved(id, report, status).count() > 0 || broken_links(id, report, responds).is_some()
        };
        pending.retain(|id| reports[id].as_ref().is_ok_and(|report| is_unsettled(*id, report)));
        if pending.is_empty() || Instant::now() >= *deadline.get_or_insert(Instant::now() + SETTLE_TIME) {
            return reports;
        }
        tokio::time::sleep(SETTLE_INTERVAL).await;
    }
}

/// A broker with stale metadata does not know all partitions that it should serve.
fn unserved(id: i32, report: &BrokerReport, status: &ClusterStatus) -> impl Iterator<Item = Problem> {
    let stale = report.metadata_offset.filter(|offset| *offset < status.metadata_offset).map(|offset| {
        problem(
            format!("broker {id} has stale metadata"),
            format!("it is at offset {offset}, and the controller at {}", status.metadata_offset),
            format!(
                "check the disk of broker {id} and its network to the other brokers; `ottla cluster quorum`"
            ),
        )
    });
    stale.into_iter().chain(report.unserved_partitions.iter().map(move |(cause, names)| {
        problem(
            format!("broker {id} does not serve partitions that it leads, because {cause}"),
            names,
            format!(
                "look for these partitions in the log of broker {id}, and see docs/troubleshoot/recovery.md"
            ),
        )
    }))
}

fn rival_cluster(id: i32, report: &BrokerReport) -> Option<Problem> {
    let (controller, cluster_id) = report.rival_controller.as_ref()?;
    Some(problem(
        format!("the controller of another cluster takes broker {id} for one of its own"),
        format!(
            "it is broker {controller} of cluster {cluster_id}, which may have the records that clients expect here"
        ),
        "if this cluster was founded on empty disks, see docs/troubleshoot/recovery.md#most-voters-are-lost; \
         otherwise correct the controller.quorum settings of that broker",
    ))
}

/// A peer that does not respond to the check either is a problem of its own.
fn broken_links(id: i32, report: &BrokerReport, responds: impl Fn(i32) -> bool) -> Option<Problem> {
    let peers: Vec<i32> = report.unreachable_brokers.iter().copied().filter(|peer| responds(*peer)).collect();
    (!peers.is_empty()).then(|| {
        problem(
            format!("broker {id} cannot connect to broker {}", ids(&peers)),
            "replication, transactions and queues stall where they need that connection",
            format!("repair the network between them; the log of broker {id} has the error"),
        )
    })
}

/// Queries the brokers concurrently, so that several hung brokers cost only one timeout.
pub async fn reports_of(
    admin: &Admin,
    brokers: impl IntoIterator<Item = i32>,
) -> BTreeMap<i32, Result<BrokerReport, ClientError>> {
    let ask = |id| {
        let admin = admin.clone();
        async move { (id, admin.broker_report(id).await) }
    };
    brokers.into_iter().map(ask).collect::<JoinSet<_>>().join_all().await.into_iter().collect()
}

fn fenced(broker: &BrokerStatus) -> Problem {
    let restart = broker
        .permit
        .as_ref()
        .map(|permit| format!(", restarting with a permit ({})", permit.reason))
        .unwrap_or_default();
    problem(
        format!("broker {} ({}) is fenced", broker.id, broker.address),
        format!("its last heartbeat was {} s ago{restart}", broker.silent_ms / 1000),
        "start it; if it is running, check its log and that other brokers reach its advertised.listeners; `ottla cluster brokers`",
    )
}

fn partitions(status: &ClusterStatus) -> impl Iterator<Item = Problem> {
    let (counts, names) = (status.partitions, &status.examples);
    let states = [
        (counts.offline, "offline", &names.offline, "unavailable"),
        (
            counts.under_min_isr,
            "below min.insync.replicas, refusing acks=all",
            &names.under_min_isr,
            "under-min-isr",
        ),
        (counts.under_replicated, "under-replicated", &names.under_replicated, "under-replicated"),
    ];
    states.into_iter().filter(|(number, ..)| *number > 0).map(|(number, state, names, flag)| {
        problem(
            format!("{} {state}", count(number, "partition")),
            if names.is_empty() { "this user may not describe their topics" } else { names },
            format!("`ottla topic describe --{flag}`"),
        )
    })
}

fn slow_follower(broker: &BrokerStatus, reports: &BTreeMap<i32, BrokerReport>) -> Option<Problem> {
    let id = Some(broker.id).filter(|_| !broker.fenced)?;
    let lags = reports.iter().filter_map(|(leader, report)| {
        Some((*leader, report.followers.iter().find(|follower| follower.broker == id)?.in_sync_lag_ms))
    });
    let (leaders, lags): (Vec<i32>, Vec<u64>) =
        lags.filter(|(_, lag_ms)| *lag_ms >= SLOW_FOLLOWER_MS).unzip();
    Some(problem(
        format!("broker {id} is a slow follower"),
        format!(
            "it lags up to {} ms behind leader {}, which delays acks=all",
            lags.iter().max()?,
            ids(&leaders)
        ),
        format!(
            "check the disk, CPU and network of broker {id}; before restarting it, `ottla cluster can-restart {id}`"
        ),
    ))
}

fn late_transaction(late: &LateTransaction) -> Problem {
    let LateTransaction { topic, partition, start_offset, idle_ms } = late;
    problem(
        format!("partition {topic}-{partition} has a late transaction"),
        format!(
            "it has been idle for {} s and blocks read_committed at offset {start_offset}",
            idle_ms / 1000
        ),
        format!(
            "`ottla transaction find-hanging --topic {} --partition {partition}`",
            shell_word(topic, "TOPIC")
        ),
    )
}

/// Reports a transaction that no coordinator will end, without waiting until it is late.
async fn hanging_transactions(admin: &Admin, reports: &BTreeMap<i32, BrokerReport>) -> Vec<Problem> {
    match crate::transactions::hanging(admin, reports.values()).await {
        Ok(hanging) => hanging.iter().filter_map(hanging_transaction).collect(),
        Err(error) => vec![problem(
            "open transactions cannot be checked",
            error.to_string(),
            "`ottla transaction find-hanging`",
        )],
    }
}

fn hanging_transaction(state: &ProducerState) -> Option<Problem> {
    let (at, offset) = (&state.partition, state.transaction_start_offset?);
    let topic = shell_word(&at.topic, "TOPIC");
    Some(problem(
        format!("partition {at} has a hanging transaction"),
        format!("no coordinator knows it, and it blocks read_committed at offset {offset}"),
        format!(
            "`ottla transaction abort --topic {topic} --partition {} --start-offset {offset}`",
            at.partition
        ),
    ))
}
