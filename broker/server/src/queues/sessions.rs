//! Share sessions: the partitions that a member fetches, and the order of its requests.
//!
//! A session belongs to the principal that opened it, and ends with the connection that used it last.

use super::Waiter;
use crate::network::ConnectionInfo;
use ottla_core::share::{Charge, MemoryQuota};
use ottla_types::security::Principal;
use ottla_types::{ErrorCode, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const OPEN_EPOCH: i32 = 0;
pub const CLOSE_EPOCH: i32 = -1;

const SESSION_BYTES: usize = 512;
/// Includes the member's entry in the share-partition.
const PARTITION_BYTES: usize = 96;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

#[derive(Debug)]
struct Session {
    principal: Principal,
    connection: u64,
    next_epoch: i32,
    partitions: Arc<BTreeSet<TopicIdPartition>>,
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
    pub partitions: Arc<BTreeSet<TopicIdPartition>>,
    /// The session's next request or its end cancels this.
    pub waiter: Arc<Waiter>,
}

#[derive(Debug)]
pub struct Sessions {
    by_key: BTreeMap<SessionKey, Session>,
    max_sessions: usize,
    quota: Arc<MemoryQuota>,
}

impl Sessions {
    pub(super) fn new(max_sessions: usize, quota: Arc<MemoryQuota>) -> Self {
        Self { by_key: BTreeMap::new(), max_sessions, quota }
    }

    pub(super) fn count(&self) -> usize {
        self.by_key.len()
    }

    /// Opens, continues or closes a session. An error changes nothing.
    pub fn advance(
        &mut self,
        key: &SessionKey,
        epoch: i32,
        connection: &ConnectionInfo,
        changes: &Changes,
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
            (Some(_), CLOSE_EPOCH) => {
                self.by_key.remove(key);
                return Ok(Turn { partitions: Arc::default(), waiter: Arc::default() });
            }
            (Some(it), _) if it.next_epoch == epoch => it.partitions.clone(),
            (Some(_), _) => return Err(ErrorCode::InvalidShareSessionEpoch),
        };
        if !changes.forgotten.is_empty() || !changes.added.is_subset(&partitions) {
            partitions = Arc::new(&(&*partitions | &changes.added) - &changes.forgotten);
        }
        let bytes = SESSION_BYTES + key.group.len() + key.member.len() + partitions.len() * PARTITION_BYTES;
        let growth = bytes.saturating_sub(known.map_or(0, |it| it.charge.bytes()));
        if growth > self.quota.limit_bytes.saturating_sub(self.quota.used_bytes()) {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let turn = Turn { partitions: partitions.clone(), waiter: Arc::default() };
        let session = Session {
            principal: connection.principal().clone(),
            connection: connection.id,
            next_epoch: epoch.checked_add(1).unwrap_or(1),
            partitions,
            waiter: turn.waiter.clone(),
            charge: self.quota.charge(bytes),
        };
        self.by_key.insert(key.clone(), session);
        Ok(turn)
    }

    pub(super) fn remove_connection(&mut self, connection: u64) -> Vec<SessionKey> {
        self.by_key
            .extract_if(.., |_, session| session.connection == connection)
            .map(|(key, _)| key)
            .collect()
    }
}
