//! Remembers compiled schemas, and briefly also failures.

use super::Lookup;
use ottla_decode::{Schema, SchemaId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An id changes its meaning only if the registry is emptied, as one for development often is.
const SCHEMA_LIFETIME: Duration = Duration::from_secs(60);
const FAILURE_LIFETIME: Duration = Duration::from_secs(5);
const MAX_BYTES: usize = 4 << 20;
/// Covers the subject and the text of a failure, and bounds the number of entries.
const ENTRY_BYTES: usize = 2 << 10;

/// A subject and an id. Each context of a registry counts its own ids, and the subject selects the context.
pub(super) type Key = (String, SchemaId);

struct Entry {
    key: Key,
    lookup: Lookup,
    bytes: usize,
    expires_at: Instant,
}

/// The oldest entry is first.
#[derive(Default)]
pub(super) struct Cache(VecDeque<Entry>);

impl Cache {
    pub fn fresh(&self, key: &Key, now: Instant) -> Option<Lookup> {
        self.0
            .iter()
            .find(|entry| entry.key == *key && now < entry.expires_at)
            .map(|entry| entry.lookup.clone())
    }

    /// Serves while the registry is down.
    pub fn last_known(&self, key: &Key) -> Option<Arc<Schema>> {
        self.0.iter().find(|entry| entry.key == *key)?.lookup.clone().ok()
    }

    pub fn insert(&mut self, key: Key, lookup: Lookup, now: Instant) {
        self.0.retain(|entry| entry.key != key && (entry.lookup.is_ok() || now < entry.expires_at));
        let bytes = ENTRY_BYTES + lookup.as_ref().map_or(0, |schema| schema.bytes());
        let expires_at = now + if lookup.is_ok() { SCHEMA_LIFETIME } else { FAILURE_LIFETIME };
        self.0.push_back(Entry { key, lookup, bytes, expires_at });
        while self.0.iter().map(|entry| entry.bytes).sum::<usize>() > MAX_BYTES {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Failure;

    #[test]
    fn entries_expire_and_are_bounded() {
        let now = Instant::now();
        let key = |id| ("orders-value".to_owned(), SchemaId::Number(id));
        let [known, unknown] = [1, 2];
        let mut cache = Cache::default();
        cache.insert(key(known), Ok(Arc::new(Schema::Json)), now);
        cache.insert(key(unknown), Err(Failure::NotFound), now);
        let is_fresh = |age| [known, unknown].map(|id| cache.fresh(&key(id), now + age).is_some());
        assert_eq!(
            [Duration::ZERO, FAILURE_LIFETIME, SCHEMA_LIFETIME].map(is_fresh),
            [[true; 2], [true, false], [false; 2]]
        );
        assert!(cache.last_known(&key(known)).is_some());
        (3..3000).for_each(|id| cache.insert(key(id), Err(Failure::NotFound), now));
        assert_eq!(cache.0.len(), MAX_BYTES / ENTRY_BYTES);
    }
}
