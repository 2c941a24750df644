//! Injects faults, within the limits under which docs/concepts/guarantees.md promises that no record is lost.

use super::{Trigger, World};
use crate::coverage;
use crate::history::History;
use crate::invariants::coordinators::coordinators;
use crate::network::CLIENTS;
use crate::process::Volume;
use crate::scenario::{FAULT_PHASE_MS, Fault, LOG_DIRS, WORKLOAD_END_MS, is_before_recovery};
use crate::system::now_ms;
use ottla_node::probe::Event;
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{Disk, Log, Recovery};
use ottla_types::{BrokerId, Offset};
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{random_bool, random_range, rng};
use std::path::Path;
use std::sync::Arc;

/// How much later than the others the last broker returns from a blackout; far longer than they wait for it.
const LATE_BOOT_MS: u64 = 14_000;

/// The state of `CrashDuringMaintenance`. A blocking job runs atomically, so only the event that begins it can
/// stop the disk in time.
#[derive(Default)]
pub(super) enum Ambush {
    #[default]
    None,
    Waiting(BrokerId, SimDisk),
    /// In the current step, the disk of the broker was set to stop at one of its next operations.
    Sprung,
}

impl Ambush {
    pub(super) fn observe(&mut self, broker: BrokerId, event: &Event<'_>) {
        if let (Self::Waiting(target, disk), Event::Compacting { .. } | Event::Moving) = (&*self, event)
            && *target == broker
            && is_before_recovery()
        {
            disk.crash_at(random_range(0..if matches!(event, Event::Moving) { 25 } else { 60 }));
            *self = Self::Sprung;
        }
    }

    pub(super) fn end_step(&mut self) {
        if matches!(self, Self::Sprung) {
            *self = Self::None;
        }
    }
}

impl World {
    pub(super) fn inject_random_fault(&mut self) {
        let Some(&fault) = self.scenario.faults.choose(&mut rng()) else { return };
        let (broker, duration_ms) = (self.random_broker(), random_range(50..4_000));
        if self.is_survivable(fault) && self.inject(fault, broker, duration_ms).is_some() {
            tracing::info!(?fault, %broker, duration_ms, "injected a fault");
            self.injected_faults += 1;
        }
    }

    /// Unsynced records may be destroyed only while the other replicas have them. After a wipe, even flushed
    /// topics stay offline if the other replicas also stop uncleanly, because none is known to be complete.
    pub(super) fn is_survivable(&mut self, fault: Fault) -> bool {
        use Fault::*;
        let is_healthy = self.check_health().is_ok();
        self.is_rebuilding &= !is_healthy;
        let is_on_disk = self.scenario.is_flushed && !self.is_rebuilding;
        match fault {
            PowerLoss | PowerLossAndPartition | PowerLossAndKill | FailingSyncs => is_healthy || is_on_disk,
            Disaster(_) => is_healthy,
            PowerLossOfAll | PowerLossAtCommit => is_on_disk,
            Wipe | WipeAndKill | Blackout => is_healthy,
            // Two long isolations at once would only leave the cluster without a quorum.
            StrandCoordinator => is_healthy,
            _ => true,
        }
    }

    /// Returns `None` if the fault needs a leader, a controller or a running broker and there is none.
    pub(super) fn inject(&mut self, fault: Fault, broker: BrokerId, ms: u64) -> Option<()> {
        let (host, until_ms) = (self.hosts.get_mut(&broker)?, now_ms() + ms);
        match fault {
            Fault::Kill => self.kill(broker, ms),
            Fault::KillLeader => self.kill(self.random_leader()?, ms),
            Fault::KillController => self.kill(self.controller()?, ms),
            Fault::KillCoordinator => self.at_next_decision(Self::kill, ms),
            Fault::IsolateCoordinator => self.at_next_decision(Self::isolate, ms * 3 / 2),
            Fault::DelayCoordinatorMetadata => self.at_next_decision(Self::delay_metadata, ms),
            Fault::DelayLeaderMetadata => self.delay_leader_metadata(ms),
            Fault::StrandCoordinator => self.strand_coordinator(ms)?,
            Fault::KillDuringWrite => host.kill_during_write(),
            Fault::CrashDuringMaintenance => {
                *self.ambush.borrow_mut() = Ambush::Waiting(broker, host.volume.disk.clone())
            }
            Fault::Restart => host.terminate(),
            Fault::Pause => host.paused_until_ms = until_ms + ms,
            Fault::PowerLoss => self.cut_power(broker, ms),
            Fault::PowerLossAndPartition => {
                self.partition(broker, self.random_leader()?, true, ms + 3_000);
                self.cut_power(broker, ms);
            }
            Fault::PowerLossAndKill => self.then_kill_leader(Self::cut_power, broker, ms / 3)?,
            Fault::PowerLossOfAll => self.cut_all_power(ms / 2),
            Fault::PowerLossAtCommit => self.cut_all_power_at_commit(ms / 2),
            Fault::Blackout => self.blackout(ms, random_bool(0.5).then_some(broker)),
            Fault::Writeback => _ = host.volume.disk.sync_volume(LOG_DIRS[0].as_ref()),
            Fault::Wipe => self.wipe(broker, ms),
            Fault::WipeAndKill => self.then_kill_leader(Self::wipe, broker, ms / 3)?,
            Fault::SlowDisk => host.volume.slow_down_for(ms),
            Fault::FullDisk => self.impair_disk(broker, ms, set_full),
            Fault::FailingSyncs => self.fail_syncs(broker, ms),
            Fault::NoDescriptors => self.exhaust_descriptors(broker, ms),
            Fault::FailingDirectory => self.fail_directory(broker, ms)?,
            Fault::Partition => self.partition(broker, self.random_broker(), random_bool(0.5), ms),
            Fault::PartitionFromController => {
                self.partition(self.controller()?, self.random_leader()?, false, ms * 3 / 2)
            }
            Fault::PartitionFromLeader => self.partition(self.random_leader()?, broker, false, ms * 3 / 2),
            Fault::StallJoiningFollower => self.stall_joining_follower(),
            Fault::Isolate => self.isolate(broker, ms * 3 / 2),
            Fault::DelayMetadata => self.delay_metadata(broker, ms),
            Fault::DelayControllerRequests => self.network.lock().faults.controller_delays = until_ms,
            Fault::DelayTransactionRequests => self.network.lock().faults.transaction_delays = until_ms + ms,
            Fault::DelayShareRequests => self.network.lock().faults.share_delays = until_ms,
            Fault::Jitter => self.network.lock().faults.jitter = until_ms,
            Fault::JitterAndResets => {
                let faults = &mut self.network.lock().faults;
                (faults.jitter, faults.resets) = (until_ms, until_ms);
            }
            Fault::CloseConnections => self.close_connections(),
            Fault::StarveLeader => self.starve_leader()?,
            Fault::LoseRack => self.lose_rack_for(broker, ms * 3 / 2)?,
            Fault::RackOutage => self.run_rack_outage(ms)?,
            Fault::Lasting(cause) => self.run_lasting_outage(cause)?,
            Fault::Disaster(disaster) => self.strike(disaster, broker, ms)?,
            Fault::Bucket(fault) => self.impair_bucket(fault, broker, ms)?,
            Fault::DamageObjects => self.damage_objects(ms)?,
            Fault::StepClock => host.clock.wall_offset_ms += random_range(-7_200_000..7_200_000),
        }
        Some(())
    }

    pub(super) fn random_broker(&self) -> BrokerId {
        *self.hosts.keys().choose(&mut rng()).expect("three brokers always remain")
    }

    fn random_leader(&self) -> Option<BrokerId> {
        let history = self.history.lock();
        let partitions = history.image.topics().values().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.leader).filter(|leader| !leader.is_none()).choose(&mut rng())
    }

    pub(super) fn controller(&self) -> Option<BrokerId> {
        self.history.lock().controllers.values().last().copied()
    }

    pub(super) fn partition(&self, from: BrokerId, to: BrokerId, is_symmetric: bool, ms: u64) {
        if from != to {
            tracing::debug!(%from, %to, is_symmetric, ms, "partition");
            self.network.lock().partition(self.machine(from), self.machine(to), ms);
            if is_symmetric {
                self.network.lock().partition(self.machine(to), self.machine(from), ms);
            }
        }
    }

    pub(super) fn isolate(&mut self, broker: BrokerId, ms: u64) {
        self.hosts.keys().for_each(|other| self.partition(broker, *other, true, ms));
    }

    fn strand_coordinator(&mut self, ms: u64) -> Option<()> {
        let coordinator = coordinators(&self.history.lock().image).choose(&mut rng())?;
        let ms = (7_000 + ms).min(WORKLOAD_END_MS - now_ms());
        self.isolate(coordinator.broker, ms);
        // With fewer than five voters, another fault would take the majority that replaces the coordinator.
        let voters = self.history.lock().image.membership().voters.len();
        if voters < 5 {
            self.advance(ms.min(FAULT_PHASE_MS.end.saturating_sub(now_ms())));
        }
        Some(())
    }

    pub(super) fn delay_metadata(&mut self, broker: BrokerId, ms: u64) {
        self.network.lock().faults.metadata_delays.insert(self.machine(broker), now_ms() + ms);
    }

    fn delay_leader_metadata(&mut self, ms: u64) {
        let topic = self.scenario.queue_topic();
        let outgoing = move |history: &History| {
            let partitions = history.image.topic_by_name(topic)?.partitions.iter();
            let moving =
                partitions.filter(|it| it.leader != it.replicas[0] && it.isr.contains(&it.replicas[0]));
            moving.map(|it| it.leader).find(|leader| history.controllers.values().last() != Some(leader))
        };
        self.when(
            move |history| outgoing(history).is_some(),
            move |world| {
                let Some(leader) = outgoing(&world.history.lock()) else { return };
                world.delay_metadata(leader, ms);
                world.delay_uploads(leader, ms / 2);
            },
        );
    }

    pub(super) fn impair_disk(&mut self, broker: BrokerId, ms: u64, switch: fn(&SimDisk, bool)) {
        let Some(host) = self.hosts.get_mut(&broker) else { return };
        host.had_disk_fault = true;
        // The broker needs up to a second to notice a failed directory and exit.
        host.disk_fault_until_ms = host.disk_fault_until_ms.max(now_ms() + ms + 1_000);
        let disk = host.volume.disk.clone();
        switch(&disk, true);
        self.after(ms, move |_| switch(&disk, false));
    }

    pub(super) fn exhaust_descriptors(&mut self, broker: BrokerId, ms: u64) {
        self.impair_disk(broker, ms, |disk, is_on| _ = disk.exhaust_descriptors(is_on));
    }

    fn fail_syncs(&mut self, broker: BrokerId, ms: u64) {
        self.impair_disk(broker, ms, SimDisk::fail_syncs);
        // A broker survives the failure of a further directory, which stays offline until a restart.
        if self.scenario.shape.log_dirs > 1 {
            self.after(ms, move |world| world.kill(broker, 500));
        }
    }

    fn fail_directory(&mut self, broker: BrokerId, ms: u64) -> Option<()> {
        let mut history = self.history.lock();
        history.brokers.get(&broker).filter(|state| !state.logs.is_empty())?;
        let host = self.hosts.get_mut(&broker).filter(|host| host.is_healthy())?;
        let dir = LOG_DIRS[random_range(1..self.scenario.shape.log_dirs)];
        host.fail_directory(dir);
        history.coverage.count(coverage::Path::DirectoryFailed);
        drop(history);
        self.after(ms, move |world| {
            world.kill(broker, 500);
            // A broker that starts without the directory may copy its logs again, and then finds both copies.
            if is_before_recovery() && random_bool(0.5) {
                world.hosts.entry(broker).and_modify(|host| host.fail_directory(dir));
                world.after(2_000, move |world| world.kill(broker, 500));
            }
        });
        Some(())
    }

    /// Restarts a broker whose process has exited or whose disk has stopped.
    pub(super) fn handle_exit(&mut self, broker: BrokerId) {
        if let Some(known) = &mut self.history.lock().health.known_cause {
            known.has_stopped_a_broker = true;
        }
        let down_ms = random_range(50..2_000);
        let is_ambushed = matches!(*self.ambush.borrow(), Ambush::Sprung);
        if is_ambushed {
            self.history.lock().coverage.count(coverage::Path::CrashedDuringMaintenance);
        }
        if is_ambushed && random_bool(0.7) && self.is_survivable(Fault::PowerLoss) {
            self.cut_power(broker, down_ms);
        } else {
            self.kill(broker, down_ms);
        }
    }

    fn wipe(&mut self, broker: BrokerId, down_ms: u64) {
        self.kill(broker, down_ms);
        self.hosts.entry(broker).and_modify(|host| host.volume = Volume::empty());
        self.is_rebuilding = true;
    }

    fn then_kill_leader(
        &mut self,
        fault: fn(&mut Self, BrokerId, u64),
        broker: BrokerId,
        down_ms: u64,
    ) -> Option<()> {
        let leader = self.random_leader().filter(|leader| *leader != broker)?;
        fault(self, broker, down_ms);
        self.after(down_ms + random_range(10..4_000), move |world| world.kill(leader, 3_000));
        Some(())
    }

    pub(super) fn cut_power(&mut self, broker: BrokerId, down_ms: u64) {
        self.kill(broker, down_ms);
        self.hosts.entry(broker).and_modify(|host| host.reboot());
        let mut network = self.network.lock();
        network.discard_sent_by(self.machine(broker));
        // The peers receive their resets only after the machine has booted.
        for peer in self.hosts.keys().map(|peer| self.machine(*peer)).chain([CLIENTS]) {
            network.partition(self.machine(broker), peer, down_ms);
        }
    }

    fn cut_all_power(&mut self, down_ms: u64) {
        for node in self.scenario.shape.nodes() {
            self.cut_power(node, down_ms + random_range(0..1_500));
        }
    }

    fn cut_all_power_at_commit(&mut self, down_ms: u64) {
        let offset = self.history.lock().image.offset() + random_range(1..6);
        self.when(move |history| history.image.offset() >= offset, move |world| world.cut_all_power(down_ms));
    }

    fn stall_joining_follower(&mut self) {
        self.history.lock().isr_expansion = None;
        self.when(
            |history| history.isr_expansion.is_some(),
            |world| {
                let Some((leader, follower)) = world.history.lock().isr_expansion.take() else { return };
                world.partition(follower, leader, false, 2_000);
                let faults = &mut world.network.lock().faults;
                faults.controller_delays = now_ms() + 100;
                faults.metadata_delays.insert(world.machine(leader), now_ms() + 2_000);
            },
        );
    }

    fn at_next_decision(&mut self, fault: fn(&mut Self, BrokerId, u64), ms: u64) {
        self.history.lock().decisions.last_coordinator = None;
        self.when(
            |history| history.decisions.last_coordinator.is_some(),
            move |world| {
                let Some(coordinator) = world.history.lock().decisions.last_coordinator.take() else {
                    return;
                };
                fault(world, coordinator, ms);
            },
        );
    }

    /// Injects `fault` in the first millisecond of the fault phase in which `condition` holds.
    fn when(
        &mut self,
        condition: impl Fn(&History) -> bool + 'static,
        fault: impl FnOnce(&mut Self) + 'static,
    ) {
        let is_due = move |world: &Self| is_before_recovery() && condition(&world.history.lock());
        self.triggers.push(Trigger { is_due: Box::new(is_due), action: Box::new(fault) });
    }

    /// Cuts all power and records for each partition the longest log among the brokers that return in time.
    fn blackout(&mut self, down_ms: u64, late: Option<BrokerId>) {
        self.cut_all_power(down_ms);
        if let Some(late) = late {
            self.kill(late, down_ms + LATE_BOOT_MS);
            self.after(down_ms + LATE_BOOT_MS, |world| {
                let is_waiting = world
                    .history
                    .lock()
                    .partitions
                    .values()
                    .any(|partition| partition.must_survive.is_some());
                assert!(!is_waiting, "a partition waits for the last broker after a blackout");
            });
        }
        let history = &mut *self.history.lock();
        for id in history.partitions.keys().copied().collect::<Vec<_>>() {
            let dir = Path::new(LOG_DIRS[0]).join(history.name(id));
            let replicas = history.image.partition(id).into_iter().flat_map(|partition| &partition.replicas);
            let ends = replicas
                .filter(|replica| late != Some(**replica))
                .map(|replica| surviving_end(&self.hosts[replica].volume.disk, &dir));
            let longest = ends.max().unwrap_or(0);
            let partition = history.partition(id);
            partition.must_survive = Some(longest.min(partition.committed_end()));
        }
    }
}

pub(super) fn set_full(disk: &SimDisk, is_full: bool) {
    disk.set_capacity(if is_full { disk.used_bytes() + random_range(0..2_000) } else { 1 << 40 });
}

/// Recovers the log on a copy of the disk.
fn surviving_end(disk: &SimDisk, dir: &Path) -> Offset {
    Log::open(Arc::new(disk.copy()), dir, Arc::default(), Recovery::default(), 0)
        .map_or(0, |(log, _)| log.log_end_offset())
}
