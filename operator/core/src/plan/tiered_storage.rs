//! Keeps a bucket's settings out of the StatefulSets if a broker would not start with them, or would lose sight of
//! its records. Also tells the other planners when a new replica could not catch up.

use super::Plan;
use crate::observed::Observed;
use crate::status::{Refusal, RefusalReason};

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let secrets =
        observed.bucket.secret_faults.iter().map(|fault| RefusalReason::BucketSecretUnusable.with(fault));
    for refusal in secrets.chain(abandoned_bucket(observed)) {
        plan.holds_pods = true;
        plan.refusals.push(refusal);
    }
}

/// Describes a remaining broker that cannot use the bucket, or has not said whether it can. A new replica of a tiered
/// partition needs the bucket, so no drain, rebalancing or replacement of a volume begins meanwhile.
pub(super) fn outage(observed: &Observed<'_>, plan: &Plan) -> Option<String> {
    let bucket = &observed.bucket;
    if bucket.tiered_topics.as_ref().is_some_and(Vec::is_empty) {
        return None;
    }
    let is_wanted = |broker: i32| observed.member(broker).is_wanted;
    let is_current = |broker: i32| plan.restarts.iter().all(|(outdated, _)| *outdated != broker);
    let mut reports: Vec<_> = bucket.reports.iter().collect();
    reports.retain(|(broker, _)| is_wanted(**broker));
    // An outdated broker may have the old settings of the bucket, and get the new ones only with a new volume.
    if reports.iter().any(|(broker, _)| is_current(**broker)) {
        reports.retain(|(broker, _)| is_current(**broker));
    }
    let failure = reports.into_iter().find_map(|(broker, report)| {
        let cause = report.bucket_error.as_ref()?;
        Some(format!("broker {broker} cannot use the bucket: {cause}"))
    });
    failure.or_else(|| {
        // An outdated broker may be too old to report.
        let silent = bucket.silent.iter().find(|broker| is_wanted(**broker) && is_current(**broker))?;
        Some(format!("it is unknown whether broker {silent} can use the bucket"))
    })
}

fn abandoned_bucket(observed: &Observed<'_>) -> Option<Refusal> {
    let url = observed.cluster.abandoned_bucket()?;
    let cause = match &observed.bucket.tiered_topics {
        Some(topics) if let Some(first) = topics.first() => format!("topic {first} is tiered to {url}"),
        Some(_) if observed.bucket.is_in_use => format!("topics are backed up to {url}"),
        Some(_) => return None,
        None => format!("it is unknown whether topics are tiered to {url}"),
    };
    let remedy = match observed.cluster.spec.tiered_storage {
        Some(_) => "revert spec.tieredStorage.url, or confirm the change with spec.tieredStorage.previousUrl",
        None => {
            "keep spec.tieredStorage until no topic has remote.storage.enable=true, and ottla.backup.enable is false"
        }
    };
    Some(RefusalReason::BucketInUse.with(format!("{cause}; {remedy}")))
}
