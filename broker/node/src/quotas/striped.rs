//! A usage table in several parts, so that clients with separate quotas rarely take the same lock.

use ottla_metadata::quota::{Limit, Meter, UsageTable, Window};
use ottla_types::limits::QUOTA_TRACKED_CLIENTS;
use parking_lot::{Mutex, MutexGuard};
use std::hash::BuildHasher;

const STRIPES: usize = 16;
/// Clients do not spread quite evenly. A quarter more is nine standard deviations.
const STRIPE_CAPACITY: usize = QUOTA_TRACKED_CLIENTS / STRIPES * 5 / 4;

/// Processors fetch cache lines in pairs.
#[derive(Debug)]
#[repr(align(128))]
struct Stripe<M>(Mutex<UsageTable<M>>);

#[derive(Debug)]
pub(super) struct StripedTable<M> {
    stripes: Box<[Stripe<M>]>,
    hasher: foldhash::quality::FixedState,
}

impl<M: Meter> StripedTable<M> {
    pub fn new(window: Window) -> Self {
        let seed = rand::random();
        let stripe = |_| Stripe(Mutex::new(UsageTable::new(window, seed).with_capacity(STRIPE_CAPACITY)));
        Self {
            stripes: (0..STRIPES).map(stripe).collect(),
            hasher: foldhash::quality::FixedState::with_seed(seed),
        }
    }

    /// The part with the meter of `limit`.
    pub fn lock(&self, limit: &Limit) -> MutexGuard<'_, UsageTable<M>> {
        self.stripes[self.hasher.hash_one(&limit.shared_by) as usize % STRIPES].0.lock()
    }

    pub fn tracked(&self, now_ms: u64) -> usize {
        self.stripes.iter().map(|stripe| stripe.0.lock().tracked(now_ms)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::quota::Rate;
    use ottla_types::quota::QuotaEntity;

    #[test]
    fn the_documented_number_of_clients_have_their_own_meters_and_a_flood_is_bounded() {
        let window = Window::default();
        let table = StripedTable::<Rate>::new(window);
        let send = |client: usize| {
            let shared_by = QuotaEntity::user(&client.to_string());
            let limit = Limit { value: 1.0, configured: QuotaEntity::default(), shared_by };
            table.lock(&limit).meter(0, &limit).record(0, window, limit.value, 10.0)
        };
        assert!((0..QUOTA_TRACKED_CLIENTS).all(|client| send(client) == 0));
        assert!((0..QUOTA_TRACKED_CLIENTS).all(|client| send(client) == 10_000));
        let unthrottled =
            (QUOTA_TRACKED_CLIENTS..2 * QUOTA_TRACKED_CLIENTS).filter(|client| send(*client) == 0).count();
        assert_eq!(table.tracked(0), STRIPES * (STRIPE_CAPACITY + 1));
        assert_eq!(table.tracked(0), QUOTA_TRACKED_CLIENTS + unthrottled);
    }
}
