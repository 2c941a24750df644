//! The broker's fetch sessions and their eviction (KIP-227, Kafka's `FetchSessionCache`).
//!
//! When the cache is full, a new session evicts one that has been idle for `eviction_ms`, or else one of
//! lower priority. Followers rank above consumers, and larger sessions above smaller ones. A session younger
//! than `eviction_ms` can only be evicted by a follower.

use super::context::{Context, Kind};
use super::session::{FetchPartition, PartitionKey, Partitions};
use super::standing::{Standing, State};
use super::{FULL_EPOCH, FetchClient, NO_SESSION, SessionHeader, next_epoch};
use ottla_types::ErrorCode;
use ottla_types::random::SplitMix64;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheLimits {
    /// The maximum number of sessions (`max.incremental.fetch.session.cache.slots`).
    pub slots: usize,
    /// The maximum number of partitions across all sessions.
    pub partitions: usize,
    /// A session that is idle for longer than this can be evicted by any new session.
    pub eviction_ms: u64,
}

#[derive(Debug)]
pub enum OpenResult {
    /// The caller reads the context's partitions and then passes it to [`Cache::finish`].
    Context(Context),
    /// The caller responds with this error, session id 0 and no partitions.
    Refused(ErrorCode),
}

/// A busy session needs the cache only this many times within `eviction_ms`.
const TOUCHES_PER_EVICTION: u64 = 100;

/// Orders sessions by (privileged, size, id). The lowest key is evicted first.
type EvictionKey = (bool, usize, i32);

#[derive(Debug)]
struct Slot {
    standing: Arc<Standing>,
    privileged: bool,
    created_ms: u64,
    last_used_ms: u64,
    size: usize,
}

/// The fetch sessions of one broker.
#[derive(Debug)]
pub struct Cache {
    limits: CacheLimits,
    sessions: HashMap<i32, Slot>,
    last_used: BTreeSet<(u64, i32)>,
    evictable_by_all: BTreeSet<EvictionKey>,
    evictable_by_privileged: BTreeSet<EvictionKey>,
    partitions: usize,
    evictions: u64,
    random: SplitMix64,
}

impl Cache {
    /// Creates an empty cache that derives its session ids from `seed`.
    #[must_use]
    pub fn new(limits: CacheLimits, seed: u64) -> Self {
        Self {
            limits,
            sessions: HashMap::new(),
            last_used: BTreeSet::new(),
            evictable_by_all: BTreeSet::new(),
            evictable_by_privileged: BTreeSet::new(),
            partitions: 0,
            evictions: 0,
            random: SplitMix64::new(seed),
        }
    }

    /// Changes the limit on partitions, and evicts sessions until it holds, those of followers last.
    pub fn set_max_partitions(&mut self, partitions: usize) {
        while self.partitions > partitions {
            let lowest_ranked = self.evictable_by_privileged.first().map(|(_, _, id)| *id);
            let least_recent = self.last_used.first().map(|(_, id)| *id);
            self.remove(lowest_ranked.or(least_recent).expect("partitions belong to a session"));
            self.evictions += 1;
        }
        self.limits.partitions = partitions;
    }

    /// Validates the session of a Fetch request, adds or updates `partitions` and removes `forgotten`.
    pub fn open(
        &mut self,
        now_ms: u64,
        header: SessionHeader,
        client: FetchClient,
        partitions: Vec<(PartitionKey, FetchPartition)>,
        forgotten: &[PartitionKey],
    ) -> OpenResult {
        if header.is_full() {
            if header.id != NO_SESSION {
                self.remove(header.id);
            }
            return OpenResult::Context(Context::full(header, client, partitions));
        }
        let Some(standing) = self.sessions.get(&header.id).map(|slot| slot.standing.clone()) else {
            return OpenResult::Refused(ErrorCode::FetchSessionIdNotFound);
        };
        let mut state = standing.lock();
        if state.epoch != header.epoch || state.partitions.is_none() {
            return OpenResult::Refused(ErrorCode::InvalidFetchSessionEpoch);
        }
        if standing.client.uses_topic_ids != client.uses_topic_ids {
            return OpenResult::Refused(ErrorCode::FetchSessionTopicIdError);
        }
        let mut cached = state.partitions.take().unwrap_or_default();
        state.epoch = next_epoch(state.epoch);
        state.touch_due_ms = now_ms + self.limits.eviction_ms / TOUCHES_PER_EVICTION;
        drop(state);
        let room = self.limits.partitions - self.partitions;
        if partitions.len() > room
            && partitions.iter().filter(|(key, _)| !cached.contains(key)).count() > room
        {
            // The client retries with a full request, which is served without a session if the cache is still
            // full.
            self.remove(header.id);
            return OpenResult::Refused(ErrorCode::FetchSessionIdNotFound);
        }
        let opened = Self::update(&mut cached, partitions, forgotten);
        if cached.len() == 0 {
            self.remove(header.id);
            return OpenResult::Context(Context::new(Kind::Sessionless, Partitions::new(opened), None));
        }
        self.touch(now_ms, header.id, cached.len());
        OpenResult::Context(Context::new(Kind::Incremental { id: header.id }, cached, Some(standing)))
    }

    /// Updates the session's partitions. If that empties the session, returns the request's partitions so
    /// that they can be served without one.
    fn update(
        cached: &mut Partitions,
        partitions: Vec<(PartitionKey, FetchPartition)>,
        forgotten: &[PartitionKey],
    ) -> Vec<(PartitionKey, FetchPartition)> {
        let named: Vec<_> = if forgotten.is_empty() { Vec::new() } else { partitions.clone() };
        for (key, params) in partitions {
            cached.set(key, params);
        }
        for key in forgotten {
            cached.remove(key);
        }
        if cached.len() == 0 { named } else { Vec::new() }
    }

    /// Completes a request and returns the session id for its response, or [`NO_SESSION`].
    pub fn finish(&mut self, now_ms: u64, context: Context) -> i32 {
        match context.kind {
            Kind::Sessionless => NO_SESSION,
            Kind::Incremental { id } => {
                context.release();
                self.check(id);
                id
            }
            Kind::Full { privileged, uses_topic_ids } => self.create(
                now_ms,
                FetchClient { uses_topic_ids, is_follower: privileged },
                context.partitions,
            ),
        }
    }

    #[must_use]
    pub fn standing(&self, id: i32) -> Option<Arc<Standing>> {
        Some(self.sessions.get(&id)?.standing.clone())
    }

    pub fn close(&mut self, session: &Standing) {
        if !session.is_closed() {
            self.remove(session.id);
        }
    }

    /// Closes the session of a request that will get no response, for example after a disconnect.
    pub fn abandon(&mut self, context: Context) {
        if let Kind::Incremental { id } = context.kind {
            self.remove(id);
        }
    }

    fn create(&mut self, now_ms: u64, client: FetchClient, partitions: Box<Partitions>) -> i32 {
        let size = partitions.len();
        let privileged = client.is_follower;
        if size == 0 || size > self.limits.partitions {
            return NO_SESSION;
        }
        while self.sessions.len() >= self.limits.slots || self.partitions + size > self.limits.partitions {
            if !self.evict_for(now_ms, (privileged, size, 0)) {
                return NO_SESSION;
            }
        }
        let id = self.new_id();
        self.partitions += size;
        self.last_used.insert((now_ms, id));
        let state =
            State { epoch: next_epoch(FULL_EPOCH), touch_due_ms: now_ms, partitions: Some(partitions) };
        let standing = Standing::new(id, client, state);
        self.sessions
            .insert(id, Slot { standing, privileged, created_ms: now_ms, last_used_ms: now_ms, size });
        self.touch(now_ms, id, size);
        id
    }

    fn evict_for(&mut self, now_ms: u64, new_key: EvictionKey) -> bool {
        let stale =
            self.last_used.first().filter(|(used, _)| now_ms.saturating_sub(*used) > self.limits.eviction_ms);
        let lower_ranked = || {
            let candidates = if new_key.0 { &self.evictable_by_privileged } else { &self.evictable_by_all };
            candidates.first().filter(|&&key| new_key >= key).map(|&(_, _, id)| id)
        };
        match stale.map(|&(_, id)| id).or_else(lower_ranked) {
            Some(id) => {
                self.remove(id);
                self.evictions += 1;
                true
            }
            None => false,
        }
    }

    fn touch(&mut self, now_ms: u64, id: i32, size: usize) {
        let Some(slot) = self.sessions.get_mut(&id) else { return };
        self.last_used.remove(&(slot.last_used_ms, id));
        let before = (slot.privileged, slot.size, id);
        self.evictable_by_all.remove(&before);
        self.evictable_by_privileged.remove(&before);
        self.partitions = self.partitions - slot.size + size;
        slot.last_used_ms = now_ms;
        slot.size = size;
        let key = (slot.privileged, size, id);
        let is_mature = now_ms.saturating_sub(slot.created_ms) > self.limits.eviction_ms;
        if is_mature {
            self.evictable_by_all.insert(key);
        }
        if is_mature || !slot.privileged {
            self.evictable_by_privileged.insert(key);
        }
        self.last_used.insert((now_ms, id));
        self.check(id);
    }

    fn remove(&mut self, id: i32) {
        let Some(slot) = self.sessions.remove(&id) else { return };
        slot.standing.close();
        let key = (slot.privileged, slot.size, id);
        self.last_used.remove(&(slot.last_used_ms, id));
        self.evictable_by_all.remove(&key);
        self.evictable_by_privileged.remove(&key);
        self.partitions -= slot.size;
        self.check(id);
    }

    /// Panics if a limit is exceeded or session `id` is indexed incorrectly. Does nothing in release builds.
    fn check(&self, id: i32) {
        if !cfg!(debug_assertions) {
            return;
        }
        let sessions = self.sessions.len();
        assert!(sessions <= self.limits.slots, "the cache exceeds its session limit");
        assert!(self.partitions <= self.limits.partitions, "the cache exceeds its partition limit");
        assert_eq!(sessions == 0, self.partitions == 0, "the partition count does not match the sessions");
        assert_eq!(self.last_used.len(), sessions, "the LRU index does not match the sessions");
        let evictable = self.evictable_by_all.len().max(self.evictable_by_privileged.len());
        assert!(evictable <= sessions, "an eviction index has stale entries");

        let Some(slot) = self.sessions.get(&id) else { return };
        let state = slot.standing.lock();
        assert!(id > 0 && state.epoch > 0, "session {id} has a reserved id or epoch");
        assert!((1..=self.partitions).contains(&slot.size), "session {id} is empty or not counted");
        assert!(self.last_used.contains(&(slot.last_used_ms, id)), "session {id} is not in the LRU index");
        assert!(
            slot.privileged || self.evictable_by_privileged.contains(&(false, slot.size, id)),
            "consumer session {id} cannot be evicted by a follower"
        );
        if let Some(partitions) = &state.partitions {
            assert_eq!(partitions.len(), slot.size, "session {id} has a stale size");
            partitions.check();
        }
    }

    /// A positive id that is not in use.
    fn new_id(&mut self) -> i32 {
        loop {
            let id = i32::try_from(self.random.next_u64() >> 33).unwrap_or(NO_SESSION);
            if id != NO_SESSION && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// The number of partitions in all sessions.
    #[must_use]
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    /// The number of sessions evicted since the cache was created.
    #[must_use]
    pub fn evictions(&self) -> u64 {
        self.evictions
    }
}

#[cfg(test)]
mod tests;
