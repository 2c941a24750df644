//! Runs a restore at the broker that was asked for it. Every step can be repeated, so another request to any broker
//! continues a restore that has failed.

use super::Tier;
use super::restore_plan::PlannedRestore;
use ottla_bucket::TierError;
use ottla_bucket::roll_call::{PATIENCE_MS, RollCall};
use ottla_controller::TierCommand;
use ottla_controller::restore::{self, COORDINATOR_TOPICS};
use ottla_metadata::Image;
use ottla_metadata::record::RestoreStage;
use ottla_types::tier::{Restore, RestoreMode, RestoreState};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// A request returns after this time, and its client asks again.
const POLL_TIME: Duration = Duration::from_secs(2);
/// A result that nobody has collected is outdated after this time.
const RESULT_LIFETIME: Duration = Duration::from_secs(120);
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(300);

type Outcome = (Instant, Result<RestoreState, TierError>);

#[derive(Debug, Clone)]
pub(super) struct Job {
    request: Restore,
    outcome: watch::Receiver<Option<Outcome>>,
}

impl Tier {
    pub async fn restore(self: &Arc<Self>, request: Restore) -> Result<RestoreState, TierError> {
        let image = self.broker.metadata.image();
        let mut job = {
            let mut current = self.restore.lock();
            current.take_if(|job| {
                job.outcome
                    .borrow()
                    .as_ref()
                    .is_some_and(|(at, _)| job.request != request || at.elapsed() > RESULT_LIFETIME)
            });
            if current.is_none()
                && request.mode.changes_cluster()
                && image.restore_stage() == RestoreStage::Finished
            {
                let source = image.bucket_root().to_owned();
                if request.source.as_ref().is_none_or(|wanted| *wanted == source) {
                    return Ok(RestoreState::AlreadyRestored { source });
                }
            }
            current.get_or_insert_with(|| self.begin_restore(request.clone())).clone()
        };
        let _ = timeout(POLL_TIME, job.outcome.wait_for(Option::is_some)).await;
        let outcome = job.outcome.borrow().clone();
        // A different request has its turn afterwards.
        let Some((_, result)) = outcome.filter(|_| job.request == request) else {
            return Ok(RestoreState::Running {});
        };
        self.restore.lock().take_if(|current| current.outcome.same_channel(&job.outcome));
        result
    }

    fn begin_restore(self: &Arc<Self>, request: Restore) -> Job {
        let (sender, outcome) = watch::channel(None);
        let job = Job { request: request.clone(), outcome };
        let tier = self.clone();
        ottla_runtime::spawn(async move {
            let result = tier.run_restore(request).await;
            sender.send_replace(Some((Instant::now(), result)));
        });
        job
    }

    async fn run_restore(&self, request: Restore) -> Result<RestoreState, TierError> {
        let is_new = self.broker.metadata.image().restore_stage() == RestoreStage::Never;
        if request.if_needed && is_new && self.starts_empty(&request).await? {
            return Ok(RestoreState::NotNeeded {});
        }
        let root = self.find_root(&request).await?;
        let fits = restore::check_target(&self.broker.metadata.image(), &root);
        if !request.mode.changes_cluster() {
            let mut plan = self.plan_restore(&root, &request).await?.plan;
            plan.warnings.extend(fits.err().filter(|_| request.mode == RestoreMode::Preview));
            return Ok(RestoreState::Finished(plan));
        }
        fits.map_err(TierError::Unavailable)?;
        let PlannedRestore { plan, commands, setback, brokers, answers_roll_calls } =
            self.plan_restore(&root, &request).await?;
        // An owner would reuse the numbers of the lost manifests, and take their objects for garbage.
        if let Some(setback) = setback.filter(|_| request.mode == RestoreMode::TakeOver) {
            return Err(TierError::Unavailable(format!(
                "{setback} To give up their records, restore the cluster as a drill, and then take over."
            )));
        }
        let mut roll_call = None;
        // An earlier attempt may have taken over already, and this cluster would then answer its own call.
        if request.mode == RestoreMode::TakeOver && !request.force && self.check_ownership().await.is_err() {
            let call = RollCall::begin(&*self.bucket, &root, brokers).await?;
            let report_ms =
                if answers_roll_calls { 0 } else { call.next_reports_in_ms(self.broker.clock.wall_ms()) };
            if self.await_answer(&call, report_ms + PATIENCE_MS).await? {
                return Ok(RestoreState::SourceIsRunning {});
            }
            roll_call = Some(call);
        }
        tracing::warn!(source = root, mode = ?request.mode, topics = plan.topics.len(), "restoring the cluster from its bucket");
        for command in commands {
            self.submit(command).await?;
        }
        self.await_coordinators().await?;
        // A source that was only restarting may be back by now.
        if let Some(call) = roll_call
            && call.is_answered(&*self.bucket).await?
        {
            return Ok(RestoreState::SourceIsRunning {});
        }
        // Until here, a failure has left the source as it was.
        if request.mode == RestoreMode::TakeOver {
            self.take_over(true).await?;
        }
        self.submit(TierCommand::FinishRestore).await?;
        tracing::info!(source = root, "the cluster is restored");
        Ok(RestoreState::Finished(plan))
    }

    /// True if the cluster is in use, or has now begun without a restore because there is nothing to restore.
    async fn starts_empty(&self, request: &Restore) -> Result<bool, TierError> {
        if !self.broker.metadata.image().is_unused() {
            return Ok(true);
        }
        if request.source.is_some() || !self.find_roots().await?.is_empty() {
            return Ok(false);
        }
        tracing::info!("the bucket has no backup, so the cluster starts empty");
        // A cluster with a claim no longer waits for a restore.
        self.submit(TierCommand::Claim { number: 1, is_forced: false }).await.map(|()| true)
    }

    async fn await_coordinators(&self) -> Result<(), TierError> {
        let has_coordinators = |image: &Image| {
            let mut partitions = COORDINATOR_TOPICS
                .iter()
                .filter_map(|name| image.topic_by_name(name))
                .flat_map(|topic| &topic.partitions);
            partitions.all(|partition| !partition.recovering)
        };
        // Otherwise an image from before the last command could pass for one without coordinators.
        if !self.broker.metadata.confirm(COORDINATOR_TIMEOUT).await {
            return Err(TierError::unavailable("no active controller has confirmed the metadata"));
        }
        let restored = timeout(COORDINATOR_TIMEOUT, self.broker.metadata.wait_until(has_coordinators)).await;
        restored.map(drop).map_err(|_| {
            TierError::unavailable("the groups have not been restored yet; see `ottla cluster health`")
        })
    }
}
