//! Restart permits, which serialize broker restarts.
//!
//! A broker may stop only if every partition keeps enough in-sync replicas and the metadata quorum keeps its
//! majority. [`decide`] evaluates a request, and the controller makes the grant atomic by writing it to the
//! metadata log. [`end`] detects that the holder has rejoined every ISR or that the permit has expired.
//!
//! Invariants:
//! - [`decide`] grants one permit at a time, or several within one rack if the policy allows it. A node that only
//!   votes may also stop beside a broker that has no vote.
//! - A further permit is checked as if all holders were down, and cannot be forced.
//! - A permit is valid for one broker epoch.
//! - Without `force`, no partition that could keep `min.insync.replicas` falls below it.

mod deadline;
mod image_view;
mod request;
#[cfg(test)]
mod tests;

pub use deadline::Deadlines;
pub use image_view::ImageView;
pub use ottla_types::SingleReplicaPolicy;
pub use request::{AcquirePermit, PermitReply};

use ottla_metadata::record::PermitEndCause;
use ottla_types::{BrokerEpoch, BrokerId, TopicIdPartition, fail_point};

/// The configurable rules for granting permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PermitPolicy {
    /// Applies to partitions with one replica.
    pub single_replica: SingleReplicaPolicy,
    /// Applies to replicated partitions with no more replicas than `min.insync.replicas`.
    pub at_min_isr: SingleReplicaPolicy,
    /// `ottla.permit.same.rack`: brokers of one rack may stop together.
    pub same_rack: bool,
    /// The maximum number of blockers that a refusal lists.
    pub max_blockers: usize,
}

impl Default for PermitPolicy {
    fn default() -> Self {
        Self {
            single_replica: SingleReplicaPolicy::Allow,
            at_min_isr: SingleReplicaPolicy::Allow,
            same_rack: false,
            max_blockers: 100,
        }
    }
}

/// A broker, as the decision sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerView<'a> {
    pub epoch: BrokerEpoch,
    /// Neither fenced nor in controlled shutdown.
    pub is_active: bool,
    pub rack: Option<&'a str>,
    /// `ottla.quorum.only` is set.
    pub is_quorum_only: bool,
}

/// A partition, as the decision sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionView<'a> {
    pub partition: TopicIdPartition,
    pub replicas: &'a [BrokerId],
    /// The replicas that a reassignment is adding.
    pub adding: &'a [BrokerId],
    pub isr: &'a [BrokerId],
    pub min_insync_replicas: usize,
}

/// The identity of an outstanding permit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PermitView {
    pub holder: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub epoch: i64,
}

/// The cluster, as the decision sees it.
pub trait ClusterView {
    fn broker(&self, broker: BrokerId) -> Option<BrokerView<'_>>;
    /// Calls `each` for every partition that has a replica on `broker`, in order, until it returns false.
    fn partitions_of(&self, broker: BrokerId, each: &mut dyn FnMut(PartitionView<'_>) -> bool);
    /// Returns all outstanding permits.
    fn permits(&self) -> Vec<PermitView>;
    /// The broker of each voter of the metadata quorum, or [`BrokerId::NONE`] if its disk is no longer registered.
    fn voters(&self) -> Vec<BrokerId>;
    /// True if a registered broker has yet to become a voter.
    fn lacks_voters(&self) -> bool;
}

/// The action that the controller must take on a permit request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Record a permit for this broker epoch. `overridden` is empty unless the request was forced.
    Grant {
        broker_epoch: BrokerEpoch,
        overridden: Blockers,
    },
    /// The broker already holds this permit.
    Held {
        epoch: i64,
    },
    /// The broker hosts no replicas and is not a voter.
    NotNeeded,
    Refuse(Blockers),
}

/// The reasons why a broker must not stop.
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Blockers {
    /// The first blockers, at most [`PermitPolicy::max_blockers`].
    pub named: Vec<Blocker>,
    pub total: usize,
}

impl Blockers {
    fn add(&mut self, reason: Blocker, at_most: usize) {
        self.total += 1;
        if self.named.len() < at_most {
            self.named.push(reason);
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.total == 0
    }
}

/// One reason why a broker must not stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum Blocker {
    #[error("broker {0} is not registered")]
    UnknownBroker(BrokerId),
    #[error("broker epoch {asked} is stale, {registered} is registered")]
    StaleBrokerEpoch { asked: BrokerEpoch, registered: BrokerEpoch },
    #[error("broker {holder} holds restart permit {epoch} and is not back in sync yet")]
    OtherPermit { holder: BrokerId, epoch: i64 },
    #[error("the metadata quorum would have {remaining} of {voters} voters")]
    Quorum { remaining: usize, voters: usize },
    #[error("partition {partition:?} would have {remaining} in-sync replicas and needs {required}")]
    NotEnoughInSync { partition: TopicIdPartition, remaining: usize, required: usize },
    /// The partition has too few replicas to tolerate any restart, and the policy forbids the outage.
    #[error("partition {partition:?} cannot spare a replica: it has {replicas} and needs {required}")]
    #[serde(rename = "Unsparable")]
    NoSpareReplica {
        partition: TopicIdPartition,
        replicas: usize,
        required: usize,
        /// True if the policy is to reassign the replica first.
        move_away: bool,
    },
}

/// Decides whether `request.broker` may stop now.
pub fn decide(view: &impl ClusterView, policy: &PermitPolicy, request: &AcquirePermit) -> Verdict {
    let refuse = |reason| Verdict::Refuse(Blockers { named: vec![reason], total: 1 });
    let Some(broker) = view.broker(request.broker) else {
        return refuse(Blocker::UnknownBroker(request.broker));
    };
    if !request.broker_epoch.is_none() && request.broker_epoch != broker.epoch {
        return refuse(Blocker::StaleBrokerEpoch { asked: request.broker_epoch, registered: broker.epoch });
    }
    let permits = view.permits();
    if let Some(own) =
        permits.iter().find(|permit| permit.holder == request.broker && permit.broker_epoch == broker.epoch)
    {
        return Verdict::Held { epoch: own.epoch };
    }
    if !view.voters().contains(&request.broker) && !hosts_replicas(view, request.broker) {
        return Verdict::NotNeeded;
    }
    // The broker's own permit from an earlier epoch does not block it: it has restarted, but is still
    // catching up.
    let others: Vec<&PermitView> = permits.iter().filter(|permit| permit.holder != request.broker).collect();
    fail_point!("permit-twice", let others = Vec::<&PermitView>::new());
    let wait_for =
        |other: &PermitView| refuse(Blocker::OtherPermit { holder: other.holder, epoch: other.epoch });
    let may_overlap = |other: &PermitView| {
        policy.same_rack && in_same_rack(view, other.holder, broker)
            || have_separate_roles(view, other.holder, request.broker)
    };
    if let Some(other) = others.iter().find(|other| !may_overlap(other)) {
        return wait_for(other);
    }
    let holders: Vec<BrokerId> = permits.iter().map(|permit| permit.holder).collect();
    let reasons = blockers(view, policy, request.broker, &holders);
    if reasons.is_empty() {
        return Verdict::Grant { broker_epoch: broker.epoch, overridden: reasons };
    }
    if !request.force {
        return Verdict::Refuse(reasons);
    }
    // The blockers may be due to the other restart, which `force` never overrides.
    match others.first() {
        Some(other) => wait_for(other),
        None => Verdict::Grant { broker_epoch: broker.epoch, overridden: reasons },
    }
}

fn hosts_replicas(view: &impl ClusterView, broker: BrokerId) -> bool {
    let mut holds = false;
    view.partitions_of(broker, &mut |_| {
        holds = true;
        false
    });
    holds
}

fn in_same_rack(view: &impl ClusterView, holder: BrokerId, broker: BrokerView<'_>) -> bool {
    broker.rack.is_some() && view.broker(holder).is_some_and(|holder| holder.rack == broker.rack)
}

/// A controller and a broker often share a machine, which could otherwise never be emptied for maintenance.
fn have_separate_roles(view: &impl ClusterView, one: BrokerId, other: BrokerId) -> bool {
    let only_votes = |id: BrokerId| view.broker(id).is_some_and(|node| node.is_quorum_only);
    let only_serves = |id: BrokerId| !only_votes(id) && !view.voters().contains(&id);
    only_votes(one) && only_serves(other) || only_votes(other) && only_serves(one)
}

/// Collects the blockers for stopping `broker`, assuming that the `holders` of permits are down too.
fn blockers(
    view: &impl ClusterView,
    policy: &PermitPolicy,
    broker: BrokerId,
    holders: &[BrokerId],
) -> Blockers {
    let mut reasons = Blockers::default();
    let stays = |member: BrokerId| {
        let stops = member == broker || holders.contains(&member);
        !stops && view.broker(member).is_some_and(|broker| broker.is_active)
    };
    let voters = view.voters();
    // A quorum that stays at one or two voters tolerates no failure, so this check would block every restart.
    let needs_vote = (voters.len() > 2 || view.lacks_voters()) && voters.contains(&broker);
    // Even a broker without a vote needs a controller to hand over its leaderships, and the others may be
    // stopping the only voter.
    let overlaps = holders.iter().any(|holder| *holder != broker);
    if needs_vote || (overlaps && !voters.is_empty()) {
        let remaining = voters.iter().filter(|&&voter| stays(voter)).count();
        if remaining <= voters.len() / 2 {
            reasons.add(Blocker::Quorum { remaining, voters: voters.len() }, policy.max_blockers);
        }
    }
    view.partitions_of(broker, &mut |partition| {
        if let Some(reason) = partition_blocker(policy, broker, &partition, &stays) {
            reasons.add(reason, policy.max_blockers);
        }
        true
    });
    reasons
}

fn partition_blocker(
    policy: &PermitPolicy,
    broker: BrokerId,
    partition: &PartitionView<'_>,
    stays: &dyn Fn(BrokerId) -> bool,
) -> Option<Blocker> {
    fail_point!("permit-ignores-min-isr", return None);
    if !partition.isr.contains(&broker) {
        // Stopping a replica outside the ISR does not reduce availability.
        return None;
    }
    let remaining = partition.isr.iter().filter(|&&member| stays(member)).count();
    let replicas = (partition.replicas.len() - partition.adding.len()).max(1);
    let rule = match replicas {
        1 => policy.single_replica,
        _ if replicas <= partition.min_insync_replicas => policy.at_min_isr,
        _ => {
            let required = partition.min_insync_replicas.max(1);
            let missing = remaining < required;
            return missing.then_some(Blocker::NotEnoughInSync {
                partition: partition.partition,
                remaining,
                required,
            });
        }
    };
    // Replicas that a reassignment is adding count once they are in sync.
    let keeps_min_isr = remaining >= partition.min_insync_replicas.max(1);
    if keeps_min_isr {
        return None;
    }
    match rule {
        // Writes fail during the restart in any case, but all other replicas must be in sync.
        SingleReplicaPolicy::Allow if remaining + 1 >= replicas => None,
        SingleReplicaPolicy::Allow => Some(Blocker::NotEnoughInSync {
            partition: partition.partition,
            remaining,
            required: replicas - 1,
        }),
        rule => Some(Blocker::NoSpareReplica {
            partition: partition.partition,
            replicas,
            required: partition.min_insync_replicas,
            move_away: rule == SingleReplicaPolicy::MoveAway,
        }),
    }
}

/// Returns why `permit` has ended, if it has. [`Deadlines`] determines `expired`.
pub fn end(view: &impl ClusterView, permit: &PermitView, expired: bool) -> Option<PermitEndCause> {
    let Some(holder) = view.broker(permit.holder) else { return Some(PermitEndCause::Unregistered) };
    let has_restarted = holder.epoch > permit.broker_epoch && holder.is_active;
    if has_restarted && is_caught_up(view, permit.holder) {
        return Some(PermitEndCause::Completed);
    }
    expired.then_some(PermitEndCause::Expired)
}

/// True if `broker` is in the ISR of all its partitions, except those that a reassignment is adding to it.
pub fn is_caught_up(view: &impl ClusterView, broker: BrokerId) -> bool {
    let mut caught_up = true;
    view.partitions_of(broker, &mut |partition| {
        caught_up = partition.isr.contains(&broker) || partition.adding.contains(&broker);
        caught_up
    });
    caught_up
}
