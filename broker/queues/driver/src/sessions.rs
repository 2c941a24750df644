//! Share sessions: the partitions that a member fetches, and the order of its requests.
//!
//! A session belongs to the principal that opened it, and ends with the connection that used it last.

use super::{ServedGroup, Waiter};
use ottla_node::network::ConnectionInfo;
use ottla_queues_core::Charge;
use ottla_types::security::Principal;
use ottla_types::{ErrorCode, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub const OPEN_EPOCH: i32 = 0;
pub const CLOSE_EPOCH: i32 = -1;

const SESSION_BYTES: usize = 768;
/// Includes the member's entry in the share-partition.
const PARTITION_BYTES: usize = 96;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

#[derive(Debug)]
struct Session {
    group: Arc<ServedGroup>,
    principal: Principal,
    connection: u64,
    requested_at: Instant,
    next_epoch: i32,
    partitions: Arc<BTreeSet<TopicIdPartition>>,
    /// The session had no memory for partitions that the member has added. It delivers nothing, and ends once the
    /// member has acknowledged its records.
    is_draining: bool,
    /// Belongs to the latest request.
    waiter: Arc<Waiter>,
    charge: Charge,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.waiter.cancel();
    }
}

/// The partitions that a request adds to its session and removes from it.
#[derive(Debug, Default)]
pub struct Changes {
    pub added: BTreeSet<TopicIdPartition>,
    pub forgotten: BTreeSet<TopicIdPartition>,
}

/// The session as one request sees it.
#[derive(Debug)]
pub struct Turn {
    pub group: Arc<ServedGroup>,
    pub partitions: Arc<BTreeSet<TopicIdPartition>>,
    /// The session's next request or its end cancels this.
    pub waiter: Arc<Waiter>,
}

#[derive(Debug)]
pub struct Sessions {
    by_key: BTreeMap<SessionKey, Session>,
    max_sessions: usize,
}

impl Sessions {
    pub(super) fn new(max_sessions: usize) -> Self {
        Self { by_key: BTreeMap::new(), max_sessions }
    }

    pub(super) fn count(&self) -> usize {
        self.by_key.len()
    }

    pub fn count_and_limit(&self) -> (usize, usize) {
        (self.count(), self.max_sessions)
    }

    /// Opens, continues or closes a session. An error changes nothing.
    pub fn advance(
        &mut self,
        key: &SessionKey,
        epoch: i32,
        connection: &ConnectionInfo,
        changes: &Changes,
        serve_group: impl FnOnce() -> Arc<ServedGroup>,
    ) -> Result<Turn, ErrorCode> {
        let known = self.by_key.get(key);
        let mut partitions = match (known, epoch) {
            (Some(it), _) if it.principal != *connection.principal() => {
                return Err(ErrorCode::GroupAuthorizationFailed);
            }
            (None, OPEN_EPOCH) if self.count() >= self.max_sessions => {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            (_, OPEN_EPOCH) => Arc::default(),
            (None, _) => return Err(ErrorCode::ShareSessionNotFound),
            (Some(session), CLOSE_EPOCH) => {
                let group = session.group.clone();
                self.remove(key, session.connection);
                return Ok(Turn { group, partitions: Arc::default(), waiter: Arc::default() });
            }
            (Some(it), _) if it.next_epoch == epoch => it.partitions.clone(),
            (Some(_), _) => return Err(ErrorCode::InvalidShareSessionEpoch),
        };
        if !changes.forgotten.is_empty() || !changes.added.is_subset(&partitions) {
            partitions = Arc::new(&(&*partitions | &changes.added) - &changes.forgotten);
        }
        let mut bytes =
            SESSION_BYTES + key.group.len() + key.member.len() + partitions.len() * PARTITION_BYTES;
        let charged_bytes = known.map_or(0, |session| session.charge.bytes());
        let group = known.map_or_else(serve_group, |session| session.group.clone());
        let was_draining = epoch != OPEN_EPOCH && known.is_some_and(|session| session.is_draining);
        let is_draining = was_draining || !group.account.fits_session(bytes.saturating_sub(charged_bytes));
        if is_draining {
            if epoch == OPEN_EPOCH || !group.dispatcher.lock().has_records(&key.member) {
                // Either error makes the client open a new session with all its partitions.
                return Err(if was_draining {
                    ErrorCode::ShareSessionNotFound
                } else {
                    ErrorCode::ShareSessionLimitReached
                });
            }
            partitions = Arc::default();
            bytes = charged_bytes;
        }
        if epoch == OPEN_EPOCH {
            group.dispatcher.lock().open_session(&key.member);
        }
        let turn = Turn { group: group.clone(), partitions: partitions.clone(), waiter: Arc::default() };
        let session = Session {
            principal: connection.principal().clone(),
            connection: connection.id,
            next_epoch: epoch.checked_add(1).unwrap_or(1),
            partitions,
            is_draining,
            waiter: turn.waiter.clone(),
            charge: group.account.charge(bytes),
            group,
            requested_at: Instant::now(),
        };
        self.by_key.insert(key.clone(), session);
        Ok(turn)
    }

    pub(super) fn of_connection(&self, connection: u64) -> Vec<SessionKey> {
        self.by_key
            .iter()
            .filter(|(_, session)| session.connection == connection)
            .map(|(key, _)| key.clone())
            .collect()
    }

    fn find(&self, key: &SessionKey, connection: u64) -> Option<&Session> {
        self.by_key.get(key).filter(|session| session.connection == connection)
    }

    /// The time since the last request, if that came over `connection`.
    pub(super) fn silence(&self, key: &SessionKey, connection: u64) -> Option<Duration> {
        let session = self.find(key, connection)?;
        Some(session.requested_at.elapsed())
    }

    /// Returns false unless `connection` has used the session last.
    pub(super) fn remove(&mut self, key: &SessionKey, connection: u64) -> bool {
        let Some(session) = self.find(key, connection) else { return false };
        session.group.dispatcher.lock().close_session(&key.member);
        self.by_key.remove(key);
        true
    }

    /// Makes the session's fetch try again.
    pub(super) fn wake(&self, key: &SessionKey) {
        if let Some(session) = self.by_key.get(key) {
            session.waiter.wake.notify_one();
        }
    }
}
