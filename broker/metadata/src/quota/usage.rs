//! A bounded table of the recent usage of clients.
//!
//! Clients choose their own client ids, and under a default entity each id has its own meter. The table therefore
//! stores a seeded hash instead of the names, and drops idle meters. While it is full, new clients share one meter
//! per configured entity, so flooding it cannot lift a limit.

use super::{Limit, Window};
use ottla_types::limits::QUOTA_TRACKED_CLIENTS;
use ottla_types::quota::QuotaEntity;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// A measurement of usage that starts at zero and returns to it.
pub trait Meter: Default {
    /// Whether replacing the meter with a new one would change nothing.
    fn is_idle(&self, now_ms: u64, window: Window) -> bool;
}

/// The meters of one quota key.
#[derive(Debug)]
pub struct UsageTable<M> {
    /// At most `capacity`, plus one for each configured entity.
    meters: BTreeMap<u64, M>,
    capacity: usize,
    window: Window,
    seed: u64,
    expire_at_ms: u64,
}

impl<M: Meter> UsageTable<M> {
    /// Creates an empty table. Clients must not be able to guess `seed`.
    #[must_use]
    pub const fn new(window: Window, seed: u64) -> Self {
        Self { meters: BTreeMap::new(), capacity: QUOTA_TRACKED_CLIENTS, window, seed, expire_at_ms: 0 }
    }

    /// Tracks this many clients in place of [`QUOTA_TRACKED_CLIENTS`].
    #[must_use]
    pub fn with_capacity(self, capacity: usize) -> Self {
        Self { capacity, ..self }
    }

    /// The meter of the clients that share `limit`.
    pub fn meter(&mut self, now_ms: u64, limit: &Limit) -> &mut M {
        let is_full = self.tracked(now_ms) >= self.capacity;
        let mut id = self.id(&limit.shared_by);
        if is_full && !self.meters.contains_key(&id) {
            id = self.id(&limit.configured);
        }
        self.meters.entry(id).or_default()
    }

    /// The number of meters. Idle ones are dropped first, at most once per window.
    pub fn tracked(&mut self, now_ms: u64) -> usize {
        if now_ms >= self.expire_at_ms {
            self.meters.retain(|_, meter| !meter.is_idle(now_ms, self.window));
            self.expire_at_ms = now_ms.saturating_add(self.window.total_ms());
        }
        self.meters.len()
    }

    fn id(&self, entity: &QuotaEntity) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one((self.seed, entity))
    }
}
