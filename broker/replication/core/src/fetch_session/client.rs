//! The client side of a fetch session, which builds incremental requests (Kafka's `FetchSessionHandler`).

use super::session::FetchPartition;
use super::{FULL_EPOCH, NO_SESSION, SessionHeader, next_epoch};
use foldhash::fast::FixedState;
use ottla_types::ErrorCode;
use std::collections::HashMap;
use std::hash::Hash;

/// The session part of a Fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionRequest<K> {
    pub header: SessionHeader,
    /// All partitions in a full request; only new and changed ones in an incremental request.
    pub partitions: Vec<(K, FetchPartition)>,
    /// The partitions to drop from the session.
    pub forgotten: Vec<K>,
}

/// The reason why a response must be discarded. The next request is a full fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionFailure {
    #[error("the broker refused the fetch session: {0}")]
    Refused(ErrorCode),
    #[error("the response is of session {got} instead of {expected}")]
    OtherSession { expected: i32, got: i32 },
}

/// A session with one broker, with partitions keyed by `K`. At most one request is in flight.
#[derive(Debug)]
pub struct ClientSession<K> {
    next: SessionHeader,
    entries: HashMap<K, Entry, FixedState>,
    /// The number of entries that have parameters.
    wanted: usize,
    /// The partitions that were added, updated or removed since the last request, each once.
    changed: Vec<K>,
}

#[derive(Debug, Default)]
struct Entry {
    /// `None` from the partition's removal until the next request.
    params: Option<FetchPartition>,
    is_changed: bool,
    /// The broker's copy of the session has the partition.
    is_known: bool,
}

impl<K: Ord + Hash + Clone> Default for ClientSession<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord + Hash + Clone> ClientSession<K> {
    #[must_use]
    pub fn new() -> Self {
        Self { next: SessionHeader::INITIAL, entries: HashMap::default(), wanted: 0, changed: Vec::new() }
    }

    /// Adds a partition or updates its fetch parameters.
    pub fn set(&mut self, key: K, params: FetchPartition) {
        let entry = self.entries.entry(key.clone()).or_default();
        let before = entry.params.replace(params);
        self.wanted += usize::from(before.is_none());
        if before != Some(params) && !std::mem::replace(&mut entry.is_changed, true) {
            self.changed.push(key);
        }
    }

    pub fn remove(&mut self, key: &K) {
        let Some(entry) = self.entries.get_mut(key).filter(|entry| entry.params.is_some()) else { return };
        entry.params = None;
        self.wanted -= 1;
        if !std::mem::replace(&mut entry.is_changed, true) {
            self.changed.push(key.clone());
        }
    }

    pub fn get(&self, key: &K) -> Option<&FetchPartition> {
        self.entries.get(key)?.params.as_ref()
    }

    /// All partitions, in the order of their keys.
    pub fn wanted(&self) -> impl Iterator<Item = (&K, &FetchPartition)> {
        let mut wanted: Vec<_> =
            self.entries.iter().filter_map(|(key, entry)| Some((key, entry.params.as_ref()?))).collect();
        wanted.sort_unstable_by_key(|(key, _)| *key);
        wanted.into_iter()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.wanted
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.wanted == 0
    }

    /// Builds the next request. The caller must call [`Self::handle_response`] or [`Self::handle_error`]
    /// before it builds another.
    pub fn request(&mut self) -> SessionRequest<K> {
        let is_full = self.next.epoch == FULL_EPOCH;
        if is_full {
            self.changed = self.entries.keys().cloned().collect();
        }
        self.changed.sort_unstable();
        let mut partitions = Vec::with_capacity(self.changed.len());
        let mut forgotten = Vec::new();
        for key in self.changed.drain(..) {
            let entry = self.entries.get_mut(&key).expect("only a request removes an entry");
            let was_known = std::mem::replace(&mut entry.is_known, true);
            entry.is_changed = false;
            if let Some(params) = entry.params {
                partitions.push((key, params));
            } else {
                self.entries.remove(&key);
                forgotten.extend((was_known && !is_full).then_some(key));
            }
        }
        SessionRequest { header: self.next, partitions, forgotten }
    }

    /// Advances the session with the top-level error and session id of a response.
    ///
    /// # Errors
    /// Fails if the response's partitions must be discarded.
    pub fn handle_response(&mut self, error: ErrorCode, session_id: i32) -> Result<(), SessionFailure> {
        if error != ErrorCode::None {
            self.next = match error {
                ErrorCode::FetchSessionIdNotFound => SessionHeader::INITIAL,
                _ => SessionHeader { epoch: FULL_EPOCH, ..self.next },
            };
            return Err(SessionFailure::Refused(error));
        }
        if session_id == NO_SESSION {
            self.next = SessionHeader::INITIAL;
            return Ok(());
        }
        if self.next.epoch != FULL_EPOCH && session_id != self.next.id {
            let expected = self.next.id;
            self.next.epoch = FULL_EPOCH;
            return Err(SessionFailure::OtherSession { expected, got: session_id });
        }
        self.next = SessionHeader { id: session_id, epoch: next_epoch(self.next.epoch) };
        Ok(())
    }

    /// Falls back to a full request after a lost response, because the broker's epoch is now unknown.
    pub fn handle_error(&mut self) {
        self.next.epoch = FULL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use super::super::cache::{Cache, CacheLimits, OpenResult};
    use super::super::session::PartitionKey;
    use super::*;
    use ottla_types::{LeaderEpoch, TopicId};
    use proptest::prelude::*;

    fn params(fetch_offset: i64) -> FetchPartition {
        FetchPartition {
            fetch_offset,
            log_start_offset: 0,
            max_bytes: 1,
            current_leader_epoch: LeaderEpoch(1),
            last_fetched_epoch: LeaderEpoch(1),
        }
    }

    fn established() -> ClientSession<i32> {
        let mut session = ClientSession::new();
        session.set(1, params(0));
        session.set(2, params(0));
        session.request();
        session.handle_response(ErrorCode::None, 77).unwrap();
        session
    }

    #[test]
    fn the_first_request_lists_all_partitions_and_the_next_only_changes() {
        let mut session = established();
        session.set(2, params(5));
        session.set(1, params(0));
        session.set(3, params(0));
        assert_eq!(
            session.request(),
            SessionRequest {
                header: SessionHeader { id: 77, epoch: 1 },
                partitions: vec![(2, params(5)), (3, params(0))],
                forgotten: vec![],
            }
        );
        session.handle_response(ErrorCode::None, 77).unwrap();
        session.remove(&1);
        let next = session.request();
        assert_eq!((next.header.epoch, next.partitions, next.forgotten), (2, vec![], vec![1]));
    }

    #[test]
    fn a_partition_added_and_removed_between_requests_is_not_named() {
        let mut session = established();
        session.set(9, params(0));
        session.remove(&9);
        session.remove(&1);
        session.set(1, params(3));
        let next = session.request();
        assert_eq!((next.partitions, next.forgotten), (vec![(1, params(3))], vec![]));
    }

    #[test]
    fn errors_start_over_with_a_full_request() {
        let mut session = established();
        session.request();
        let refused = session.handle_response(ErrorCode::InvalidFetchSessionEpoch, 0);
        assert_eq!(refused, Err(SessionFailure::Refused(ErrorCode::InvalidFetchSessionEpoch)));
        let next = session.request();
        assert_eq!(next.header, SessionHeader { id: 77, epoch: FULL_EPOCH });
        assert_eq!(next.partitions.len(), 2);
        session.handle_error();
        assert_eq!(session.request().header, SessionHeader { id: 77, epoch: FULL_EPOCH });
        let _ = session.handle_response(ErrorCode::FetchSessionIdNotFound, 0);
        assert_eq!(session.request().header, SessionHeader::INITIAL);
    }

    #[test]
    fn without_a_session_every_request_is_full() {
        let mut session = established();
        session.request();
        session.handle_response(ErrorCode::None, NO_SESSION).unwrap();
        assert_eq!(session.request().header, SessionHeader::INITIAL);
    }

    #[test]
    fn a_response_of_another_session_is_not_used() {
        let mut session = established();
        session.request();
        let failure = session.handle_response(ErrorCode::None, 78);
        assert_eq!(failure, Err(SessionFailure::OtherSession { expected: 77, got: 78 }));
    }

    proptest! {
        #[test]
        fn broker_and_client_agree_on_the_partitions(
            steps in prop::collection::vec((0..8i32, 0..3i64, any::<bool>(), 0..10u8), 1..80)
        ) {
            let limits = CacheLimits { slots: 1, partitions: 100, eviction_ms: 1_000 };
            let mut cache = Cache::new(limits, 3);
            let mut session = ClientSession::new();
            for (partition, offset, remove, delivery) in steps {
                let key = PartitionKey::by_id(TopicId::ZERO, partition);
                if remove { session.remove(&key) } else { session.set(key, params(offset)) }
                let request = session.request();
                let client = crate::fetch_session::FetchClient { uses_topic_ids: true, is_follower: true };
                let opened = cache.open(0, request.header, client, request.partitions, &request.forgotten);
                let OpenResult::Context(context) = opened else {
                    prop_assert!(session.handle_response(ErrorCode::FetchSessionIdNotFound, 0).is_err());
                    continue;
                };
                let mut read: Vec<_> = context.partitions().map(|(_, key, params)| (key.clone(), *params)).collect();
                read.sort_by(|a, b| a.0.cmp(&b.0));
                let wanted: Vec<_> = session.wanted().map(|(key, params)| (key.clone(), *params)).collect();
                prop_assert_eq!(read, wanted);
                match delivery {
                    0 => { cache.abandon(context); session.handle_error(); }
                    1 => { cache.finish(0, context); session.handle_error(); }
                    _ => {
                        let id = cache.finish(0, context);
                        prop_assert!(session.handle_response(ErrorCode::None, id).is_ok());
                    }
                }
            }
        }
    }
}
