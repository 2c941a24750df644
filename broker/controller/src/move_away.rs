//! Implements [`SingleReplicaPolicy::MoveAway`]: reassigns unreplicated partitions before their broker stops.

use super::{Controller, ControllerResult, Draft, Reply};
use super::{moves, topics};
use crate::permit::{AcquirePermit, Blockers, PermitPolicy, PermitReply, SingleReplicaPolicy};
use ottla_metadata::placement::{self, Availability};
use ottla_types::{BrokerId, TopicPartition};

/// The maximum number of reassignments per permit request. The requester's retries start the rest.
const MAX_MOVES_PER_REQUEST: usize = 200;

impl Controller {
    /// Refuses a permit, and starts the reassignments that the policy calls for.
    pub(super) fn refuse_permit(
        &mut self,
        request: &AcquirePermit,
        policy: &PermitPolicy,
        reasons: Blockers,
    ) -> ControllerResult {
        let reply = Reply::Permit(PermitReply::Refused(reasons));
        let may_reassign = !request.dry_run && self.image.broker(request.broker).is_some();
        if !may_reassign || policy.single_replica != SingleReplicaPolicy::MoveAway {
            return ControllerResult::reply(reply);
        }
        let mut draft = self.draft();
        self.move_single_replicas(&mut draft, request.broker);
        self.finish(draft, reply)
    }

    fn move_single_replicas(&mut self, draft: &mut Draft, broker: BrokerId) {
        let image = &self.image;
        // A paused or slow plan must not hold up the restart, so its moves of these replicas lose their throttle.
        for (key, planned) in image.unfinished_plans().flat_map(|plan| &plan.moving) {
            if planned.original == [broker] {
                moves::release(draft, *key);
            }
        }
        let unreplicated = image.partitions_of(broker).filter_map(|key| {
            let (topic, partition) = (image.topic(key.topic_id)?, image.partition(key)?);
            let is_single = partition.replicas == [broker] && partition.isr == [broker];
            is_single.then(|| TopicPartition::new(topic.name.to_string(), key.partition))
        });
        let moving: Vec<TopicPartition> = unreplicated.take(MAX_MOVES_PER_REQUEST).collect();
        for partition in &moving {
            let allowed = draft.image.allowed_racks(&partition.topic);
            let mut brokers = topics::brokers(&draft.image, None);
            brokers.retain(|other| other.availability == Availability::Active && other.id != broker);
            // The holder of a permit is about to stop, and would take the replica offline after all.
            brokers.retain(|other| !draft.image.permits().contains_key(&other.id));
            brokers.retain(|other| placement::is_allowed(&allowed, other.rack.as_deref()));
            // Without another active broker nothing can move. The refusal names the blocking partitions.
            let Ok(mut targets) = placement::place(&brokers, 1, 1, self.random.next_u64()) else { continue };
            if let Err(error) = self.reassign_one(draft, partition, targets.pop(), false) {
                debug_assert!(false, "{partition}: {error}");
            }
        }
    }
}
