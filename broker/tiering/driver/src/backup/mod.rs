//! The backup's moments (see `docs/decisions/0074-backup.md`). The first broker [takes](taker) them, and each leader
//! [marks and secures](marks) its partitions.

mod gate;
mod marks;
mod report;
mod requests;
mod taker;

pub use gate::WriteGate;

use super::coordinators::Cursor;
use super::{Tier, within_timeout};
use ottla_backup::age::Sightings;
use ottla_backup::moment::Moment;
use ottla_bucket::TierError;
use ottla_bucket::backup::Subject;
use ottla_client::Admin;
use ottla_metadata::Image;
use ottla_node::network::LogLimit;
use ottla_types::backup::{Cut, PeerRequest, PeerResponse};
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

/// The transaction coordinator's part in a [`Look`](ottla_types::backup::Look).
pub struct Committing(pub Box<FindProducers>);

type FindProducers = dyn Fn(&Image) -> Result<Vec<i64>, ErrorCode> + Send + Sync;

/// The token of a moment's owner, and its number.
type MomentKey = (u64, u64);

impl std::fmt::Debug for Committing {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Committing")
    }
}

#[derive(Debug, Default)]
pub(super) struct State {
    gate: WriteGate,
    committing: OnceLock<Committing>,
    published: Mutex<Option<(MomentKey, Arc<Moment>)>>,
    /// The connections outlast the names of the brokers, which Kubernetes deletes together with their cluster.
    admin: Mutex<Option<Admin>>,
    taker: tokio::sync::Mutex<taker::Taker>,
    /// Makes the taker give up a moment that waits for paced uploads.
    interrupt: Notify,
    held_by: Mutex<Option<taker::Obstacle>>,
    /// The last state of each coordinator's partition that this broker has stored for a moment.
    cursors: Mutex<BTreeMap<TopicIdPartition, (Cut, Cursor)>>,
    /// The coordinators' partitions may be compacted again from this time on.
    marks_expire_ms: Mutex<Option<u64>>,
    /// When this broker first saw that the cluster should have a moment.
    expected_since_ms: Mutex<Option<u64>>,
    sightings: Mutex<Sightings>,
    /// The other clusters in the bucket, with the time of the search.
    other_backups: Mutex<Option<(u64, Vec<String>)>>,
}

impl Tier {
    pub fn write_gate(&self) -> &WriteGate {
        &self.backup.gate
    }

    pub fn attach_transactions(&self, committing: Committing) {
        self.backup.committing.get_or_init(|| committing);
    }

    pub(super) fn published_moment(&self) -> Option<Arc<Moment>> {
        let token = self.broker.metadata.image().valid_bucket_claim()?.token;
        let published = self.backup.published.lock();
        published.as_ref().filter(|((owner, _), _)| *owner == token).map(|(_, moment)| moment.clone())
    }

    /// Reads each published moment, which tells the replicas how far they may compact and trim.
    pub(super) async fn follow_moments(self: Arc<Self>) {
        static LIMIT: LogLimit = LogLimit::new();
        loop {
            tokio::time::sleep(self.settings.tick()).await;
            self.expire_marks().await;
            self.note_expectation();
            if let Err(error) = self.load_published().await
                && let Some(suppressed) = LIMIT.pass()
            {
                tracing::warn!(%error, suppressed, "cannot read the backup's moment, so compaction waits; retrying");
            }
        }
    }

    async fn load_published(&self) -> Result<(), TierError> {
        let image = self.broker.metadata.image();
        let Some(claim) = image.valid_bucket_claim().filter(|_| self.has_passed_check()) else {
            return Ok(());
        };
        let key = (claim.token, image.moments().published);
        let is_known = |(known, _): &(MomentKey, _)| known.0 == key.0 && known.1 >= key.1;
        if key.1 == 0
            || self.rights().owner().is_none()
            || self.backup.published.lock().as_ref().is_some_and(is_known)
        {
            return Ok(());
        }
        let subject = Subject::moments(&claim.root);
        drop(image);
        if let Some(moment) = subject.load_latest(&*self.bucket, self.settings.backup_bytes).await? {
            *self.backup.published.lock() = Some((key, Arc::new(moment)));
            self.keep_connections().await;
        }
        Ok(())
    }

    /// Any broker may have to take the last moment, when Kubernetes has deleted the names of the others.
    async fn keep_connections(&self) {
        let Ok(admin) = self.peers().await else { return };
        let image = self.broker.metadata.image();
        let active = image.data_brokers().filter(|broker| broker.is_active());
        let ids: Vec<i32> = active.map(|broker| broker.id.0).collect();
        let connect = async |id: i32| _ = within_timeout(admin.client().broker(id)).await;
        let connecting: Vec<_> = ids.into_iter().map(connect).collect();
        futures::future::join_all(connecting).await;
    }

    async fn peers(&self) -> Result<Admin, TierError> {
        if let Some(admin) = self.backup.admin.lock().clone() {
            return Ok(admin);
        }
        let admin = within_timeout(self.own_cluster()).await?;
        Ok(self.backup.admin.lock().insert(admin).clone())
    }

    /// Sends a request to another broker.
    pub(super) async fn ask(
        &self,
        broker: BrokerId,
        request: PeerRequest,
    ) -> Result<PeerResponse, TierError> {
        self.peers().await?.ask_about_backup(broker.0, request).await.map_err(TierError::unavailable)
    }

    /// Sends a request to any broker, including this one.
    async fn direct(
        self: &Arc<Self>,
        broker: BrokerId,
        request: PeerRequest,
    ) -> Result<PeerResponse, TierError> {
        if broker == self.broker.config.node_id {
            self.answer(request).await
        } else {
            self.ask(broker, request).await
        }
    }

    pub async fn answer(self: &Arc<Self>, request: PeerRequest) -> Result<PeerResponse, TierError> {
        match request {
            PeerRequest::Look { hold_ms } => return self.look(hold_ms).await.map(PeerResponse::Look),
            PeerRequest::Secure { number, marks, hurries } => {
                return self.secure(number, marks, hurries).await.map(PeerResponse::Secured);
            }
            PeerRequest::Release {} => self.backup.gate.open(),
            PeerRequest::Upload { topics } => {
                return Ok(PeerResponse::Complete(self.upload_led(Some(&topics)).await));
            }
            PeerRequest::Reopen { topics } => self.reopen(topics).await?,
            PeerRequest::CheckAccess {} => self.show_access().await?,
        }
        Ok(PeerResponse::Done {})
    }
}
