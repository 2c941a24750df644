//! Computes a partition's next leader, ISR and ELR (Kafka's `PartitionChangeBuilder`).
//!
//! KIP-966 is always enabled: a replica that leaves an ISR below `min.insync.replicas` has every committed
//! record and remains eligible to lead. So does one that the controller removes, until the leader confirms the
//! smaller ISR: the leader may have failed at the same moment.
//!
//! Invariants:
//! - The leader is in the ISR.
//! - An election is clean unless an unclean one was requested or results from unclean recovery.
//! - An eligible replica whose process was killed is not preferred to another before their logs are compared.
//! - A replica whose directory is offline leaves the ISR and is not elected, so an empty disk never replaces
//!   data.

use ottla_metadata::record::{PartitionChange, broker_list, brokers, directory_bytes};
use ottla_metadata::{Image, LOST_DIRECTORY, PartitionImage};
use ottla_types::{BrokerId, DirectoryId, fail_point};

/// How a leader may be chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Election {
    /// Keeps the current leader if possible, and otherwise elects an in-sync replica.
    Online,
    /// The preferred replica if it is in sync, else as `Online`.
    Preferred,
    /// As `Online`, but falls back to any live replica.
    Unclean,
}

/// A builder for one partition change. Callers set the target state in the public fields.
#[derive(Debug)]
pub(super) struct PartitionUpdate<'a> {
    partition: &'a PartitionImage,
    image: &'a Image,
    index: i32,
    min_insync_replicas: usize,
    pub election: Election,
    pub isr: Vec<BrokerId>,
    pub replicas: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    /// A broker that may have lost what it had not flushed.
    pub unclean_shutdown: Option<BrokerId>,
    /// A broker that was killed, and whose disk claims to have lost nothing.
    pub killed: Option<BrokerId>,
    /// A broker that has lost its copy of the partition entirely.
    pub lost: Option<BrokerId>,
    /// New directory assignments of replicas.
    pub assigned: Vec<(BrokerId, DirectoryId)>,
    pub recovering: bool,
    /// Allows an empty replica to lead if no copy is available. Only an explicit unclean election sets this.
    pub accept_total_loss: bool,
    /// Brokers that lead only if no other in-sync replica can.
    pub deprioritized: Vec<BrokerId>,
    /// The result of comparing the replicas' logs; it is elected unless a replica can lead without that.
    pub longest_log: Option<BrokerId>,
    /// The leader may commit with the resulting ISR without another request to the controller.
    pub is_confirmed: bool,
    /// Raises the leader epoch even if the leader stays.
    pub begins_epoch: bool,
    leader: BrokerId,
    elr: Vec<BrokerId>,
    last_known_elr: Vec<BrokerId>,
}

impl<'a> PartitionUpdate<'a> {
    pub fn new(
        image: &'a Image,
        partition: &'a PartitionImage,
        index: i32,
        min_insync_replicas: usize,
    ) -> Self {
        Self {
            partition,
            image,
            index,
            min_insync_replicas,
            election: Election::Online,
            isr: partition.isr.to_vec(),
            replicas: partition.replicas.to_vec(),
            adding: partition.adding.to_vec(),
            removing: partition.removing.to_vec(),
            unclean_shutdown: None,
            killed: None,
            lost: None,
            assigned: Vec::new(),
            recovering: partition.recovering,
            accept_total_loss: false,
            deprioritized: Vec::new(),
            longest_log: None,
            is_confirmed: false,
            begins_epoch: false,
            leader: partition.leader,
            elr: partition.elr.to_vec(),
            last_known_elr: partition.last_known_elr.to_vec(),
        }
    }

    /// Returns the change record, or `None` if the partition is unchanged.
    pub fn build(mut self) -> Option<PartitionChange> {
        self.remove_unavailable_from_isr();
        self.complete_reassignment();
        self.update_eligible();
        self.elect();
        self.expire_eligible();
        let change = self.difference();
        (change != PartitionChange::epoch_bump(self.index)).then_some(change)
    }

    /// Removes from the ISR the replicas that are unavailable or may have lost data.
    fn remove_unavailable_from_isr(&mut self) {
        let isr = std::mem::take(&mut self.isr);
        let removed = [self.unclean_shutdown, self.lost];
        let stays = |broker: &BrokerId| !removed.contains(&Some(*broker)) && self.may_stay(*broker);
        self.isr = isr.into_iter().filter(stays).collect();
    }

    /// Completes a reassignment when the added replicas are in sync and, if it lowers the replication factor,
    /// all remaining ones are (`PartitionReassignmentReplicas.maybeCompleteReassignment`).
    fn complete_reassignment(&mut self) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let stays = |broker: &BrokerId| !self.removing.contains(broker);
        let isr: Vec<BrokerId> = self.isr.iter().copied().filter(stays).collect();
        if isr.is_empty() || !self.adding.iter().all(|broker| isr.contains(broker)) {
            return;
        }
        let replicas: Vec<BrokerId> = self.replicas.iter().copied().filter(stays).collect();
        let is_shrinking = self.removing.len() > self.adding.len();
        fail_point!("shrink-replicas-too-early", let is_shrinking = false);
        if is_shrinking && isr.len() < replicas.len() {
            return;
        }
        self.replicas = replicas;
        self.isr = isr;
        self.adding.clear();
        self.removing.clear();
    }

    fn update_eligible(&mut self) {
        let mut eligible: Vec<BrokerId> = self.partition.elr.to_vec();
        eligible.extend(self.partition.isr.iter().filter(|broker| !self.partition.elr.contains(broker)));
        let unclean = self
            .unclean_shutdown
            .or(self.killed)
            .filter(|broker| eligible.contains(broker) && !self.last_known_elr.contains(broker));
        self.last_known_elr.extend(unclean);
        eligible.retain(|broker| {
            self.replicas.contains(broker)
                && !self.isr.contains(broker)
                && self.unclean_shutdown != Some(*broker)
                && self.lost != Some(*broker)
        });
        eligible.sort_unstable();
        self.elr = eligible;
        self.last_known_elr.retain(|broker| self.lost != Some(*broker) && self.replicas.contains(broker));
    }

    /// True if the broker is active and the replica's directory is online.
    fn is_acceptable(&self, broker: BrokerId) -> bool {
        let known = self.image.broker(broker);
        known.is_some_and(|known| known.is_active() && known.is_online(self.directory(broker)))
    }

    /// A leader that was elected without a log has no directory until it reports the empty log that it creates.
    /// Its followers may report theirs first, which must not undo the election.
    fn may_stay(&self, broker: BrokerId) -> bool {
        let is_creating_log = broker == self.partition.leader
            && self.partition.directory(broker) == LOST_DIRECTORY
            && self.image.is_active(broker);
        is_creating_log || self.is_acceptable(broker)
    }

    fn directory(&self, broker: BrokerId) -> DirectoryId {
        match self.assigned.iter().find(|(assigned, _)| *assigned == broker) {
            Some((_, directory)) => *directory,
            None if self.lost == Some(broker) => LOST_DIRECTORY,
            None => self.partition.directory(broker),
        }
    }

    fn can_lead(&self, broker: BrokerId) -> bool {
        let is_eligible = || self.elr.contains(&broker) && !self.awaits_comparison(broker);
        let is_in_sync = self.isr.contains(&broker) || (self.isr.is_empty() && is_eligible());
        fail_point!("elect-outside-isr", let is_in_sync = true);
        is_in_sync && self.may_stay(broker)
    }

    /// A volume that was reverted in place looks like that of a killed process, and only another log can show it.
    fn awaits_comparison(&self, broker: BrokerId) -> bool {
        fail_point!("trust-restored-volume", return false);
        let longest = self.longest_log.filter(|longest| self.elr.contains(longest));
        self.last_known_elr.contains(&broker)
            && self.elr.len() > 1
            && longest.map_or(!self.accept_total_loss, |longest| longest != broker)
    }

    fn elect(&mut self) {
        let preferred = self.replicas.first().copied().filter(|_| self.election == Election::Preferred);
        let current = (!self.leader.is_none() && self.replicas.contains(&self.leader)).then_some(self.leader);
        let in_order = preferred.into_iter().chain(current).chain(self.replicas.iter().copied());
        let is_first_choice = |broker: &BrokerId| !self.deprioritized.contains(broker);
        let in_order = in_order.clone().filter(is_first_choice).chain(in_order);
        if let Some(leader) = in_order.into_iter().find(|&broker| self.can_lead(broker)) {
            self.leader = leader;
            if !self.isr.contains(&leader) {
                self.isr = vec![leader];
                self.elr.retain(|&broker| broker != leader);
                self.last_known_elr.retain(|&broker| broker != leader);
            }
            return;
        }
        match self.unclean_leader() {
            Some(leader) => {
                if !self.is_acceptable(leader) {
                    // This allows the new leader to start with an empty log.
                    self.assigned.push((leader, LOST_DIRECTORY));
                }
                self.leader = leader;
                self.isr = vec![leader];
                // The new leader's log is the reference from now on, and the other logs may diverge from it.
                self.elr.clear();
                self.last_known_elr.clear();
                self.recovering = true;
            }
            None => self.leader = BrokerId::NONE,
        }
    }

    fn unclean_leader(&self) -> Option<BrokerId> {
        let only_copy = match self.replicas[..] {
            [only] if self.last_known_elr == [only] => Some(only),
            _ => None,
        };
        if let Some(leader) = self.longest_log.or(only_copy).filter(|&broker| self.is_acceptable(broker)) {
            return Some(leader);
        }
        let awaits_recovery = !self.last_known_elr.is_empty() && !self.accept_total_loss;
        if self.election != Election::Unclean || awaits_recovery {
            return None;
        }
        let has_data = |broker: BrokerId| self.lost != Some(broker) && self.is_acceptable(broker);
        let found = self.replicas.iter().copied().find(|&broker| has_data(broker));
        if found.is_none() && self.accept_total_loss {
            return self.replicas.iter().copied().find(|&broker| self.image.is_active(broker));
        }
        found
    }

    /// The ELR is valid only while the high watermark cannot advance. This runs after the election, which may
    /// itself bring the ISR up to `min.insync.replicas`.
    fn expire_eligible(&mut self) {
        if !self.is_confirmed || self.image.broker(self.leader).is_none() {
            return;
        }
        if self.isr.len() >= self.min_insync_replicas.min(self.replicas.len()) {
            self.elr.clear();
        }
        self.last_known_elr.retain(|broker| self.elr.contains(broker));
    }

    fn difference(&self) -> PartitionChange {
        let old = self.partition;
        let changed = |new: &[BrokerId], old: &[BrokerId]| (new != old).then(|| brokers(new));
        let is_same_set = {
            let (mut new, mut known) = (broker_list(&self.isr), broker_list(&old.isr));
            new.sort_unstable();
            known.sort_unstable();
            new == known
        };
        // A new leader epoch fences the replicas that are removed.
        let drops_replica = old.replicas.iter().any(|replica| !self.replicas.contains(replica));
        // A new epoch also makes the leader forget the position of a lost log, with which it would rejoin the ISR.
        let loses_log = !self.leader.is_none()
            && self.lost.is_some_and(|broker| {
                self.directory(broker) == LOST_DIRECTORY && old.directory(broker) != LOST_DIRECTORY
            });
        // The same holds for a log in a directory that has failed.
        let has_failed = |broker: &BrokerId| self.image.is_active(*broker) && !self.is_acceptable(*broker);
        let drops_failed_log = !self.leader.is_none()
            && old.isr.iter().any(|broker| !self.isr.contains(broker) && has_failed(broker));
        let bumps_epoch =
            self.begins_epoch || self.leader != old.leader || drops_replica || loses_log || drops_failed_log;
        let directories = self.directories();
        PartitionChange {
            partition: self.index,
            leader: bumps_epoch.then_some(self.leader.0),
            isr: (!is_same_set).then(|| brokers(&self.isr)),
            replicas: changed(&self.replicas, &old.replicas),
            adding: changed(&self.adding, &old.adding),
            removing: changed(&self.removing, &old.removing),
            elr: changed(&self.elr, &old.elr),
            last_known_elr: changed(&self.last_known_elr, &old.last_known_elr),
            directories: (directories != *old.directories).then(|| directory_bytes(&directories)),
            recovering: (self.recovering != old.recovering).then_some(self.recovering),
        }
    }

    fn directories(&self) -> Vec<DirectoryId> {
        self.replicas.iter().map(|&replica| self.directory(replica)).collect()
    }
}
