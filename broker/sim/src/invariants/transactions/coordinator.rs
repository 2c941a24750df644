//! A coordinator replicates its decision before it tells a producer or a partition, and completes it.

use crate::records::Status;
use ottla_records::control::Marker;
use ottla_types::{BrokerId, ProducerIdAndEpoch};
use std::collections::BTreeMap;

/// The committed content of `__transaction_state`.
#[derive(Debug, Default)]
pub struct Decisions {
    /// The outcomes that were prepared with each producer epoch.
    prepared: BTreeMap<ProducerIdAndEpoch, Vec<Marker>>,
    /// By transactional id, because the record that completes a transaction can have a new producer id.
    latest: BTreeMap<u64, (ProducerIdAndEpoch, Status)>,
    /// The broker that has most recently committed a decision, which makes it a target for faults.
    pub last_coordinator: Option<BrokerId>,
}

impl Decisions {
    pub fn observe(&mut self, coordinator: BrokerId, key: u64, producer: ProducerIdAndEpoch, status: Status) {
        if let Some((earlier, before)) = self.latest.insert(key, (producer, status)) {
            if earlier.id == producer.id {
                assert!(earlier <= producer, "the coordinator went back from {earlier:?} to {producer:?}");
            } else {
                assert!(before != Status::Ongoing, "{producer:?} replaced {earlier:?} within a transaction");
            }
            assert!(
                !matches!(before, Status::Prepare(_)) || status == Status::Idle,
                "{producer:?} went from {before:?} to {status:?}"
            );
        }
        if let Status::Prepare(outcome) = status {
            self.prepared.entry(producer).or_default().push(outcome);
            self.last_coordinator = Some(coordinator);
        }
    }

    /// Checks that the outcome was committed before the coordinator sent `message`.
    pub fn is_replicated(&self, producer: ProducerIdAndEpoch, outcome: Marker, message: &str) {
        assert!(
            self.prepared.get(&producer).is_some_and(|outcomes| outcomes.contains(&outcome)),
            "{message} precedes the replication of the decision: {outcome:?} of {producer:?}"
        );
    }

    pub fn check_complete(&self) -> Result<(), String> {
        let unfinished = self.latest.values().find(|(_, status)| *status != Status::Idle);
        unfinished.map_or(Ok(()), |(producer, status)| Err(format!("{producer:?} is still in {status:?}")))
    }
}
