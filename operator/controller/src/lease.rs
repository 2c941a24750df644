//! Leader election with a Kubernetes Lease, using the default timing of client-go.
//!
//! The leader stops writing at [`RENEW_DEADLINE`], before any candidate takes over at [`LEASE_DURATION`]. A
//! leader that misses the deadline exits, and becomes a candidate again when Kubernetes restarts it.
//!
//! Both periods are measured on the local monotonic clock. `kube-lease-manager` 0.13 instead compares the
//! holder's `renewTime` with the local wall clock, so clock skew could produce two leaders, and it exposes no
//! deadline to check before a write. `kube-leader-election` 0.44 does not support kube 5.

use crate::context::ReconcileError;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, PostParams};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A candidate takes over a Lease that it has observed unchanged for this long.
const LEASE_DURATION: Duration = Duration::from_secs(15);
/// The leader may write for this long after it sent its last successful renewal.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// The interval between attempts to acquire or renew the Lease.
const RETRY_PERIOD: Duration = Duration::from_secs(2);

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
        let until = *self.until.lock().unwrap_or_else(PoisonError::into_inner);
        if until.is_some_and(|until| Instant::now() >= until) {
            Err(ReconcileError::NotLeader)
        } else {
            Ok(())
        }
    }

    fn extend(&self, until: Instant) {
        *self.until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }
}

/// One replica's participation in the leader election.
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
    pub async fn acquire(&mut self, leadership: &Leadership) {
        loop {
            let started = Instant::now();
            match self.try_acquire_or_renew().await {
                Ok(true) => {
                    // The deadline counts from before the request, so a slow response cannot extend it.
                    leadership.extend(started + RENEW_DEADLINE);
                    return;
                }
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, "failed to acquire the Lease, retrying"),
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }

    /// Renews the Lease periodically, and returns when it is lost.
    pub async fn renew_until_lost(&mut self, leadership: &Leadership) {
        while leadership.check().is_ok() {
            tokio::time::sleep(RETRY_PERIOD).await;
            let started = Instant::now();
            match tokio::time::timeout(RENEW_DEADLINE, self.try_acquire_or_renew()).await {
                Ok(Ok(true)) => leadership.extend(started + RENEW_DEADLINE),
                Ok(Ok(false)) => return,
                Ok(Err(error)) => tracing::warn!(%error, "failed to renew the Lease"),
                Err(_) => return,
            }
        }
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
            return is_acquired(self.api.create(&PostParams::default(), &lease).await);
        };
        let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.clone()).unwrap_or_default();
        if !holder.is_empty() && holder != self.identity && !self.is_expired(&lease) {
            return Ok(false);
        }
        let lease = self.renewed(Some(lease));
        is_acquired(self.api.replace(&self.name, &PostParams::default(), &lease).await)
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

/// A conflict means that another candidate wrote the Lease first.
fn is_acquired(written: Result<Lease, kube::Error>) -> Result<bool, kube::Error> {
    match written {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
        Err(error) => Err(error),
    }
}
