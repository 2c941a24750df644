//! Finds the cluster's problems, each with a suggested next step.

mod backlogs;
mod durability;
mod found;
mod groups;
mod hidden;
mod limits;
mod mirrors;
mod placement;
mod problem;
mod request_size;
mod security;
mod storage;
mod tier;

use crate::text::{count, ids, shell_word};
use crate::time::format_duration;
use ottla_client::tolerance::Tolerance;
use ottla_client::{
    Admin, BrokerReport, BrokerStatus, ClientError, ClusterStatus, LateTransaction, MetadataState,
    ProducerState, SLOW_FOLLOWER_MS,
};
use ottla_types::ErrorCode;
use problem::all_about;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

pub use ottla_metadata::tolerance::effects;
pub use problem::{Problem, Severity, Subject};

/// A broker that takes longer to respond is reported as a problem.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// A broker has this long to apply the latest metadata, to open what it leads, and to reconnect to its peers.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const SETTLE_INTERVAL: Duration = Duration::from_millis(100);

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

impl Findings {
    /// Sorts the findings by their severity.
    fn add(&mut self, all: impl IntoIterator<Item = Problem>) {
        for found in all {
            let list =
                if found.severity == Severity::Notice { &mut self.notices } else { &mut self.problems };
            list.push(found);
        }
    }
}

/// A cluster that cannot be checked has that as its problem.
pub async fn findings(admin: Result<Admin, ClientError>, max_lag_seconds: Option<u32>) -> Findings {
    let checked = async { check(admin?, max_lag_seconds).await }.await;
    checked.unwrap_or_else(|error| failed_check(&error).into())
}

fn failed_check(error: &ClientError) -> Problem {
    let found = match error {
        _ if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => found::check_denied(),
        ClientError::Closed { .. } | ClientError::Tls { .. } | ClientError::Authentication { .. } => {
            found::connection_refused()
        }
        _ => found::cluster_silent(),
    };
    found.detail(error)
}

pub async fn check(admin: Admin, max_lag_seconds: Option<u32>) -> Result<Findings, ClientError> {
    if let MetadataState::NoQuorum(reason) | MetadataState::Unconfirmed(reason) =
        admin.check_metadata().await?
    {
        ottla_types::fail_point!("take-lost-quorum-for-healthy", return Ok(Findings::default()));
        return Ok(without_controller(&admin).await.detail(reason).into());
    }
    let status = admin.cluster_status().await?;
    let mut findings = Findings::default();
    let reports = findings.add_nodes(&admin, &status).await;
    findings.add(all_about(partitions(&status), Subject::Topics));
    findings.add(reports.iter().flat_map(|(id, report)| unserved(*id, report, &status)));
    findings.add(status.brokers.iter().filter_map(|broker| slow_follower(broker, &reports)));
    let late = reports.values().flat_map(|report| &report.late_transactions);
    findings.add(all_about(late.map(late_transaction), Subject::Transactions));
    findings.add(mirrors::check(&admin).await);
    // The comparison needs every coordinator, so it would only wait for what is already reported.
    if status.partitions.offline == 0
        && reports.len() == status.brokers.iter().filter(|it| !it.fenced).count()
    {
        findings.add(all_about(hanging_transactions(&admin, &reports).await, Subject::Transactions));
    }
    findings.add(storage::notices(&reports));
    findings.add(security::notices(&reports));
    let lag_limit = groups::LagLimit(max_lag_seconds);
    findings.add_groups(&reports, lag_limit);
    findings.add_hidden(&reports, lag_limit);
    findings.add_near_limits(&reports);
    findings.add(request_size::check(&reports));
    findings.add_tiers(&reports);
    findings.add(durability::possible_losses(&reports));
    findings.add_backlogs(&reports);
    findings.add_tolerance(admin.tolerance().await);
    let assignments = placement::assignments(&admin, &status).await;
    findings.add(assignments.unwrap_or_else(|error| vec![found::assignments_unchecked().detail(error)]));
    findings.add(reports.iter().filter_map(|(id, report)| placement::uneven_directories(*id, report)));
    Ok(findings)
}

impl Findings {
    /// Adds the findings about single nodes, and returns the reports of the brokers that have answered.
    async fn add_nodes(&mut self, admin: &Admin, status: &ClusterStatus) -> BTreeMap<i32, BrokerReport> {
        let name = |node: &BrokerStatus| format!("{} ({})", node.id, node.address);
        for broker in status.brokers.iter().filter(|broker| broker.fenced) {
            self.add([found::brokers_fenced(name(broker)).detail(silence(broker))]);
        }
        for node in status.controllers.iter().filter(|node| node.fenced) {
            self.add([found::controller_down(name(node)).detail(silence(node))]);
        }
        for id in &status.full_controllers {
            self.add([
                found::controller_disk_full(id).detail("its metadata log is using up the reserved space")
            ]);
        }
        let (answers, of_fenced_brokers) =
            tokio::join!(biased; settled_reports(admin, status), storage::of_fenced_brokers(admin, status));
        self.add(of_fenced_brokers);
        let mut reports = BTreeMap::new();
        for (id, result) in answers {
            match result {
                Ok(report) => drop(reports.insert(id, report)),
                Err(error) => {
                    ottla_types::fail_point!("take-silent-broker-for-healthy", continue);
                    self.add([found::broker_silent(id).detail(error)]);
                }
            }
        }
        for (id, report) in &reports {
            self.add(all_about(storage::problems(*id, report), Subject::Broker(*id)));
        }
        for (id, report) in &reports {
            self.add(broken_links(*id, report, |peer| reports.contains_key(&peer)));
        }
        self.add(reports.iter().find_map(|(id, report)| rival_cluster(*id, report)));
        self.add(security::problems(status, &reports));
        reports
    }
}

/// The broker that was asked may be the only one without a controller, as when its zone is cut off.
async fn without_controller(admin: &Admin) -> Problem {
    let ask = |id| {
        let admin = admin.clone();
        async move { (id, admin.check_metadata_of(id).await) }
    };
    let Ok(brokers) = admin.client().broker_ids().await else { return found::bootstrap_without_controller() };
    let mut answers: JoinSet<_> = brokers.into_iter().map(ask).collect();
    while let Ok(Some(answer)) = tokio::time::timeout(SETTLE_TIME, answers.join_next()).await {
        if let Ok((id, Ok(MetadataState::Current))) = answer {
            return found::bootstrap_cut_off(id);
        }
    }
    found::no_controller("no active controller")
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
        let detail = format!("it is at offset {offset}, and the controller at {}", status.metadata_offset);
        found::metadata_stale(id).detail(detail)
    });
    let unserved = report.unserved_partitions.iter();
    stale
        .into_iter()
        .chain(unserved.map(move |(cause, names)| found::partitions_unserved(id, cause).detail(names)))
}

fn rival_cluster(id: i32, report: &BrokerReport) -> Option<Problem> {
    let (controller, cluster_id) = report.rival_controller.as_ref()?;
    Some(found::rival_cluster(id).detail(format!(
        "it is broker {controller} of cluster {cluster_id}, which may have the records that clients expect here"
    )))
}

/// A peer that does not respond to the check either is a problem of its own.
fn broken_links(id: i32, report: &BrokerReport, responds: impl Fn(i32) -> bool) -> Option<Problem> {
    let peers: Vec<i32> = report.unreachable_brokers.iter().copied().filter(|peer| responds(*peer)).collect();
    let detail = "replication, transactions and queues stall where they need that connection";
    (!peers.is_empty()).then(|| found::link_broken(id, ids(&peers)).detail(detail))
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

fn silence(node: &BrokerStatus) -> String {
    let restart =
        node.permit.as_ref().map(|permit| format!(", restarting with a permit ({})", permit.reason));
    format!("its last heartbeat was {} ago{}", format_duration(node.silent_ms), restart.unwrap_or_default())
}

fn partitions(status: &ClusterStatus) -> impl Iterator<Item = Problem> {
    let (counts, names) = (status.partitions, &status.examples);
    let describe = |number: usize, names: &str, finding: fn(String) -> Problem| {
        let names = if names.is_empty() { "this user may not describe their topics" } else { names };
        (number > 0).then(|| finding(count(number, "partition")).detail(names))
    };
    [
        describe(counts.offline, &names.offline, found::partitions_offline),
        describe(counts.under_min_isr, &names.under_min_isr, found::partitions_under_min_isr),
        describe(counts.under_replicated, &names.under_replicated, found::partitions_under_replicated),
    ]
    .into_iter()
    .flatten()
}

fn slow_follower(broker: &BrokerStatus, reports: &BTreeMap<i32, BrokerReport>) -> Option<Problem> {
    let id = (!broker.fenced).then_some(broker.id)?;
    let lags = reports.iter().filter_map(|(leader, report)| {
        Some((*leader, report.followers.iter().find(|follower| follower.broker == id)?.in_sync_lag_ms))
    });
    let (leaders, lags): (Vec<i32>, Vec<u64>) =
        lags.filter(|(_, lag_ms)| *lag_ms >= SLOW_FOLLOWER_MS).unzip();
    let detail = format!(
        "it lags up to {} ms behind leader {}, which delays acks=all",
        lags.iter().max()?,
        ids(&leaders)
    );
    Some(found::follower_slow(id).detail(detail))
}

fn late_transaction(late: &LateTransaction) -> Problem {
    let LateTransaction { topic, partition, start_offset, idle_ms } = late;
    let detail = format!(
        "it has been idle for {} and blocks read_committed at offset {start_offset}",
        format_duration(idle_ms.unsigned_abs())
    );
    found::transaction_hangs(topic, partition, shell_word(topic, "TOPIC")).detail(detail)
}

/// Reports a transaction that no coordinator will end, without waiting until it is late.
async fn hanging_transactions(admin: &Admin, reports: &BTreeMap<i32, BrokerReport>) -> Vec<Problem> {
    match crate::transactions::hanging(admin, reports.values()).await {
        Ok(hanging) => hanging.iter().filter_map(hanging_transaction).collect(),
        Err(error) => vec![found::transactions_unchecked().detail(error)],
    }
}

fn hanging_transaction(state: &ProducerState) -> Option<Problem> {
    let (at, offset) = (&state.partition, state.transaction_start_offset?);
    let detail = format!("no coordinator knows it, and it blocks read_committed at offset {offset}");
    Some(
        found::transaction_orphaned(&at.topic, at.partition, shell_word(&at.topic, "TOPIC"), offset)
            .detail(detail),
    )
}
