//! Sends the requests of a restore, and stores their results in the status.

use super::apply::update_status;
use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use futures::FutureExt;
use k8s_openapi::jiff::Timestamp;
use ottla_operator_core::cluster::{Cluster, RestoreStatus};
use ottla_operator_core::plan::RestoreStep;

pub(super) async fn apply(
    context: &Context,
    cluster: &mut Cluster,
    observation: &Observation,
    step: &RestoreStep,
) -> Result<(), ReconcileError> {
    let admin = || observation.admin.as_ref().ok_or_else(|| "the brokers are unreachable".to_owned());
    // An error of the brokers is a result to store, and only the loss of the Lease fails a write.
    let result = match step {
        RestoreStep::Record(status) => status.clone(),
        RestoreStep::Run(status, request) => {
            store(context, cluster, Some(status.clone())).await?;
            let call = admin()?.restore(request.clone()).map(Ok::<_, ReconcileError>);
            Some(status.after_run(context.write("restore", call).await?, Timestamp::now()))
        }
        RestoreStep::TakeOver(status) => {
            store(context, cluster, Some(status.clone())).await?;
            let call = admin()?.take_over_bucket().map(Ok::<_, ReconcileError>);
            Some(status.after_take_over(context.write("take over", call).await?))
        }
    };
    store(context, cluster, result).await
}

/// After a failure, `cluster` keeps its previous state, so that a later write records no request that was never sent.
async fn store(
    context: &Context,
    cluster: &mut Cluster,
    restore: Option<RestoreStatus>,
) -> Result<(), ReconcileError> {
    let mut updated = cluster.clone();
    update_status(context, &mut updated, |status| status.restore = restore).await?;
    *cluster = updated;
    Ok(())
}
