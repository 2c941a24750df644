//! Controller tests: each sets up a state, sends requests and asserts the exact result.

use super::*;
use ottla_metadata::record::{self, Endpoint, Kind, broker_list};
use ottla_metadata::{LeaderAndIsr, MetadataRecord, PartitionImage, feature};
use ottla_types::{ApiError, BrokerEpoch, BrokerId, DirectoryId, ErrorCode, TopicIdPartition, Uuid};

mod acls;
mod backups;
mod balance;
mod brokers;
mod capacity;
mod configs;
mod confirmation;
mod durability;
mod elections;
mod events;
mod full_disks;
mod internal_topics;
mod isr;
mod large;
mod liveness;
mod migration;
mod mirrors;
mod move_plans;
mod permits;
mod placement;
mod quotas;
mod reassign;
mod replica_defaults;
mod restores;
mod roles;
mod scram;
mod tiers;
mod topics;
mod unclean_recovery;
mod voting;

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qk";

/// No quorum promotes voters in these tests, so brokers do not wait for it.
fn config(seed: u64) -> ControllerConfig {
    ControllerConfig { promotion_timeout_ms: 0, ..ControllerConfig::new(seed) }
}

/// A controller with brokers 1 to `brokers`, all of them active.
fn cluster(brokers: i32) -> Controller {
    let mut controller =
        Controller::new(at_levels(feature::METADATA_VERSION_MAX, feature::SHARE_VERSION_MAX), 0, config(7));
    for id in 1..=brokers {
        start(&mut controller, 0, id);
    }
    controller
}

/// The metadata of a new cluster.
fn at_levels(metadata: i32, share: i32) -> Image {
    let mut image = Image::default();
    image.replay(&record::Cluster { cluster_id: CLUSTER.into(), backs_up: false }.into()).unwrap();
    for (name, level) in [(feature::METADATA_VERSION, metadata), (feature::SHARE_VERSION, share)] {
        image.replay(&record::FeatureLevel { name: name.into(), level }.into()).unwrap();
    }
    image.set_offset(2);
    image
}

fn directory(id: i32) -> DirectoryId {
    DirectoryId(Uuid::from_u128(1000 + id as u128))
}

fn registration(id: i32) -> RegisterBroker {
    RegisterBroker {
        broker_id: BrokerId(id),
        cluster_id: CLUSTER.into(),
        incarnation_id: Uuid::from_u128(id as u128),
        endpoints: vec![Endpoint {
            listener: "PLAINTEXT".into(),
            host: format!("b{id}"),
            port: 9092,
            security_protocol: 0,
        }],
        features: feature::supported(),
        rack: None,
        directories: vec![directory(id)],
        metadata_directory: directory(id),
        previous_epoch: BrokerEpoch::NONE,
        was_killed: false,
        cordoned: false,
        software_version: String::new(),
    }
}

/// The registration of the next process on the same machine and disk.
fn restart(controller: &Controller, id: i32) -> RegisterBroker {
    let previous_epoch = controller.image().broker(BrokerId(id)).unwrap().epoch;
    let incarnation_id = Uuid::from_u128(500 + previous_epoch.0 as u128);
    RegisterBroker { incarnation_id, previous_epoch, features: feature::registered(), ..registration(id) }
}

fn heartbeat(controller: &Controller, id: i32) -> BrokerHeartbeat {
    BrokerHeartbeat {
        broker_id: BrokerId(id),
        broker_epoch: controller.image().broker(BrokerId(id)).unwrap().epoch,
        metadata_offset: 1_000_000,
        want_fence: false,
        want_shutdown: false,
        offline_directories: Vec::new(),
        full_directories: Vec::new(),
        hung_directories: Vec::new(),
        has_tls_problems: false,
        memory: None,
        cordoned: None,
        software_version: "1.2.3".into(),
        static_min_insync_replicas: None,
        leaderless_logs: Vec::new(),
    }
}

/// Registers a broker and unfences it.
fn start(controller: &mut Controller, now_ms: u64, id: i32) {
    let outcome = controller.handle(now_ms, Request::RegisterBroker(registration(id)));
    assert!(matches!(outcome.reply, Reply::RegisterBroker(Ok(_))), "{outcome:?}");
    let request = heartbeat(controller, id);
    let outcome = controller.handle(now_ms, Request::BrokerHeartbeat(request));
    assert!(matches!(outcome.reply, Reply::BrokerHeartbeat(Ok(reply)) if !reply.is_fenced), "{outcome:?}");
}

/// Fences a broker, as the end of its session does.
fn fence(controller: &mut Controller, id: i32) {
    let request = BrokerHeartbeat { want_fence: true, ..heartbeat(controller, id) };
    controller.handle(0, Request::BrokerHeartbeat(request));
}

/// The leader confirms the ISR that the controller has shrunk, after which a removed replica may lack records.
fn confirm(controller: &mut Controller, key: TopicIdPartition) {
    let (leader, isr, _) = state(controller, key);
    isr::shrink(controller, key, leader, &isr);
}

/// Creates a topic with these replica sets; returns its partitions.
fn create(
    controller: &mut Controller,
    name: &str,
    sets: &[&[i32]],
    configs: &[(&str, &str)],
) -> Vec<TopicIdPartition> {
    let topic = CreateTopic {
        assignments: (0..).zip(sets).map(|(partition, set)| assignment(partition, set)).collect(),
        configs: configs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect(),
        ..CreateTopic::with_defaults(name)
    };
    let outcome = controller.handle(0, Request::CreateTopics { topics: vec![topic], validate_only: false });
    let Reply::CreateTopics(results) = outcome.reply else { panic!() };
    let topic_id = results[0].1.as_ref().unwrap().topic_id;
    (0..sets.len() as i32).map(|partition| TopicIdPartition { topic_id, partition }).collect()
}

fn assignment(partition: i32, brokers: &[i32]) -> Assignment {
    Assignment { partition, brokers: ids(brokers) }
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn partition(controller: &Controller, key: TopicIdPartition) -> &PartitionImage {
    controller.image().partition(key).unwrap()
}

/// Leader, ISR and ELR of a partition.
fn state(controller: &Controller, key: TopicIdPartition) -> (i32, Vec<i32>, Vec<i32>) {
    let partition = partition(controller, key);
    (partition.leader.0, broker_list(&partition.isr), broker_list(&partition.elr))
}
