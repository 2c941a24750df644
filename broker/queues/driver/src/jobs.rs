//! Lists and changes single jobs at the leader of their partition, which also takes back the dead ones.

use super::calls::{Call, Reply};
use super::copies::READ_PAUSE;
use super::describe::view_of;
use super::{LedPartition, OUT_OF_MEMORY, Queues};
use ottla_metadata::feature::{MANAGED_JOBS, SHARE_VERSION};
use ottla_node::rpc::plane::Lane;
use ottla_queues_core::{Scan, ShareKey, SharePartition, SurveyStep, Transfer, Vacancy};
use ottla_types::jobs::{JobState, JobsPage, JobsRequest};
use ottla_types::{ApiError, ErrorCode, Offset, TopicIdPartition};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A request returns what it has done by then.
pub(super) const SCAN_TIME: Duration = Duration::from_secs(1);

/// The calls of a dead-letter partition's leader to that of a share-partition.
#[derive(Debug, Serialize, Deserialize)]
pub enum ReturnCall {
    Vacancy(Vec<Offset>),
    Transfer(Transfer),
    FirstLetterIn(TopicIdPartition),
}

/// Repeats a step until it is done or `limit` has passed, and returns the last one.
pub(super) async fn run_steps(
    limit: Duration,
    mut step: impl FnMut() -> Result<SurveyStep, ApiError>,
) -> Result<SurveyStep, ApiError> {
    let deadline = Instant::now() + limit;
    loop {
        match step()? {
            last if last == SurveyStep::Done || Instant::now() >= deadline => return Ok(last),
            SurveyStep::Waits => sleep(READ_PAUSE).await,
            _ => tokio::task::yield_now().await,
        }
    }
}

/// A request that has waited in vain must not look like progress, or its client would repeat it for ever.
pub(super) fn ensure_progress(scan: &Scan, last: SurveyStep) -> Result<(), ApiError> {
    if last == SurveyStep::Waits && scan.page.rest.start <= scan.request.offsets.start {
        return Err(ApiError::new(ErrorCode::KafkaStorageError, "The records cannot be read now."));
    }
    Ok(())
}

pub(super) fn refusal_on_copy() -> ApiError {
    ApiError::new(
        ErrorCode::PolicyViolation,
        "The topic is a mirror's copy, so manage its jobs at the source.",
    )
}

impl Queues {
    /// Whether the cluster's `share.version` lets the brokers store what has become of single jobs.
    pub(super) fn manages_jobs(&self) -> bool {
        self.broker.metadata.image().feature(SHARE_VERSION) >= MANAGED_JOBS
    }

    /// Whether a mirror still writes the partition.
    pub(super) fn is_copy(&self, id: TopicIdPartition) -> bool {
        self.broker.metadata.image().mirrored(id).is_some_and(|copy| !copy.topic.has_ended())
    }

    /// Passes an authorized request to the leader of its partition.
    pub async fn manage(self: &Arc<Self>, request: JobsRequest) -> Result<JobsPage, ApiError> {
        if !self.manages_jobs() {
            let message = format!(
                "Single jobs and redrives need {SHARE_VERSION} {MANAGED_JOBS}. Once all brokers are upgraded, run \
                 `ottla cluster features --set {SHARE_VERSION}={MANAGED_JOBS}`; see docs/operate/upgrade.md."
            );
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
        let topic_id = self.broker.metadata.image().topic_id(&request.at.topic);
        let topic_id = topic_id.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let id = TopicIdPartition { topic_id, partition: request.at.partition };
        let Some(to) = self.other_leader(id)? else { return self.manage_led(id, request).await };
        match self.call_alone(Lane::Jobs, to, &Call::Jobs(id, Box::new(request))).await? {
            Reply::Jobs(page) => *page,
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    pub(super) async fn manage_led(
        self: &Arc<Self>,
        id: TopicIdPartition,
        request: JobsRequest,
    ) -> Result<JobsPage, ApiError> {
        if request.is_change() && self.is_copy(id) {
            return Err(refusal_on_copy());
        }
        let mut scan = Scan::new(request)?;
        if scan.request.state == JobState::Dead {
            return self.manage_dead(ShareKey::of_letters(&*scan.request.group, id), scan).await;
        }
        let key = ShareKey::of_jobs(&*scan.request.group, id);
        let Some(partition) = self.load(&key, scan.request.is_change()).await? else {
            let message = "The group has not subscribed to this partition.";
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        let step = || {
            let view = view_of(&partition.replica)?;
            partition.update(|state, now| {
                state.used_ms = now.now_ms;
                let machine = state.machine.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
                machine.handle_log_change(view.visible(machine.config()));
                machine.manage(&mut scan, &mut state.log, now)
            })
        };
        let last = run_steps(SCAN_TIME, step).await;
        partition.changed.notify_one();
        if scan.request.is_change() && scan.page.tally.total() > 0 {
            // The next request meets the same obstacle, and this one reports what it has changed.
            self.confirm(&partition).await?;
        } else {
            ensure_progress(&scan, last?)?;
        }
        Ok(scan.page)
    }

    /// Waits until the present state is stored, which also shows that no other leader and no reset has replaced it.
    async fn confirm(&self, partition: &LedPartition) -> Result<(), ErrorCode> {
        let stored = partition.update(|state, now| {
            state.used_ms = now.now_ms;
            (!state.is_closed).then(|| state.until_stored())
        });
        let stored = timeout(self.write_timeout, stored.ok_or(ErrorCode::NotLeaderOrFollower)?).await;
        stored.map_err(|_| ErrorCode::RequestTimedOut)?.map_err(|_| ErrorCode::NotLeaderOrFollower)
    }

    /// Returns `None` if the share-partition has no state.
    pub(super) async fn load(
        self: &Arc<Self>,
        key: &ShareKey,
        is_change: bool,
    ) -> Result<Option<Arc<LedPartition>>, ApiError> {
        let Some(stored) = self.peek(key).await? else { return Ok(None) };
        let replica = self.broker.replicas.get(key.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        // A load counts as work in this cluster, after which a mirror may no longer copy the source's position.
        if self.is_copy(key.id)
            || !is_change && self.follows_source(key, &stored.state, &self.config_of(key, &replica))
        {
            return Err(refusal_on_copy());
        }
        self.broker
            .registration
            .lease
            .check(&self.broker.metadata.image())
            .map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        let partition = self
            .open(key, replica)?
            .ok_or_else(|| ApiError::new(ErrorCode::KafkaStorageError, OUT_OF_MEMORY))?;
        self.confirm(&partition).await?;
        Ok(Some(partition))
    }

    /// Makes a call to the leader of a share-partition. One that does not exist replies with nothing.
    pub(super) async fn call_for_return(
        self: &Arc<Self>,
        key: ShareKey,
        call: ReturnCall,
    ) -> Result<Reply, ErrorCode> {
        if self.is_deleted(key.id) {
            return Ok(Reply::Nothing);
        }
        match self.other_leader(key.id)? {
            None => self.answer_return(&key, call).await,
            Some(to) => self.call_alone(Lane::ReturnedJobs, to, &Call::Return(key, call)).await,
        }
    }

    pub(super) async fn answer_return(
        self: &Arc<Self>,
        key: &ShareKey,
        call: ReturnCall,
    ) -> Result<Reply, ErrorCode> {
        if self.is_copy(key.id) {
            return Ok(Reply::Nothing);
        }
        let Some(partition) = self.load(key, true).await.map_err(|error| error.code)? else {
            return Ok(Reply::Nothing);
        };
        let reply = match call {
            ReturnCall::Vacancy(offsets) => return vacancy(&partition, &offsets).await.map(Reply::Vacancy),
            ReturnCall::Transfer(transfer) => {
                Reply::IsTaken(with_machine(&partition, |machine| machine.take_transfer(&transfer))?)
            }
            ReturnCall::FirstLetterIn(id) => with_machine(&partition, |machine| machine.first_letter_in(id))?
                .map_or(Reply::Nothing, Reply::Offset),
        };
        self.confirm(&partition).await?;
        Ok(reply)
    }
}

fn with_machine<R>(
    partition: &LedPartition,
    call: impl FnOnce(&mut SharePartition) -> R,
) -> Result<R, ErrorCode> {
    partition.update(|state, _| state.machine.as_mut().map(call).ok_or(ErrorCode::NotLeaderOrFollower))
}

/// A letter can be read a moment before its job is finished.
async fn vacancy(partition: &LedPartition, offsets: &[Offset]) -> Result<Vacancy, ErrorCode> {
    let step = || {
        let is_finishing = with_machine(partition, |machine| machine.is_finishing(offsets))?;
        Ok(if is_finishing { SurveyStep::Waits } else { SurveyStep::Done })
    };
    run_steps(SCAN_TIME, step).await.map_err(|error| error.code)?;
    let log_start_offset = view_of(&partition.replica)?.log_start_offset;
    with_machine(partition, |machine| machine.vacancy(offsets, log_start_offset))
}
