//! Consumes the result stream of a controller: logs failures, and cleans up after deleted Clusters.

use crate::context::ReconcileError;
use futures::{Stream, StreamExt};
use kube::runtime::controller::{Action, Error as ControllerError};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use ottla_operator_core::cluster::Cluster;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The requeue interval after a failed reconciliation.
const ERROR_REQUEUE: Duration = Duration::from_secs(5);
/// This is short because terminating brokers wait for the cleanup.
const CLEANUP_RETRY_DELAY: Duration = Duration::from_secs(1);
/// After these attempts, only an API server that is unavailable is tried again. The brokers still stop, but one
/// at a time.
const CLEANUP_ATTEMPTS: u32 = 100;

pub(crate) type Failure = ControllerError<ReconcileError, watcher::Error>;

/// The error policy of all controllers. A conflict is retried after `soon`.
pub(crate) fn retry(error: &ReconcileError, soon: Duration) -> Action {
    if error.is_conflict() { Action::requeue(soon) } else { Action::requeue(ERROR_REQUEUE) }
}

/// Drives `results` to its end, and calls `cleanup` with the namespace and name of each Cluster that no
/// longer exists. Cleanups run concurrently with reconciliations, and are not retried after `stop`.
pub(crate) async fn drive<F>(
    results: impl Stream<Item = Result<(ObjectRef<Cluster>, Action), Failure>>,
    stop: impl Future<Output = ()> + Clone,
    cleanup: impl Fn(String, String) -> F,
) where
    F: Future<Output = Result<(), ReconcileError>>,
{
    let (cleanup, stop, running) = (&cleanup, &stop, &RunningCleanups::default());
    // The concurrency is bounded because at most one cleanup runs per cluster.
    let each = results.for_each_concurrent(None, |result| async move {
        match result {
            Ok(_) => {}
            Err(ControllerError::ObjectNotFound(cluster)) => {
                let key = (cluster.namespace.clone().unwrap_or_default(), cluster.name.clone());
                if running.begin(&key) {
                    retry_cleanup(&key, running, stop, cleanup).await;
                    running.end(&key);
                }
            }
            Err(error) => log_failure(&error),
        }
    });
    each.await;
}

/// Retries here because the controller cannot requeue a deleted object, and no further event may arrive.
async fn retry_cleanup<F>(
    key: &Key,
    running: &RunningCleanups,
    stop: &(impl Future<Output = ()> + Clone),
    cleanup: &impl Fn(String, String) -> F,
) where
    F: Future<Output = Result<(), ReconcileError>>,
{
    let (namespace, cluster) = key;
    for attempt in 1..=u32::MAX {
        match cleanup(namespace.clone(), cluster.clone()).await {
            Ok(()) if running.has_changed(key) => continue,
            Ok(()) | Err(ReconcileError::NotLeader) => return,
            Err(error)
                if attempt >= CLEANUP_ATTEMPTS
                    && (error.is_refusal() || !matches!(error, ReconcileError::Kube(_))) =>
            {
                return;
            }
            Err(error) => {
                tracing::warn!(%error, namespace, cluster, "cleanup of deleted Cluster failed, retrying")
            }
        }
        tokio::select! {
            () = tokio::time::sleep(if attempt < CLEANUP_ATTEMPTS { CLEANUP_RETRY_DELAY } else { ERROR_REQUEUE }) => {}
            () = stop.clone() => return,
        }
    }
}

/// The namespace and name of a Cluster.
type Key = (String, String);

/// The running cleanups, each with a flag that is set if an event arrived during the current attempt.
#[derive(Default)]
struct RunningCleanups(Mutex<HashMap<Key, bool>>);

impl RunningCleanups {
    fn clusters(&self) -> MutexGuard<'_, HashMap<Key, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if the caller should start the cleanup. Otherwise flags the running one to repeat.
    fn begin(&self, key: &Key) -> bool {
        let mut clusters = self.clusters();
        let is_new = !clusters.contains_key(key);
        clusters.insert(key.clone(), !is_new);
        is_new
    }

    /// Returns and clears the flag of a running cleanup.
    fn has_changed(&self, key: &Key) -> bool {
        self.clusters().get_mut(key).is_some_and(std::mem::take)
    }

    fn end(&self, key: &Key) {
        self.clusters().remove(key);
    }
}

fn log_failure(error: &Failure) {
    match error {
        ControllerError::ReconcilerFailed(cause, _) if cause.is_conflict() => {
            tracing::debug!(%error, "object was modified concurrently, retrying");
        }
        _ => tracing::warn!(%error, "reconcile failed, retrying"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use futures::future::pending;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::sync::Notify;

    fn deleted(name: &str) -> Result<(ObjectRef<Cluster>, Action), Failure> {
        Err(ControllerError::ObjectNotFound(Box::new(ObjectRef::<Cluster>::new(name).within("shop").erase())))
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_cleanup_is_retried_until_it_succeeds() {
        let tries = AtomicU32::new(0);
        let results = futures::stream::iter([deleted("prod")]);
        let once = |namespace: String, name: String| {
            assert_eq!((namespace.as_str(), name.as_str()), ("shop", "prod"));
            let number = tries.fetch_add(1, Ordering::Relaxed);
            async move { if number < 2 { Err(ReconcileError::Brokers("no answer".to_owned())) } else { Ok(()) } }
        };
        drive(results, pending(), once).await;
        assert_eq!(tries.load(Ordering::Relaxed), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_cleanup_does_not_block_others() {
        let other = Notify::new();
        let results = futures::stream::iter([deleted("slow"), deleted("other")]);
        let each = |_: String, name: String| {
            let other = &other;
            async move {
                if name == "slow" {
                    other.notified().await
                } else {
                    other.notify_one()
                }
                Ok(())
            }
        };
        assert!(drive(results, pending(), each).now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn events_during_a_cleanup_cause_one_more_run_afterwards() {
        let (concurrent, tries) = (AtomicU32::new(0), AtomicU32::new(0));
        let each = |_, _| async {
            assert_eq!(concurrent.fetch_add(1, Ordering::Relaxed), 0);
            tries.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(CLEANUP_RETRY_DELAY).await;
            concurrent.fetch_sub(1, Ordering::Relaxed);
            Ok(())
        };
        drive(futures::stream::iter([deleted("prod"), deleted("prod"), deleted("prod")]), pending(), each)
            .await;
        assert_eq!(tries.load(Ordering::Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cleanup_is_not_retried_after_the_lease_is_lost() {
        let tries = AtomicU32::new(0);
        let never = |_, _| {
            tries.fetch_add(1, Ordering::Relaxed);
            async { Err(ReconcileError::NotLeader) }
        };
        drive(futures::stream::iter([deleted("prod")]), pending(), never).await;
        assert_eq!(tries.load(Ordering::Relaxed), 1);
    }
}
