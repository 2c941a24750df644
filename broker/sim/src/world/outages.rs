//! Faults that last, and strike so many replicas of one partition that its clients keep failing.

use super::World;
use super::faults::set_full;
use crate::invariants::health::KnownCause;
use crate::invariants::outage::writes_have_resumed;
use crate::network::CLIENTS;
use crate::scenario::{Cause, LOG_DIRS, WORKLOAD_END_MS};
use crate::system::now_ms;
use ottla_types::{BrokerId, TopicIdPartition};
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{random_bool, random_range, rng};

/// Long enough for a client to fail, and for a check that begins in time to run into its timeouts.
const OUTAGE_MS: u64 = 16_000;

/// A partition, and the replicas that a fault strikes. The leader is the first.
struct Victims {
    id: TopicIdPartition,
    replicas: Vec<BrokerId>,
}

impl World {
    /// Strikes a healthy cluster, and runs until it is healthy again. Returns `None` if the clients would stop
    /// too early, or if the cause cannot happen in this shape.
    pub(super) fn run_lasting_outage(&mut self, cause: Cause) -> Option<()> {
        self.check_health().ok()?;
        // A client that is failing when the workload ends still retries.
        if now_ms() + OUTAGE_MS / 2 > WORKLOAD_END_MS {
            return None;
        }
        let victims = self.choose_victims(cause)?;
        self.begin_outage(cause, &victims)?;
        let partition = self.history.lock().name(victims.id);
        tracing::info!(?cause, partition, ?victims.replicas, "a lasting outage begins");
        let known = KnownCause {
            cause,
            began_ms: now_ms(),
            ends_ms: now_ms() + OUTAGE_MS,
            has_stopped_a_broker: false,
        };
        self.history.lock().health.known_cause = Some(known);
        self.advance(OUTAGE_MS - 1);
        if victims.replicas.len() == 1 && cause.is_local() && now_ms() < WORKLOAD_END_MS {
            writes_have_resumed(&mut self.history.lock(), cause);
        }
        self.advance(2);
        self.advance_until(Self::check_health);
        Some(())
    }

    fn choose_victims(&self, cause: Cause) -> Option<Victims> {
        let image = self.history.lock().image.clone();
        // Few runs have both a queue and an outage. Its workers fail only if no replica can take over.
        let strikes_queue = self.scenario.has_queue && random_bool(0.8);
        let topics = image
            .topics()
            .values()
            .filter(|topic| !strikes_queue || &*topic.name == self.scenario.queue_topic());
        let topic = topics.choose(&mut rng())?;
        let (index, partition) = topic.partitions.iter().enumerate().choose(&mut rng())?;
        let mut replicas = partition.replicas.to_vec();
        replicas.sort_by_key(|replica| *replica != partition.leader);
        // The others take over from a single broker that is down.
        let at_least = if matches!(cause, Cause::Killed | Cause::Paused) { 2 } else { 1 };
        if !strikes_queue {
            replicas.truncate(random_range(at_least..=3));
        }
        Some(Victims { id: TopicIdPartition { topic_id: topic.id, partition: index as i32 }, replicas })
    }

    fn begin_outage(&mut self, cause: Cause, victims: &Victims) -> Option<()> {
        if cause == Cause::FailedDirectories {
            return self.fail_directories_of(victims);
        }
        for &broker in &victims.replicas {
            match cause {
                Cause::Killed => self.kill(broker, OUTAGE_MS),
                Cause::Paused => self.hosts.get_mut(&broker)?.paused_until_ms = now_ms() + OUTAGE_MS,
                Cause::Isolated => self.isolate(broker, OUTAGE_MS),
                Cause::WithoutMetadata => self.delay_metadata(broker, OUTAGE_MS),
                Cause::HiddenFromClients => {
                    self.network.lock().partition(CLIENTS, self.machine(broker), OUTAGE_MS)
                }
                Cause::BrokenLinks => self.break_links_of(broker),
                Cause::FullDisks => self.impair_disk(broker, OUTAGE_MS, set_full),
                Cause::NoDescriptors => self.exhaust_descriptors(broker, OUTAGE_MS),
                Cause::FailedDirectories => unreachable!("it was handled above"),
            }
        }
        Some(())
    }

    /// The links of the controller stay, so that it may see nothing wrong.
    fn break_links_of(&self, broker: BrokerId) {
        let controller = self.controller();
        let others =
            self.hosts.keys().filter(|node| Some(**node) != controller && Some(broker) != controller);
        let others: Vec<BrokerId> = others.copied().collect();
        let count = random_range(0..=others.len()).max(2);
        for &other in others.sample(&mut rng(), count) {
            self.partition(broker, other, true, OUTAGE_MS);
        }
    }

    /// The first directory holds the metadata log, without which a broker exits.
    fn fail_directories_of(&mut self, victims: &Victims) -> Option<()> {
        let further_directory = |broker: &BrokerId| {
            let log = self.history.lock().log(*broker, victims.id)?.clone();
            let dir = LOG_DIRS[1..].iter().find(|dir| log.lock().dir().starts_with(dir))?;
            Some((*broker, *dir))
        };
        let failing: Vec<_> = victims.replicas.iter().filter_map(further_directory).collect();
        for &(broker, dir) in &failing {
            self.hosts.get_mut(&broker)?.fail_directory(dir);
            self.after(OUTAGE_MS, move |world| world.kill(broker, 500));
        }
        (!failing.is_empty()).then_some(())
    }
}
