//! Deletes a rollback Job whose pod cannot start.
//!
//! If that Job fails or outlasts Helm's timeout, Helm leaves the release in `pending-rollback` and refuses all
//! upgrades. If the Job is deleted, Helm completes the rollback.

use super::{RELEASE_LABEL, rollback};
use crate::context::{Context, ReconcileError, ignore_not_found};
use k8s_openapi::api::batch::v1::{Job, JobStatus};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, ListParams, Preconditions};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(15);
/// The time that the pod gets to start, in addition to that of its work.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which a Job without any pod counts as refused by a quota or a policy.
const CREATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until the process ends.
pub(crate) async fn watch(context: Arc<Context>, namespace: String, release: String) {
    let jobs = Api::<Job>::namespaced(context.client.clone(), &namespace);
    let mut has_failed = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let result = delete_overdue(&context, &jobs, &release).await;
        if let (Err(error), false) = (&result, has_failed) {
            tracing::warn!(%error, "cannot check the rollback Jobs of the release, retrying");
        }
        has_failed = result.is_err();
    }
}

async fn delete_overdue(context: &Context, jobs: &Api<Job>, release: &str) -> Result<(), ReconcileError> {
    let ours = ListParams::default().labels(&format!("{RELEASE_LABEL}={release},ottla.dev/hook=rollback"));
    for job in jobs.list(&ours).await? {
        let has_succeeded = job.status.as_ref().is_some_and(|status| status.completion_time.is_some());
        let is_refused = job.status.as_ref().is_some_and(has_never_had_a_pod);
        let timeout = if is_refused { CREATION_TIMEOUT } else { START_TIMEOUT + rollback::TIMEOUT };
        let due_at = job.creation_timestamp().map(|at| at.0 + timeout);
        if has_succeeded || due_at.is_none_or(|at| Timestamp::now() < at) {
            continue;
        }
        let note = "the Job did not finish, so the Cluster and the other resources of the values may not be rolled \
                    back; see the Events of its pod, and then run helm upgrade";
        context.events.warning(&job, "RollbackSkipped", note).await;
        let params = DeleteParams::background()
            .preconditions(Preconditions { uid: job.uid(), resource_version: None });
        ignore_not_found(context.write("Job", jobs.delete(&job.name_any(), &params)).await)?;
    }
    Ok(())
}

/// Without a start time, the Job controller has not tried to create a pod yet.
fn has_never_had_a_pod(status: &JobStatus) -> bool {
    let counted: i32 = [status.active, status.succeeded, status.failed].iter().flatten().sum();
    let has_uncounted = status
        .uncounted_terminated_pods
        .as_ref()
        .is_some_and(|pods| pods.succeeded.is_some() || pods.failed.is_some());
    status.start_time.is_some() && counted == 0 && !has_uncounted
}
