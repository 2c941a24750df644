//! Faults that make a disk lie about itself or move the brokers. Each begins on a healthy cluster and runs until
//! the cluster is healthy again, because no guarantee covers two of them at once.

use super::World;
use super::host::Host;
use crate::coverage::Path;
use crate::network::{self, HostId};
use crate::records::PLANTED_CHECKSUMS;
use crate::scenario::{Disaster, FAULT_PHASE_MS};
use crate::system::now_ms;
use crate::workload::MAIN_TOPIC;
use ottla_storage::{Disk, names};
use ottla_types::{BrokerId, TopicIdPartition};
use rand::seq::IteratorRandom;
use rand::{random_bool, random_range, rng};
use std::sync::Arc;

/// The machine on which the copy of a volume is started.
const CLONE_HOST: HostId = 50;
/// No disaster begins so late that it would outlast the fault phase.
const MAX_DISASTER_MS: u64 = 5_000;
/// The checksum of a segment's first batch.
const CRC_POSITIONS: std::ops::Range<usize> = 17..21;

impl World {
    /// Returns `None` if the disaster cannot happen now.
    pub(super) fn strike(&mut self, disaster: Disaster, broker: BrokerId, ms: u64) -> Option<()> {
        if now_ms() + MAX_DISASTER_MS > FAULT_PHASE_MS.end {
            return None;
        }
        tracing::info!(?disaster, %broker, ms, "a disaster begins");
        let path = match disaster {
            Disaster::RollBack => self.roll_back(broker, ms).map(|()| Path::VolumeRolledBack),
            Disaster::Clone => self.run_clone(broker, ms).map(|()| Path::VolumeCloned),
            Disaster::ColdRestore => self.restore_cold_backup().map(|()| Path::ColdBackupRestored),
            Disaster::ChangeAddresses => self.change_addresses().map(|()| Path::AddressesChanged),
            Disaster::FlipBit => self.damage(broker, false).map(|()| Path::ChangedByteHealed),
            Disaster::RemoveSegment => self.damage(broker, true).map(|()| Path::MissingSegmentHealed),
        }?;
        self.advance_until(Self::check_health);
        self.history.lock().reverted = None;
        self.history.lock().coverage.count(path);
        Some(())
    }

    fn brokers(&self) -> Vec<BrokerId> {
        self.hosts.keys().copied().collect()
    }

    fn kill_all(&mut self) {
        self.brokers().into_iter().for_each(|id| self.kill(id, random_range(50..600)));
    }

    fn roll_back(&mut self, broker: BrokerId, age_ms: u64) -> Option<()> {
        let disk = &self.hosts[&broker].volume.disk;
        // A snapshot of a frozen file system has all of the page cache.
        let is_frozen = random_bool(0.7);
        if is_frozen {
            disk.sync_volume(crate::scenario::LOG_DIRS[0].as_ref()).ok()?;
        }
        let is_in_place = is_frozen && random_bool(0.5);
        let snapshot = if is_in_place { disk.snapshot_in_place() } else { disk.snapshot() };
        self.advance(age_ms);
        self.advance_until(Self::check_health);
        self.kill(broker, 50);
        if random_bool(0.5) {
            self.kill_all();
        }
        self.hosts.get_mut(&broker)?.volume.disk = snapshot;
        self.history.lock().reverted = is_in_place.then_some(broker);
        Some(())
    }

    fn run_clone(&mut self, broker: BrokerId, ms: u64) -> Option<()> {
        let registration = |world: &Self| world.history.lock().image.broker(broker).cloned();
        let (before, mut clone) = (registration(self)?, Host::new(broker, CLONE_HOST, &self.scenario));
        clone.volume.disk = self.hosts[&broker].volume.disk.snapshot();
        // The copy may exit with an error.
        clone.disk_fault_until_ms = u64::MAX;
        for _ in 0..ms {
            self.advance(1);
            self.current.set(BrokerId(CLONE_HOST));
            if clone.step(&self.network, &self.levels) {
                break;
            }
        }
        clone.kill(0);
        self.history.lock().brokers.remove(&BrokerId(CLONE_HOST));
        self.advance(300);
        assert_eq!(registration(self), Some(before), "a copy of its volume disturbed broker {broker}");
        Some(())
    }

    /// Stops all brokers cleanly, and starts them on other machines from snapshots of their volumes.
    fn restore_cold_backup(&mut self) -> Option<()> {
        self.hosts.values_mut().for_each(Host::terminate);
        self.advance(1);
        self.hosts.values().for_each(Host::skip_handover);
        let mut running = self.brokers();
        while !running.is_empty() {
            assert!(now_ms() < FAULT_PHASE_MS.end, "brokers {running:?} do not stop");
            self.advance(1);
            for id in running.extract_if(.., |id| self.hosts[id].has_exited()).collect::<Vec<_>>() {
                let host = self.hosts.get_mut(&id)?;
                host.volume.disk = host.volume.disk.snapshot();
                host.reboot();
            }
        }
        Some(())
    }

    fn change_addresses(&mut self) -> Option<()> {
        self.kill_all();
        network::change_addresses();
        self.hosts.values_mut().for_each(|host| host.reconfigure(&self.scenario));
        Some(())
    }

    /// Damages a closed segment of the main topic, and waits until the replica has another log.
    fn damage(&mut self, broker: BrokerId, removes: bool) -> Option<()> {
        let topic_id = self.history.lock().image.topic_id(MAIN_TOPIC)?;
        let id = TopicIdPartition { topic_id, partition: 0 };
        let log = self.history.lock().log(broker, id)?.clone();
        let (dir, disk) = (log.lock().dir().to_owned(), self.hosts[&broker].volume.disk.clone());
        let mut segments = disk.list(&dir).ok()?;
        segments.retain(|entry| entry.name.ends_with(names::LOG));
        segments.sort();
        segments.pop();
        let path = dir.join(&segments.iter().choose(&mut rng())?.name);
        tracing::info!(path = %path.display(), removes, "damaging a segment");
        if random_bool(0.5) {
            self.kill(broker, 100);
        }
        if removes {
            disk.remove_file(&path).ok()?;
        } else {
            disk.flip_bit(&path, random_range(CRC_POSITIONS) as u64, random_range(0..8)).ok()?;
            let checksum = disk.read_all(&path).ok()?[CRC_POSITIONS].try_into().ok()?;
            PLANTED_CHECKSUMS.lock().push(u32::from_be_bytes(checksum));
        }
        let strays = || {
            let entries = dir.parent().and_then(|root| disk.list(root).ok()).unwrap_or_default();
            entries.iter().filter(|entry| entry.name.ends_with(names::STRAY_DIR)).count()
        };
        let before = strays();
        self.advance_until(|world| {
            let is_replaced = world.history.lock().log(broker, id).is_some_and(|new| !Arc::ptr_eq(new, &log));
            (is_replaced && strays() > before)
                .then_some(())
                .ok_or_else(|| format!("{} is still in use", path.display()))
        });
        Some(())
    }
}
