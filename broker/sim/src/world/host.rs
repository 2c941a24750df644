//! The machine of one broker: its disk, its clock, and the server process that it restarts after every exit.

use crate::network::{HostId, SharedNetwork, address};
use crate::process::{Process, Volume};
use crate::scenario::{Disaster, Fault, LOG_DIRS, Operation, SESSION_TIMEOUT_MS, Scenario};
use crate::system::{HostClock, now_ms};
use ottla_bucket::Bucket;
use ottla_node::config::{BrokerConfig, Sources};
use ottla_node::process::Clock;
use ottla_server::observability::logging::Levels;
use ottla_server::{Broker, StartError};
use ottla_types::{BrokerId, Uuid, random_uuid};
use rand::random_range;
use std::sync::Arc;
use tokio::sync::Notify;

/// Short timeouts and small limits, so that half a minute contains many failovers, snapshots and segments.
const SETTINGS: &[&str] = &[
    "broker.heartbeat.interval.ms=500",
    "log.message.timestamp.after.max.ms=9223372036854775807",
    "replica.fetch.backoff.ms=500",
    "ottla.unclean.recovery.timeout.ms=4000",
    "ottla.shutdown.permit.timeout.ms=10000",
    "ottla.shutdown.together=false",
    "metadata.log.max.record.bytes.between.snapshots=4096",
    "log.roll.ms=4000",
    "log.index.interval.bytes=256",
    "min.insync.replicas=2",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "group.min.session.timeout.ms=1000",
    "group.initial.rebalance.delay.ms=200",
    "group.consumer.min.session.timeout.ms=1000",
    "group.consumer.session.timeout.ms=4000",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.heartbeat.interval.ms=400",
    "queued.max.request.bytes=524288",
    "ottla.memory.bytes=134217728",
    "ottla.http.listener=",
];

/// Frequent retention checks and compaction passes. Tombstones and deleted files are kept for less time than a
/// fault lasts.
const MAINTENANCE_SETTINGS: &[&str] = &[
    "log.retention.check.interval.ms=400",
    "log.segment.delete.delay.ms=1000",
    "log.cleaner.backoff.ms=400",
    "log.cleaner.min.cleanable.ratio=0.05",
    "log.cleaner.delete.retention.ms=300",
    "log.cleaner.dedupe.buffer.size=1048576",
    "log.cleaner.io.buffer.size=4096",
];

const QUEUE_SETTINGS: &[&str] = &[
    "share.coordinator.state.topic.num.partitions=2",
    "share.coordinator.write.timeout.ms=800",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.session.timeout.ms=1000",
    "group.share.session.timeout.ms=3000",
    "group.share.min.heartbeat.interval.ms=100",
    "group.share.heartbeat.interval.ms=300",
];

/// ACLs are stored and copied, but refuse nothing.
const SERVICE_SETTINGS: &[&str] = &[
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "mirror.metadata.refresh.interval.ms=1500",
    "group.share.record.lock.duration.ms=2000",
];

/// The folder of a deleted topic is watched for one collection interval, which must outlast a leader without
/// metadata and its late requests.
const TIER_SETTINGS: &[&str] = &[
    "ottla.tier.url=file:///bucket",
    "ottla.tier.object.bytes=1024",
    "ottla.tier.collection.interval.ms=7000",
    "ottla.tier.backup.interval.ms=3000",
    "ottla.backup.enable=false",
];

const BACKUP_SETTINGS: &[&str] = &[
    "ottla.tier.url=file:///bucket",
    "ottla.tier.object.bytes=4096",
    "ottla.tier.collection.interval.ms=7000",
    "ottla.tier.backup.interval.ms=700",
    "remote.log.manager.task.interval.ms=100",
];

pub struct Host {
    pub volume: Volume,
    pub bucket: Option<Arc<dyn Bucket>>,
    pub clock: HostClock,
    pub paused_until_ms: u64,
    /// The disk has been full or failing since the process started, so the process may exit with an error.
    pub had_disk_fault: bool,
    pub disk_fault_until_ms: u64,
    /// One of the further log directories fails until the process is killed, which must keep running.
    has_failed_directory: bool,
    /// A controlled shutdown is in progress.
    is_stopping: bool,
    machine: HostId,
    config: BrokerConfig,
    boot_id: Uuid,
    process: Option<Process<Result<(), StartError>>>,
    stop_signal: Arc<Notify>,
    start_ms: u64,
}

impl Host {
    pub fn new(id: BrokerId, machine: HostId, scenario: &Scenario) -> Self {
        Self {
            volume: Volume::empty(),
            bucket: None,
            clock: HostClock { drift_ppm: random_range(0..500), wall_offset_ms: random_range(0..5_000) },
            paused_until_ms: 0,
            had_disk_fault: false,
            disk_fault_until_ms: 0,
            has_failed_directory: false,
            is_stopping: false,
            machine,
            config: configuration(id, machine, scenario),
            boot_id: random_uuid(),
            process: None,
            stop_signal: Arc::default(),
            start_ms: random_range(0..scenario.max_start_ms),
        }
    }

    /// Whether the process is running, on a working disk, and is not about to exit.
    pub fn is_healthy(&self) -> bool {
        self.process.is_some()
            && !self.is_stopping
            && !self.has_failed_directory
            && now_ms() >= self.paused_until_ms.max(self.disk_fault_until_ms)
    }

    /// Starts or steps the process. Returns whether it has exited.
    pub fn step(&mut self, network: &SharedNetwork, levels: &Levels) -> bool {
        if now_ms() < self.start_ms.max(self.paused_until_ms) {
            return false;
        }
        self.clock.enter();
        let process = self.process.get_or_insert_with(|| {
            self.had_disk_fault = now_ms() < self.disk_fault_until_ms;
            let disk = Arc::new(crate::stalls::CheckedDisk::new(self.volume.clone()));
            let host = ottla_node::process::Host {
                disk,
                boot_id: self.boot_id.to_string(),
                clock: Clock::start(),
                bucket: self.bucket.clone(),
            };
            let starting = Broker::start(self.config.clone(), levels.clone(), host);
            let main = Broker::serve(starting, self.stop_signal.clone());
            Process::spawn(self.machine, network.clone(), self.volume.clone(), main)
        });
        let exit = process.step();
        if let Some(Err(error)) = &exit {
            tracing::info!(%error, "the process exited");
            assert!(
                self.had_disk_fault || self.volume.disk.has_stopped(),
                "broker {} failed on a healthy disk: {error}",
                self.config.node_id
            );
        }
        assert!(
            self.is_stopping || !matches!(exit, Some(Ok(()))),
            "broker {} exited without a request",
            self.config.node_id
        );
        exit.is_some() || self.volume.disk.has_stopped()
    }

    /// Requests a controlled shutdown, as SIGTERM does.
    pub fn terminate(&mut self) {
        if self.process.is_some() && !std::mem::replace(&mut self.is_stopping, true) {
            self.stop_signal.notify_one();
        }
    }

    /// Sends the second stop signal.
    pub fn skip_handover(&self) {
        self.stop_signal.notify_one();
    }

    pub fn has_exited(&self) -> bool {
        self.process.is_none()
    }

    /// Gives the next process the current addresses.
    pub fn reconfigure(&mut self, scenario: &Scenario) {
        self.config = configuration(self.config.node_id, self.machine, scenario);
    }

    /// Stops the disk at one of its next operations. The process is killed in the same millisecond.
    pub fn kill_during_write(&mut self) {
        self.volume.disk.crash_at(random_range(0..30));
    }

    pub fn fail_directory(&mut self, dir: &str) {
        self.has_failed_directory = true;
        self.volume.disk.fail_path(dir.as_ref());
    }

    /// Also repairs a failed directory.
    pub fn kill(&mut self, down_ms: u64) {
        // A killed process runs no destructors, so those that run here must not reach the disk.
        self.volume.disk.crash_at(0);
        self.clock.enter();
        self.process = None;
        self.volume.disk.crash_process();
        self.volume.disk.repair_path();
        self.has_failed_directory = false;
        (self.paused_until_ms, self.is_stopping, self.stop_signal) = (0, false, Arc::default());
        self.start_ms = self.start_ms.max(now_ms() + down_ms);
    }

    /// Ends the downtime of a killed process.
    pub fn start_now(&mut self) {
        self.start_ms = now_ms();
    }

    /// Discards the page cache. The process must have been killed.
    pub fn reboot(&mut self) {
        self.volume.disk.crash_machine();
        ottla_types::fail_point!("trust-page-cache-after-reboot", return);
        self.boot_id = random_uuid();
    }
}

fn configuration(id: BrokerId, machine: HostId, scenario: &Scenario) -> BrokerConfig {
    let shape = &scenario.shape;
    let voters = shape.founders().map(|voter| format!("{voter}@{}", address(scenario.site.host(voter))));
    let is_controller = shape.is_dedicated_controller(id);
    let listener = if is_controller { "CONTROLLER" } else { "PLAINTEXT" };
    let log_dirs = if is_controller { 1 } else { shape.log_dirs };
    let mut flags = vec![
        format!("node.id={id}"),
        format!("listeners={listener}://{}", address(machine)),
        format!("controller.quorum.voters={}", voters.join(",")),
        format!("log.dirs={}", LOG_DIRS[..log_dirs].join(",")),
        format!("log.cleaner.enable={}", scenario.has_compaction),
        format!("replica.lag.time.max.ms={}", scenario.max_replica_lag_ms),
        format!("broker.session.timeout.ms={SESSION_TIMEOUT_MS}"),
        format!("num.replica.fetchers={}", random_range(1..=2)),
    ];
    flags.extend(shape.rack(id).map(|rack| format!("broker.rack={rack}")));
    if shape.controllers > 0 {
        flags.push(format!("process.roles={}", if is_controller { "controller" } else { "broker" }));
        flags.push("controller.listener.names=CONTROLLER".to_owned());
    }
    flags.extend(SETTINGS.iter().map(ToString::to_string));
    if let Some(tiering) = scenario.tiering {
        flags.extend(TIER_SETTINGS.iter().map(ToString::to_string));
        flags.push(format!("remote.log.manager.task.interval.ms={}", tiering.round_ms));
        flags.push(format!("ottla.tier.upload.interval.ms={}", tiering.upload_interval_ms));
    }
    if scenario.has_backup() {
        flags.extend(BACKUP_SETTINGS.iter().map(ToString::to_string));
    }
    if scenario.has_service() {
        flags.extend(SERVICE_SETTINGS.iter().map(ToString::to_string));
    }
    if scenario.has_queue || scenario.has_service() {
        flags.extend(QUEUE_SETTINGS.iter().map(ToString::to_string));
    }
    if scenario.operations.contains(&Operation::MovePlan) {
        flags.push("ottla.balance.interval.ms=500".to_owned());
    }
    if scenario.has_log_maintenance() {
        flags.extend(MAINTENANCE_SETTINGS.iter().map(ToString::to_string));
    }
    flags.extend(
        scenario.are_moves_slow.then(|| "replica.alter.log.dirs.io.max.bytes.per.second=40000".to_owned()),
    );
    let has_damage = scenario.faults.contains(&Fault::Disaster(Disaster::FlipBit));
    flags.extend(has_damage.then(|| "ottla.scrub.interval.ms=1000".to_owned()));
    flags.extend(scenario.flush_settings().iter().map(|(key, value)| format!("{key}={value}")));
    BrokerConfig::load(&Sources { flags, ..Sources::default() }).expect("the settings are valid")
}
