//! Reads the state of a cluster's bucket and of its Secrets. The operator itself never connects to the bucket.

use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::Secret;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::validate::bucket_secrets::{ca_fault, credentials_fault};
use ottla_types::tier::{ENABLE, TierReport};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// A broker that has just failed delays the reconciliation by this long at most.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const TOPICS_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn observe(
    context: &Context,
    cluster: &Cluster,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    if cluster.abandoned_bucket().is_some() {
        observation.bucket.tiered_topics = tiered_topics(observation).await;
        let uses_bucket = |answer: &Result<Option<TierReport>, NoAnswer>| match answer {
            Ok(report) => report.as_ref().is_some_and(|report| report.backup.uses_bucket),
            Err(NoAnswer) => true,
        };
        observation.bucket.is_in_use =
            ask_for_reports(observation).await.iter().any(|(_, answer)| uses_bucket(answer));
    }
    let Some(tier) = &cluster.spec.tiered_storage else { return Ok(()) };
    if let Some(name) = &tier.secret_name {
        let fault =
            check_secret(context, cluster, name, |secret| credentials_fault(&tier.url, secret)).await?;
        observation.bucket.secret_faults.extend(fault);
    }
    if let Some(name) = &tier.ca_secret_name {
        observation.bucket.secret_faults.extend(check_secret(context, cluster, name, ca_fault).await?);
    }
    for (broker, answer) in ask_for_reports(observation).await {
        match answer {
            Ok(report) => observation.bucket.reports.extend(report.map(|report| (broker, report))),
            Err(NoAnswer) => _ = observation.bucket.silent.insert(broker),
        }
    }
    let is_failing = observation.bucket.reports.values().any(|report| report.bucket_error.is_some());
    if is_failing && observation.bucket.tiered_topics.is_none() {
        observation.bucket.tiered_topics = tiered_topics(observation).await;
    }
    Ok(())
}

async fn check_secret(
    context: &Context,
    cluster: &Cluster,
    name: &str,
    find_fault: impl Fn(&Secret) -> Option<String>,
) -> Result<Option<String>, ReconcileError> {
    let fault = match context.api::<Secret>(cluster).get_opt(name).await? {
        Some(secret) => find_fault(&secret),
        None => Some("does not exist".to_owned()),
    };
    Ok(fault.map(|fault| format!("spec.tieredStorage: Secret {name} {fault}")))
}

/// Returns `None` if the brokers do not answer.
async fn tiered_topics(observation: &Observation) -> Option<Vec<String>> {
    let partitions = &observation.brokers.as_ref().ok()?.partitions;
    let names: BTreeSet<String> = partitions.iter().map(|partition| partition.topic.clone()).collect();
    let request = observation.admin.as_ref()?.topic_configs(Vec::from_iter(names));
    let mut configs = timeout(TOPICS_TIMEOUT, request).await.ok()?.ok()?;
    configs.retain(|_, config| {
        config.get(ENABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    });
    Some(configs.into_keys().collect())
}

struct NoAnswer;

/// Asks each active broker. A broker without a bucket answers with `None`.
async fn ask_for_reports(observation: &Observation) -> Vec<(i32, Result<Option<TierReport>, NoAnswer>)> {
    let (Some(admin), Ok(view)) = (&observation.admin, &observation.brokers) else { return Vec::new() };
    let active = view.data_brokers().filter(|(_, broker)| broker.is_active);
    let requests = active.map(|(&id, _)| async move {
        match timeout(REPORT_TIMEOUT, admin.tier_report(id)).await {
            Ok(Ok(report)) => (id, Ok(report)),
            Ok(Err(_)) | Err(_) => (id, Err(NoAnswer)),
        }
    });
    futures::future::join_all(requests).await
}
