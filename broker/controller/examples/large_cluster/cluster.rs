//! The real controller and metadata log of one node, with brokers that exist only as their requests.

use ottla_controller::{
    BrokerHeartbeat, Controller, ControllerConfig, CreateTopic, IsrChange, RegisterBroker, Reply, Request,
};
use ottla_metadata::quorum::{Effect, Payload, Quorum, QuorumConfig, Recovered};
use ottla_metadata::record::{self, Endpoint};
use ottla_metadata::{Image, ImageDelta, MetadataRecord, NodeId, feature};
use ottla_types::{BrokerEpoch, BrokerId, DirectoryId, Uuid};

pub const BROKERS: i32 = 100;
pub const ZONES: i32 = 3;
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qk";

pub struct Cluster {
    quorum: Quorum,
    controller: Controller,
    /// The committed metadata, as every broker holds it.
    pub image: Image,
    pub now_ms: u64,
}

fn directory(broker: BrokerId) -> DirectoryId {
    DirectoryId(Uuid::from_u128(1_000 + u128::from(broker.0.unsigned_abs())))
}

impl Cluster {
    /// Registers and unfences all brokers.
    pub fn start() -> Self {
        let mut image = Image::default();
        let level = record::FeatureLevel {
            name: feature::METADATA_VERSION.into(),
            level: feature::METADATA_VERSION_MAX,
        };
        let founding =
            [record::Cluster { cluster_id: CLUSTER_ID.into(), backs_up: true }.into(), level.into()];
        image.apply(&founding, 1, &mut ImageDelta::default()).expect("the first records apply");
        let node = NodeId::new(BrokerId(1), directory(BrokerId(1)));
        let quorum =
            Quorum::start(QuorumConfig::new(node, 1), Recovered::founding(node, image.to_snapshot()));
        let config = ControllerConfig { promotion_timeout_ms: 0, ..ControllerConfig::new(1) };
        let controller = Controller::new(image.clone(), 0, config);
        let mut cluster = Self { quorum: quorum.expect("a sole voter starts"), controller, image, now_ms: 0 };
        cluster.settle();
        for broker in (0..BROKERS).map(BrokerId) {
            cluster.submit(Request::RegisterBroker(registration(broker)));
            cluster.heartbeat(broker);
        }
        cluster
    }

    pub fn create_topic(&mut self, name: String, partitions: i32, replication_factor: i16) {
        let topics = vec![CreateTopic { partitions, replication_factor, ..CreateTopic::with_defaults(name) }];
        let reply = self.submit(Request::CreateTopics { topics, validate_only: false });
        assert!(matches!(&reply, Reply::CreateTopics(results) if results[0].1.is_ok()), "{reply:?}");
    }

    pub fn heartbeat(&mut self, broker: BrokerId) {
        let reply = self.submit(Request::BrokerHeartbeat(BrokerHeartbeat {
            broker_id: broker,
            broker_epoch: self.image.brokers()[&broker].epoch,
            metadata_offset: self.image.offset(),
            want_fence: false,
            want_shutdown: false,
            offline_directories: Vec::new(),
            full_directories: Vec::new(),
            hung_directories: Vec::new(),
            has_tls_problems: false,
            memory: None,
            cordoned: None,
            software_version: String::new(),
            static_min_insync_replicas: Some(2),
            leaderless_logs: Vec::new(),
        }));
        assert!(matches!(reply, Reply::BrokerHeartbeat(Ok(state)) if !state.is_fenced), "{reply:?}");
    }

    /// A leader confirms each ISR that the controller has shrunk.
    pub fn confirm_isrs(&mut self, broker: BrokerId) {
        let confirmations = self.image.partitions_of(broker).filter_map(|key| {
            let partition = self
                .image
                .partition(key)
                .filter(|partition| partition.leader == broker && !partition.elr.is_empty())?;
            let change = IsrChange {
                partition: key.partition,
                leader_epoch: partition.leader_epoch,
                partition_epoch: partition.partition_epoch,
                isr: partition
                    .isr
                    .iter()
                    .map(|member| (*member, self.image.brokers()[member].epoch))
                    .collect(),
                recovering: false,
            };
            Some((key.topic_id, vec![change]))
        });
        let topics = confirmations.collect();
        self.submit(Request::AlterPartition { broker, epoch: self.image.brokers()[&broker].epoch, topics });
    }

    /// Advances the time, and runs the controller's timers.
    pub fn wait(&mut self, duration_ms: u64) {
        self.now_ms += duration_ms;
        while self.controller.poll_timeout().is_some_and(|due_ms| due_ms <= self.now_ms) {
            let outcome = self.controller.tick(self.now_ms);
            self.commit(outcome.records);
        }
    }

    fn submit(&mut self, request: Request) -> Reply {
        let outcome = self.controller.handle(self.now_ms, request);
        self.commit(outcome.records);
        outcome.reply
    }

    fn commit(&mut self, records: Vec<MetadataRecord>) {
        if records.is_empty() {
            return;
        }
        let index = self.quorum.propose(ottla_metadata::encode(&records)).expect("a sole voter leads");
        drop(records);
        self.controller.appended(index);
        self.settle();
        if self.quorum.is_snapshot_due() {
            self.quorum.snapshot(self.image.offset(), self.image.to_snapshot());
            self.settle();
        }
        self.controller.committed(&self.image);
    }

    /// Runs the effects of the quorum, but writes nothing to a disk.
    fn settle(&mut self) {
        loop {
            let effects = self.quorum.drain().expect("the log is readable");
            if effects.is_empty() {
                return;
            }
            for effect in effects {
                match effect {
                    Effect::Persist(persist) => self.quorum.persisted(persist.number),
                    Effect::Apply(entries) => {
                        entries.into_iter().for_each(|entry| self.apply(entry.index, entry.payload))
                    }
                    _ => {}
                }
            }
        }
    }

    fn apply(&mut self, index: u64, payload: Payload) {
        if let Payload::Data(bytes) = payload {
            let records = ottla_metadata::decode(bytes).expect("the entry decodes");
            self.image.apply(&records, index, &mut ImageDelta::default()).expect("the entry applies");
        }
    }
}

fn registration(broker: BrokerId) -> RegisterBroker {
    let endpoint = Endpoint {
        listener: "PLAINTEXT".into(),
        host: format!("broker-{broker}"),
        port: 9092,
        security_protocol: 0,
    };
    RegisterBroker {
        broker_id: broker,
        cluster_id: CLUSTER_ID.into(),
        incarnation_id: directory(broker).0,
        endpoints: vec![endpoint],
        features: feature::registered(),
        rack: Some(format!("zone-{}", broker.0 % ZONES)),
        directories: vec![directory(broker)],
        metadata_directory: directory(broker),
        previous_epoch: BrokerEpoch::NONE,
        was_killed: false,
        cordoned: false,
        software_version: String::new(),
    }
}
