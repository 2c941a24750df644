//! The controller's invariants, which debug builds assert after every request and tick.

use super::{Controller, ControllerResult};
use ottla_metadata::{Image, MetadataRecord};
use ottla_types::TopicIdPartition;

impl Controller {
    /// Runs `event` and, in debug builds, checks the state that it leaves.
    pub(super) fn checked(&mut self, event: impl FnOnce(&mut Self) -> ControllerResult) -> ControllerResult {
        let before = cfg!(debug_assertions).then(|| self.image.clone());
        let result = event(self);
        if let Some(before) = before {
            self.check(&before, &result.records);
        }
        result
    }

    fn check(&self, before: &Image, records: &[MetadataRecord]) {
        let sessions = self.sessions.iter().map(|(id, session)| (id, session.epoch));
        let registrations = self.image.brokers().values().map(|broker| (broker.id, broker.epoch));
        assert!(sessions.eq(registrations), "sessions differ from the registrations: {:?}", self.sessions);
        assert!(self.image.next_producer_id() >= before.next_producer_id(), "producer ids would be reused");
        for permit in self.image.permits().values() {
            assert!(
                self.permit_deadlines.has_expired(u64::MAX, permit.epoch),
                "permit never expires: {permit:?}"
            );
        }
        for plan in self.image.move_plans().values() {
            let is_empty = plan.pending.is_empty() && plan.moving.is_empty();
            assert!(is_empty || !plan.state.is_finished(), "finished plan has moves: {plan:?}");
            assert!(
                plan.state.is_finished() || self.move_pace.poll_timeout().is_some(),
                "plan never advances: {plan:?}"
            );
            for (key, planned) in &plan.moving {
                let Some(partition) = self.image.partition(*key) else { continue };
                let target = partition.replicas.iter().filter(|id| !partition.removing.contains(id));
                assert!(target.eq(&planned.target), "{partition:?} does not follow its move {planned:?}");
            }
        }
        for key in records.iter().flat_map(MetadataRecord::partitions) {
            // A partition that was already invalid is bad input from the log, not a bug of this controller.
            if let Some(rule) = violation(&self.image, key) {
                assert!(violation(before, key).is_some(), "{rule}: {key:?} {:?}", self.image.partition(key));
            }
        }
    }
}

/// Returns the first rule that the partition violates.
fn violation(image: &Image, key: TopicIdPartition) -> Option<&'static str> {
    let partition = image.partition(key)?;
    let (replicas, isr, leader) = (&partition.replicas, &partition.isr, partition.leader);
    let subsets = [isr, &partition.elr, &partition.last_known_elr, &partition.adding, &partition.removing];
    let rules = [
        (!replicas.is_empty(), "no replicas"),
        (replicas.iter().enumerate().all(|(at, id)| !replicas[..at].contains(id)), "duplicate replica"),
        (partition.directories.len() == replicas.len(), "directories do not match the replicas"),
        (subsets.into_iter().flatten().all(|id| replicas.contains(id)), "member is not a replica"),
        (leader.is_none() || isr.contains(&leader), "leader outside the ISR"),
        (!leader.is_none() || isr.is_empty(), "ISR without a leader"),
        (isr.iter().all(|id| image.is_active(*id)), "inactive broker in the ISR"),
        (isr.iter().all(|id| !partition.elr.contains(id)), "ISR and ELR overlap"),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, rule)| rule)
}
