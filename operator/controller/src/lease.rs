//! Leader election with a Kubernetes Lease, using the default timing of client-go.
//!
//! The leader stops writing at [`RENEW_DEADLINE`], before any candidate takes over at [`LEASE_DURATION`]. A
//! leader that misses the deadline exits, and becomes a candidate again when Kubernetes restarts it.
//!
//! Both periods are measured on the local monotonic clock. `kube-lease-manager` 0.13 instead compares the
//! holder's `renewTime` with the local wall clock, so clock skew could produce two leaders, and it exposes no
//! deadline to check before a write. `kube-leader-election` 0.44 does not support kube 5.

use crate::api_client;
use crate::context::ReconcileError;
use crate::health::Health;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::{Api, PostParams};
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::time::Instant;

/// A candidate takes over a Lease that it has observed unchanged for this long.
const LEASE_DURATION: Duration = Duration::from_secs(15);
/// The leader may write for this long after it sent its last successful renewal.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// The interval between attempts to acquire or renew the Lease.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
/// Leaves time for a second attempt before the deadline.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The name of the election in [`Health`].
const SOURCE: &str = "acquiring the Lease";

/// The deadline until which this replica may write.
#[derive(Debug, Default)]
pub struct Leadership {
    /// `None` if leader election is disabled.
    until: Mutex<Option<Instant>>,
}

impl Leadership {
    /// Checks that this replica is still the leader.
    ///
    /// # Errors
    /// If the renew deadline has passed.
    pub fn check(&self) -> Result<(), ReconcileError> {
        if self.deadline().is_some_and(|until| Instant::now() >= until) {
            Err(ReconcileError::NotLeader)
        } else {
            Ok(())
        }
    }

    /// Runs `work`, but never polls it after the deadline, not even when a frozen process resumes.
    pub(crate) async fn guard<T>(&self, work: impl Future<Output = T>) -> Result<T, ReconcileError> {
        let (mut work, mut timer) = (pin!(work), pin!(tokio::time::sleep(RENEW_DEADLINE)));
        let poll = std::future::poll_fn(|context| {
            self.check()?;
            if let Some(deadline) = self.deadline() {
                timer.as_mut().reset(deadline);
                if timer.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Err(ReconcileError::NotLeader));
                }
            }
            work.as_mut().poll(context).map(Ok)
        });
        poll.await
    }

    /// The time for which no other replica can become the leader.
    pub(crate) fn until_takeover(&self) -> Option<Duration> {
        Some((self.deadline()? + LEASE_DURATION - RENEW_DEADLINE).saturating_duration_since(Instant::now()))
    }

    fn deadline(&self) -> Option<Instant> {
        *self.until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_deadline(&self, until: Instant) {
        *self.until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }
}

/// The client for the Lease, and the runtime on which the Lease is acquired and renewed.
pub struct Election {
    pub client: Client,
    pub runtime: Handle,
}

impl Election {
    /// Starts a thread with connections of its own. With thousands of resources and little CPU, the controllers can
    /// keep their thread busy beyond [`RENEW_DEADLINE`].
    pub(crate) async fn on_own_thread() -> anyhow::Result<Self> {
        let own = Builder::new_current_thread().enable_all().build()?;
        let runtime = own.handle().clone();
        let thread = std::thread::Builder::new().name("lease".to_owned());
        thread.spawn(move || own.block_on(std::future::pending::<()>()))?;
        // A client does its work on the runtime that created it.
        let client =
            runtime.spawn(async { api_client::connect().await.map(api_client::resilient) }).await??;
        Ok(Self { client, runtime })
    }
}

/// One replica's participation in the leader election.
#[derive(Clone)]
pub struct Candidate {
    api: Api<Lease>,
    name: String,
    identity: String,
    /// The last `resourceVersion` that another holder wrote, and when this replica first observed it.
    observed: Option<(String, Instant)>,
}

impl Candidate {
    #[must_use]
    pub fn new(api: Api<Lease>, name: String, identity: String) -> Self {
        Self { api, name, identity, observed: None }
    }

    /// Waits until this replica holds the Lease.
    pub async fn acquire(&mut self, leadership: &Leadership, health: &Health) {
        health.starts(SOURCE);
        loop {
            match self.attempt(leadership).await {
                Ok(true) => return health.works(SOURCE),
                Err(error) if !error.is_conflict() => health.fails(SOURCE, &error),
                _ => health.works(SOURCE),
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }

    /// Renews the Lease periodically. Returns at the deadline, or when the Lease names another holder. A conflict
    /// is no proof of that, because it also follows a renewal whose response was lost.
    pub async fn renew_until_lost(&mut self, leadership: &Leadership) {
        let renewals = async {
            let mut started = Instant::now();
            loop {
                tokio::time::sleep_until(started + RETRY_PERIOD).await;
                started = Instant::now();
                match self.attempt(leadership).await {
                    Ok(true) => {}
                    Ok(false) => return leadership.set_deadline(started),
                    Err(error) => tracing::warn!(%error, "failed to renew the Lease"),
                }
            }
        };
        let _ = leadership.guard(renewals).await;
    }

    async fn attempt(&mut self, leadership: &Leadership) -> Result<bool, ReconcileError> {
        // The deadline counts from before the request, so a slow response cannot extend it.
        let deadline = Instant::now() + RENEW_DEADLINE;
        let answer = tokio::time::timeout(ATTEMPT_TIMEOUT, self.try_acquire_or_renew()).await;
        let is_held =
            answer.map_err(|_| format!("the API server did not respond within {ATTEMPT_TIMEOUT:?}"))??;
        if is_held {
            leadership.set_deadline(deadline);
        }
        Ok(is_held)
    }

    /// Releases the Lease, so that a standby replica need not wait for it to expire.
    pub async fn release(&mut self) {
        let Ok(Some(mut lease)) = self.api.get_opt(&self.name).await else { return };
        let spec = lease.spec.get_or_insert_default();
        if spec.holder_identity.as_deref() == Some(self.identity.as_str()) {
            spec.holder_identity = None;
            let _ = self.api.replace(&self.name, &PostParams::default(), &lease).await;
        }
    }

    /// Returns false if another replica holds the Lease.
    async fn try_acquire_or_renew(&mut self) -> Result<bool, kube::Error> {
        let Some(lease) = self.api.get_opt(&self.name).await? else {
            let lease = self.renewed(None);
            return self.api.create(&PostParams::default(), &lease).await.map(|_| true);
        };
        let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.clone()).unwrap_or_default();
        if !holder.is_empty() && holder != self.identity && !self.is_expired(&lease) {
            return Ok(false);
        }
        let lease = self.renewed(Some(lease));
        self.api.replace(&self.name, &PostParams::default(), &lease).await.map(|_| true)
    }

    /// True if the Lease has not changed for [`LEASE_DURATION`].
    fn is_expired(&mut self, lease: &Lease) -> bool {
        let version = lease.metadata.resource_version.clone().unwrap_or_default();
        match &self.observed {
            Some((observed, since)) if *observed == version => since.elapsed() >= LEASE_DURATION,
            _ => {
                self.observed = Some((version, Instant::now()));
                false
            }
        }
    }

    fn renewed(&self, before: Option<Lease>) -> Lease {
        let now = MicroTime(Timestamp::now());
        let metadata = before.as_ref().map_or_else(
            || ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() },
            |before| before.metadata.clone(),
        );
        let mut spec = before.and_then(|before| before.spec).unwrap_or_default();
        if spec.holder_identity.as_deref() != Some(self.identity.as_str()) {
            spec.acquire_time = Some(now.clone());
            spec.lease_transitions = Some(spec.lease_transitions.unwrap_or(0) + 1);
        }
        let spec = LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: Some(LEASE_DURATION.as_secs() as i32),
            renew_time: Some(now),
            ..spec
        };
        Lease { metadata, spec: Some(spec) }
    }
}
