//! Passes the requests of SQS workers from the broker that has received and authorized them to the leaders.
//!
//! The polls that wait for a queue form a [`Line`] at that broker. Only its first poll asks the leaders, so a
//! thousand idle workers cost them as little as one, and no job is leased for a worker that has left.

use super::Queues;
use super::calls::{Call, Reply, batched};
use super::leases::{Lease, LeaseRequest, Leased, NoJob};
use ottla_queues_core::{LeaseAction, LeaseLimits, LeaseOutcome, ShareKey};
use ottla_types::backoff::Backoff;
use ottla_types::{ApiError, BrokerId, ErrorCode, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, Notify, oneshot};
use tokio::time::{Instant, sleep, timeout};

/// This outlasts an election after a silent failure, and ends before the SDKs' own timeouts.
const RETRY_TIME: Duration = Duration::from_secs(15);
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(250);

/// The polls of one queue that wait at this broker.
#[derive(Debug, Default)]
pub struct Line {
    /// The first poll holds this.
    pub turn: Mutex<()>,
    /// A leader may have jobs.
    pub due: Notify,
}

/// Repeats a request through a change of leader.
#[derive(Debug)]
pub struct Retries {
    backoff: Backoff,
    deadline: Option<Instant>,
}

impl Retries {
    pub(super) const fn has_begun(&self) -> bool {
        self.deadline.is_some()
    }

    /// Waits for the next attempt, or returns the error if that is final.
    pub async fn pause_after(&mut self, error: ApiError) -> Result<(), ApiError> {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + RETRY_TIME);
        let may_pass = error.code.is_retriable() && error.code != ErrorCode::ThrottlingQuotaExceeded;
        if !may_pass || Instant::now() >= deadline {
            return Err(error);
        }
        sleep(self.backoff.next_delay()).await;
        Ok(())
    }
}

/// Leases on their way to a worker. Dropping them takes the deliveries back.
#[derive(Debug)]
pub struct Delivery {
    queues: Arc<Queues>,
    group: Arc<str>,
    pub leased: Leased,
}

impl Delivery {
    /// Reports that the worker gets the jobs.
    pub fn hand_over(mut self) {
        self.leased.leases.clear();
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if !self.leased.leases.is_empty() {
            let (queues, key) = (self.queues.clone(), ShareKey::of_jobs(self.group.clone(), self.leased.id));
            let changes: Vec<_> =
                self.leased.leases.iter().map(|lease| (*lease, LeaseAction::Undo)).collect();
            ottla_runtime::spawn(async move { _ = queues.change_leases(&key, &changes).await });
        }
    }
}

/// One attempt of a worker to get jobs.
#[derive(Debug, Clone, Copy)]
pub struct Poll<'a> {
    pub group: &'a Arc<str>,
    pub partitions: &'a [TopicIdPartition],
    pub limits: LeaseLimits,
    pub needs_permits: bool,
    /// The poll will wait in the group's [`Line`].
    pub will_wait: bool,
}

impl Queues {
    pub fn retries(&self) -> Retries {
        Retries { backoff: Backoff::new(MIN_BACKOFF, MAX_BACKOFF), deadline: None }
    }

    /// Returns false unless the metadata is confirmed in time to have all that was committed before this call.
    pub async fn confirm_metadata(&self) -> bool {
        timeout(self.write_timeout, self.confirmations.wait(&self.broker.metadata)).await.is_ok()
    }

    pub fn line_of(&self, group: &Arc<str>) -> Arc<Line> {
        let mut lines = self.lines.lock();
        lines.get(group).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::<Line>::default();
            lines.insert(group.clone(), Arc::downgrade(&line));
            line
        })
    }

    pub(super) fn wake_line(&self, group: &str) {
        if let Some(line) = self.lines.lock().get(group).and_then(Weak::upgrade) {
            line.due.notify_one();
        }
    }

    /// Asks one leader after another until one has jobs. Without any, the failure of one leader is an error.
    pub async fn lease(self: &Arc<Self>, poll: Poll<'_>) -> Result<Result<Delivery, NoJob>, ApiError> {
        let mut result = Ok(NoJob::Empty);
        let mut by_leader: Vec<(Option<BrokerId>, Vec<_>)> = Vec::new();
        let mut places = BTreeMap::new();
        // Any partition may be first, or a busy one would starve the others.
        let first = rand::random_range(0..poll.partitions.len().max(1));
        for &id in poll.partitions.iter().cycle().skip(first).take(poll.partitions.len()) {
            match self.other_leader(id) {
                Ok(leader) => {
                    let place = *places.entry(leader).or_insert_with(|| {
                        by_leader.push((leader, Vec::new()));
                        by_leader.len() - 1
                    });
                    by_leader[place].1.push(id);
                }
                Err(code) => result = Err(code.into()),
            }
        }
        for (leader, partitions) in by_leader {
            let request = LeaseRequest {
                group: poll.group.clone(),
                partitions,
                limits: poll.limits,
                needs_permits: poll.needs_permits,
                watcher: poll.will_wait.then_some(self.broker.config.node_id),
            };
            match self.lease_at(leader, request).await {
                Ok(Ok(delivery)) => return Ok(Ok(delivery)),
                Ok(Err(reason)) => result = result.map(|earlier| reason.max(earlier)),
                Err(error) => result = Err(error),
            }
        }
        result.map(Err)
    }

    async fn lease_at(
        self: &Arc<Self>,
        leader: Option<BrokerId>,
        request: LeaseRequest,
    ) -> Result<Result<Delivery, NoJob>, ApiError> {
        let (queues, group) = (self.clone(), request.group.clone());
        let Some(to) = leader else {
            return Ok(self.lease_led(&request)?.map(|leased| Delivery { queues, group, leased }));
        };
        // The call outlives a poll that ends meanwhile, so that its leases are taken back.
        let (sender, receiver) = oneshot::channel();
        ottla_runtime::spawn(async move {
            let leasing = match batched(&queues.leases, to, Call::Lease(request)).await {
                Some(Ok(Reply::Leased(leasing))) => leasing,
                other => Err(other.and_then(Result::err).unwrap_or(ErrorCode::NetworkException).into()),
            };
            _ = sender.send(leasing.map(|leasing| leasing.map(|leased| Delivery { queues, group, leased })));
        });
        receiver.await.map_err(|_| ErrorCode::NetworkException)?
    }

    /// Returns an outcome for each change, once all are stored. None is [`LeaseOutcome::NotYet`].
    pub async fn change_leases(
        self: &Arc<Self>,
        key: &ShareKey,
        changes: &[(Lease, LeaseAction)],
    ) -> Result<Vec<LeaseOutcome>, ApiError> {
        let mut retries = self.retries();
        loop {
            let error = match self.change_leases_once(key, changes).await {
                Ok(outcomes) if outcomes.contains(&LeaseOutcome::NotYet) => {
                    ApiError::new(ErrorCode::LeaderNotAvailable, "The leader has not found the job yet.")
                }
                // An attempt without an answer may have ended the lease itself.
                Ok(outcomes) if retries.has_begun() => {
                    let ends_lease = |action| action == LeaseAction::EndAfter(0);
                    let each = outcomes.into_iter().zip(changes);
                    return Ok(Vec::from_iter(each.map(|(outcome, (_, action))| {
                        if ends_lease(*action) { LeaseOutcome::Done } else { outcome }
                    })));
                }
                Ok(outcomes) => return Ok(outcomes),
                Err(_) if self.is_deleted(key.id) => return Ok(vec![LeaseOutcome::Gone; changes.len()]),
                Err(error) => error,
            };
            retries.pause_after(error).await?;
        }
    }

    async fn change_leases_once(
        self: &Arc<Self>,
        key: &ShareKey,
        changes: &[(Lease, LeaseAction)],
    ) -> Result<Vec<LeaseOutcome>, ApiError> {
        let Some(to) = self.other_leader(key.id)? else { return self.change_leases_led(key, changes).await };
        let call = Call::ChangeLeases(key.clone(), changes.to_vec());
        match batched(&self.lease_changes, to, call).await.ok_or(ErrorCode::NetworkException)?? {
            Reply::LeasesChanged(outcomes) => outcomes,
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }
}
