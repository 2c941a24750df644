//! Notices the controller of another cluster that has this broker among its seeds.
//!
//! That is the state after empty voters have founded a new cluster beside the survivors of theirs. The new cluster
//! has no fault of its own, so only these handshakes show that it is the wrong one.

use super::wire::Handshake;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A few calls mean nothing: on Kubernetes, this broker may just have taken over the address of the caller's seed.
const PERSISTENCE: Duration = Duration::from_secs(5);
/// Longer than the pause between two probes of a controller.
const MEMORY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Rival {
    calls: Mutex<Option<Calls>>,
}

#[derive(Debug)]
struct Calls {
    broker: BrokerId,
    cluster_id: String,
    first: Instant,
    last: Instant,
}

impl Rival {
    /// Records a handshake that this broker, a member of the cluster `own_cluster_id`, has received.
    pub fn observe(&self, handshake: &Handshake, own_cluster_id: &str, now: Instant) {
        let Some(cluster_id) = handshake.cluster_id.clone() else { return };
        if cluster_id == own_cluster_id || handshake.controller_address.is_none() {
            return;
        }
        let mut calls = self.calls.lock();
        let earlier = calls.as_ref().filter(|earlier| now - earlier.last < MEMORY);
        let first = earlier.map_or(now, |earlier| earlier.first);
        *calls = Some(Calls { broker: handshake.from, cluster_id, first, last: now });
    }

    /// The broker and the cluster id of a controller that keeps calling.
    pub fn lasting(&self, now: Instant) -> Option<(BrokerId, String)> {
        let calls = self.calls.lock();
        let calls = calls.as_ref()?;
        let is_lasting = calls.last - calls.first >= PERSISTENCE && now - calls.last < MEMORY;
        is_lasting.then(|| (calls.broker, calls.cluster_id.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_controller_of_another_cluster_that_keeps_calling_is_a_rival() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let after_calls = |cluster_id, is_controller: bool, times: &[u64], asked| {
            let rival = Rival::default();
            let controller_address = is_controller.then(|| "four:9092".to_owned());
            let handshake = Handshake { controller_address, ..Handshake::new(BrokerId(4), Some(cluster_id)) };
            for seconds in times {
                rival.observe(&handshake, "ours", at(*seconds));
            }
            rival.lasting(at(asked))
        };
        assert_eq!(after_calls("theirs", true, &[0, 2, 4, 6], 7), Some((BrokerId(4), "theirs".to_owned())));
        assert_eq!(after_calls("ours", true, &[0, 2, 4, 6], 7), None);
        assert_eq!(after_calls("theirs", false, &[0, 2, 4, 6], 7), None);
        assert_eq!(after_calls("theirs", true, &[0, 2, 8], 8), None, "the calls were interrupted");
        assert_eq!(after_calls("theirs", true, &[0, 2, 4, 6], 11), None, "the calls have ended");
    }
}
