//! The operator's Prometheus metrics, which `docs/reference/operator.md` lists.

mod readiness;

use crate::context::ReconcileError;
use ottla_observability::ProcessCollector;
use ottla_operator_core::cluster::{ClusterStatus, StepStatus};
use ottla_operator_core::conditions;
use ottla_operator_core::plan::{OperationKind, WaitReason};
use prometheus::{
    Encoder, GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    TextEncoder,
};
use readiness::Readiness;
use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The registry and its collectors, whose help texts are in [`Metrics::new`].
pub struct Metrics {
    registry: Registry,
    reconcile_seconds: HistogramVec,
    reconcile_errors: IntCounterVec,
    pub leader: IntGauge,
    pub is_ready: IntGauge,
    pub clusters: IntGaugeVec,
    pub topics: Readiness,
    pub users: Readiness,
    pub groups: Readiness,
    pub mirrors: Readiness,
    pub spec_to_applied: HistogramVec,
    pub restarts: IntCounterVec,
    roll_waiting: IntGaugeVec,
    roll_remaining: IntGaugeVec,
    drain_partitions: IntGaugeVec,
    drain_bytes: IntGaugeVec,
    operation_remaining: IntGaugeVec,
    cluster_problem: IntGaugeVec,
    since_unsafe: GaugeVec,
    ready: Mutex<Counts>,
}

/// The keys of ready and unready clusters.
#[derive(Default)]
struct Counts {
    ready: HashSet<String>,
    not_ready: HashSet<String>,
}

const CLUSTER_LABELS: [&str; 2] = ["namespace", "cluster"];
/// The values of the label `problem`.
const PROBLEMS: [&str; 6] = ["down", "not_ready", "stalled", "claim_deleted", "ca_lost", "volume_limit"];
/// The values of the label `operation`: those that add or remove brokers, or move replicas.
const OPERATIONS: [OperationKind; 4] =
    [OperationKind::ScaleUp, OperationKind::Spread, OperationKind::ScaleDown, OperationKind::Rebalance];

impl Metrics {
    /// Creates and registers all metrics.
    ///
    /// # Errors
    /// If a metric name is registered twice.
    pub fn new() -> Result<Self, prometheus::Error> {
        let registry = Registry::new();
        ProcessCollector::register(&registry)?;
        let reconcile_buckets = vec![0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
        let rollout_buckets = vec![0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 60.0, 120.0, 300.0, 600.0, 3600.0];
        let histogram = |name: &str, help: &str, buckets: Vec<f64>| {
            HistogramVec::new(HistogramOpts::new(name, help).buckets(buckets), &["kind"])
        };
        let gauge = |name: &str, help: &str, labels: &[&str]| IntGaugeVec::new(Opts::new(name, help), labels);
        let metrics = Self {
            reconcile_seconds: histogram(
                "ottla_operator_reconcile_seconds",
                "Duration of one reconciliation.",
                reconcile_buckets,
            )?,
            reconcile_errors: IntCounterVec::new(
                Opts::new("ottla_operator_reconcile_errors_total", "Failed reconciliations."),
                &["kind", "reason"],
            )?,
            leader: IntGauge::new("ottla_operator_leader", "1 while this replica is the leader.")?,
            is_ready: IntGauge::new("ottla_operator_ready", "1 while the Lease and all watches work.")?,
            clusters: gauge("ottla_operator_clusters", "Number of Clusters by readiness.", &["state"])?,
            topics: Readiness::register(&registry, "Topic")?,
            users: Readiness::register(&registry, "User")?,
            groups: Readiness::register(&registry, "Group")?,
            mirrors: Readiness::register(&registry, "Mirror")?,
            spec_to_applied: histogram(
                "ottla_operator_spec_to_applied_seconds",
                "Time from a spec change until it is fully applied.",
                rollout_buckets,
            )?,
            restarts: IntCounterVec::new(
                Opts::new("ottla_operator_restarts_total", "Brokers restarted by the operator."),
                &CLUSTER_LABELS,
            )?,
            roll_waiting: gauge(
                "ottla_operator_roll_waiting",
                "1 while a rolling restart waits for this reason.",
                &["namespace", "cluster", "reason"],
            )?,
            roll_remaining: gauge(
                "ottla_operator_roll_remaining_brokers",
                "Brokers that still need a restart.",
                &CLUSTER_LABELS,
            )?,
            drain_partitions: gauge(
                "ottla_operator_drain_remaining_partitions",
                "Partitions remaining on draining brokers.",
                &CLUSTER_LABELS,
            )?,
            drain_bytes: gauge(
                "ottla_operator_drain_remaining_bytes",
                "Bytes remaining on draining brokers.",
                &CLUSTER_LABELS,
            )?,
            operation_remaining: gauge(
                "ottla_operator_operation_remaining",
                "Brokers or partitions that this operation has left.",
                &["namespace", "cluster", "operation"],
            )?,
            since_unsafe: GaugeVec::new(
                Opts::new(
                    "ottla_operator_seconds_since_isr_unsafe",
                    "Time since a partition was last below min.insync.replicas, or since the operator started.",
                ),
                &CLUSTER_LABELS,
            )?,
            cluster_problem: gauge(
                "ottla_operator_cluster_problem",
                "1 while the cluster has this problem.",
                &["namespace", "cluster", "problem"],
            )?,
            ready: Mutex::default(),
            registry,
        };
        metrics.register()?;
        Ok(metrics)
    }

    fn register(&self) -> Result<(), prometheus::Error> {
        let registry = &self.registry;
        for histogram in [&self.reconcile_seconds, &self.spec_to_applied] {
            registry.register(Box::new(histogram.clone()))?;
        }
        for counter in [&self.reconcile_errors, &self.restarts] {
            registry.register(Box::new(counter.clone()))?;
        }
        for gauge in [
            &self.clusters,
            &self.roll_waiting,
            &self.roll_remaining,
            &self.cluster_problem,
            &self.drain_partitions,
            &self.drain_bytes,
            &self.operation_remaining,
        ] {
            registry.register(Box::new(gauge.clone()))?;
        }
        registry.register(Box::new(self.is_ready.clone()))?;
        registry.register(Box::new(self.leader.clone()))?;
        registry.register(Box::new(self.since_unsafe.clone()))?;
        for state in ["ready", "not_ready"] {
            self.clusters.with_label_values(&[state]).set(0);
        }
        // `increase()` misses the first error unless the series starts at zero.
        for reason in ReconcileError::REASONS {
            for kind in ["Cluster", "Topic", "User", "Group", "Mirror"] {
                self.reconcile_errors.with_label_values(&[kind, reason]).inc_by(0);
            }
        }
        Ok(())
    }

    /// Records one reconciliation. A conflict is routine and does not count as an error.
    pub fn reconciled(&self, kind: &str, duration: Duration, error: Option<&ReconcileError>) {
        self.reconcile_seconds.with_label_values(&[kind]).observe(duration.as_secs_f64());
        if let Some(error) = error.filter(|error| !error.is_conflict()) {
            self.failed(kind, error);
        }
    }

    pub(crate) fn failed(&self, kind: &str, error: &ReconcileError) {
        self.reconcile_errors.with_label_values(&[kind, error.reason()]).inc();
    }

    /// Records how many brokers a rolling restart has left, and why it is waiting.
    pub fn roll(&self, cluster: (&str, &str), remaining: i32, wait: Option<WaitReason>) {
        let (namespace, name) = cluster;
        self.roll_remaining.with_label_values(&[namespace, name]).set(remaining.into());
        self.restarts.with_label_values(&[namespace, name]).inc_by(0);
        for reason in WaitReason::ALL {
            let labels = [namespace, name, reason.as_str()];
            if wait == Some(reason) {
                self.roll_waiting.with_label_values(&labels).set(1);
            } else {
                let _ = self.roll_waiting.remove_label_values(&labels);
            }
        }
    }

    /// Records the partitions and bytes that remain on draining brokers.
    pub fn drain(&self, cluster: (&str, &str), partitions: i32, bytes: i64) {
        self.drain_partitions.with_label_values(&[cluster.0, cluster.1]).set(partitions.into());
        self.drain_bytes.with_label_values(&[cluster.0, cluster.1]).set(bytes);
    }

    /// Records the work that scaling or a rebalancing has left. An unfinished operation counts as at least 1.
    pub fn operation(&self, cluster: (&str, &str), step: Option<&StepStatus>) {
        for kind in OPERATIONS.map(OperationKind::as_str) {
            let remaining = step.filter(|step| step.kind == kind).map_or(0, |step| step.remaining.max(1));
            self.operation_remaining.with_label_values(&[cluster.0, cluster.1, kind]).set(remaining.into());
        }
    }

    /// Records the time since a partition was last offline or below `min.insync.replicas`.
    pub fn since_unsafe(&self, cluster: (&str, &str), seconds: f64) {
        self.since_unsafe.with_label_values(&[cluster.0, cluster.1]).set(seconds);
    }

    /// Sets the series that alerts name a cluster by. A hibernating cluster is neither down nor unready.
    pub fn cluster_problems(&self, cluster: (&str, &str), status: &ClusterStatus, is_hibernating: bool) {
        let not_ready = !is_hibernating && !conditions::is_true(&status.conditions, "Ready");
        let is_down = not_ready
            && status.cluster_id.is_some()
            && status.controller.is_none()
            && !status.brokers.iter().any(|broker| broker.ready);
        let is = |kind| conditions::is_true(&status.conditions, kind);
        let has_lost_ca = status.tls.as_ref().is_some_and(|tls| !tls.lost_cas.is_empty());
        for (problem, applies) in PROBLEMS.into_iter().zip([
            is_down,
            not_ready,
            is("Stalled"),
            is("VolumesAtRisk"),
            has_lost_ca,
            is("VolumeLimitReached"),
        ]) {
            self.cluster_problem.with_label_values(&[cluster.0, cluster.1, problem]).set(applies.into());
        }
    }

    pub fn cluster_ready(&self, key: &str, is_ready: bool) {
        let mut counts = self.counts();
        counts.ready.remove(key);
        counts.not_ready.remove(key);
        if is_ready { &mut counts.ready } else { &mut counts.not_ready }.insert(key.to_owned());
        self.update_totals(&counts);
    }

    fn counts(&self) -> std::sync::MutexGuard<'_, Counts> {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update_totals(&self, counts: &Counts) {
        let number = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        self.clusters.with_label_values(&["ready"]).set(number(counts.ready.len()));
        self.clusters.with_label_values(&["not_ready"]).set(number(counts.not_ready.len()));
    }

    /// Removes the series of a deleted cluster.
    pub fn forget(&self, key: &str) {
        let mut counts = self.counts();
        counts.ready.remove(key);
        counts.not_ready.remove(key);
        self.topics.set(key, 0, 0);
        self.users.set(key, 0, 0);
        self.groups.set(key, 0, 0);
        self.mirrors.set(key, 0, 0);
        self.update_totals(&counts);
        let Some((namespace, name)) = key.split_once('/') else { return };
        self.roll((namespace, name), 0, None);
        for problem in PROBLEMS {
            let _ = self.cluster_problem.remove_label_values(&[namespace, name, problem]);
        }
        for kind in OPERATIONS {
            let _ = self.operation_remaining.remove_label_values(&[namespace, name, kind.as_str()]);
        }
        let labels = [namespace, name];
        let _ = self.since_unsafe.remove_label_values(&labels);
        let _ = self.restarts.remove_label_values(&labels);
        for gauge in [&self.roll_remaining, &self.drain_partitions, &self.drain_bytes] {
            let _ = gauge.remove_label_values(&labels);
        }
    }

    /// Encodes all metrics in the Prometheus text format.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = Vec::new();
        if let Err(error) = TextEncoder::new().encode(&self.registry.gather(), &mut text) {
            tracing::error!(%error, "metrics cannot be written");
        }
        String::from_utf8(text).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_current_wait_reason_is_exported() {
        let metrics = Metrics::new().unwrap();
        metrics.roll(("a", "b"), 2, Some(WaitReason::Quorum));
        metrics.roll(("a", "b"), 2, Some(WaitReason::BrokerNotBack));
        let text = metrics.text();
        assert!(
            text.contains(
                r#"ottla_operator_roll_waiting{cluster="b",namespace="a",reason="BrokerNotBack"} 1"#
            )
        );
        assert!(!text.contains("Quorum"));
        metrics.forget("a/b");
        assert!(!metrics.text().contains(r#"cluster="b""#));
    }

    #[test]
    fn an_operation_has_work_left_until_it_ends() {
        let metrics = Metrics::new().unwrap();
        let series = r#"ottla_operator_operation_remaining{cluster="b",namespace="a",operation="ScaleDown"}"#;
        for (kind, remaining, expected) in [("ScaleDown", 7, 7), ("ScaleDown", 0, 1), ("Roll", 3, 0)] {
            let step = serde_json::json!({"kind": kind, "remaining": remaining, "total": 7});
            let step: StepStatus = serde_json::from_value(step).unwrap();
            metrics.operation(("a", "b"), Some(&step));
            assert!(metrics.text().contains(&format!("{series} {expected}\n")), "{kind} {remaining}");
        }
        metrics.forget("a/b");
        assert!(!metrics.text().contains(r#"cluster="b""#));
    }

    #[test]
    fn clusters_are_counted_by_state() {
        let metrics = Metrics::new().unwrap();
        metrics.cluster_ready("a/b", false);
        metrics.cluster_ready("a/b", true);
        metrics.cluster_ready("a/c", true);
        metrics.topics.set("a/b", 3, 1);
        let text = metrics.text();
        assert!(text.contains(r#"ottla_operator_clusters{state="ready"} 2"#));
        assert!(text.contains(r#"ottla_operator_clusters{state="not_ready"} 0"#));
        assert!(text.contains(r#"ottla_operator_topics{state="not_ready"} 1"#));
    }
}
