//! Builds the cluster status from the metadata image and the controller's broker sessions.

use ottla_controller::BrokerSession;
use ottla_metadata::diagnostics::{Examples, PartitionHealth};
use ottla_metadata::{BrokerImage, Image, PartitionImage, StaticSettings};
use ottla_node::metadata::QuorumLeader;
use ottla_protocol::cluster_admin::{
    BrokerStatus, ClusterStatus, HeldPermit, PartitionCounts, PartitionExamples,
};
use ottla_types::BrokerId;
use std::collections::BTreeMap;

pub fn build(
    image: &Image,
    sessions: &[BrokerSession],
    controller: QuorumLeader,
    static_settings: &StaticSettings,
    listener: &str,
    is_visible: impl Fn(&str) -> bool,
) -> ClusterStatus {
    let status = |broker: &BrokerImage, listener: &str| {
        broker_status(image, broker, sessions.iter().find(|session| session.broker == broker.id), listener)
    };
    let mut brokers: BTreeMap<BrokerId, BrokerStatus> =
        image.data_brokers().map(|broker| (broker.id, status(broker, listener))).collect();
    let controllers = || image.brokers().values().filter(|node| node.is_controller_only());
    let mut unregistered = std::collections::BTreeSet::new();
    for partition in image.topics().values().flat_map(|topic| &topic.partitions) {
        for replica in &partition.replicas {
            match brokers.get_mut(replica) {
                Some(broker) => count_replica(broker, partition, *replica),
                None => drop(unregistered.insert(replica.0)),
            }
        }
    }
    let (partitions, examples) = count_partitions(image, static_settings, is_visible);
    let is_full =
        |id: &i32| sessions.iter().any(|session| session.broker.0 == *id && session.has_full_directory);
    ClusterStatus {
        examples,
        cluster_id: image.cluster_id().to_owned(),
        controller: controller.node.map_or(-1, |node| node.broker().0),
        controller_epoch: i64::try_from(controller.term).unwrap_or(i64::MAX),
        metadata_offset: image.offset(),
        brokers: brokers.into_values().collect(),
        full_brokers: image.data_brokers().map(|broker| broker.id.0).filter(is_full).collect(),
        full_controllers: controllers().map(|node| node.id.0).filter(is_full).collect(),
        controllers_with_tls_problems: controllers()
            .filter(|node| {
                sessions.iter().any(|session| session.broker == node.id && session.has_tls_problems)
            })
            .map(|node| node.id.0)
            .collect(),
        controllers: controllers()
            .filter_map(|node| Some(status(node, &node.endpoints.first()?.listener)))
            .collect(),
        unregistered_holders: unregistered.into_iter().collect(),
        partitions,
    }
}

fn broker_status(
    image: &Image,
    broker: &BrokerImage,
    session: Option<&BrokerSession>,
    listener: &str,
) -> BrokerStatus {
    let permit = image.permits().get(&broker.id).map(|permit| HeldPermit {
        epoch: permit.epoch,
        broker_epoch: permit.broker_epoch.0,
        expires_in_ms: session.map_or(0, |session| session.permit_remaining_ms),
        forced: permit.forced,
        reason: permit.reason.clone(),
    });
    BrokerStatus {
        id: broker.id.0,
        address: broker.endpoint(listener).map(|at| format!("{}:{}", at.host, at.port)).unwrap_or_default(),
        epoch: broker.epoch.0,
        directory_id: broker.metadata_directory.to_string(),
        directories: broker.directories.iter().map(ToString::to_string).collect(),
        version: session.map(|session| session.software_version.clone()).unwrap_or_default(),
        rack: broker.rack.clone(),
        fenced: broker.fenced,
        stopping: broker.in_controlled_shutdown,
        cordoned: broker.cordoned,
        voter: image.membership().voters.contains(&broker.node()),
        silent_ms: session.map_or(0, |session| session.silent_ms),
        replicas: 0,
        in_sync: 0,
        arriving: 0,
        leaders: 0,
        preferred_leaders: 0,
        permit,
    }
}

/// Counts all partitions, but takes the examples only from visible topics.
fn count_partitions(
    image: &Image,
    static_settings: &StaticSettings,
    is_visible: impl Fn(&str) -> bool,
) -> (PartitionCounts, PartitionExamples) {
    let mut counts = PartitionCounts { total: image.partition_count(), ..PartitionCounts::default() };
    let mut names: [Examples; 3] = Default::default();
    for topic in image.topics().values() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let health = PartitionHealth::of(partition, topic, image, static_settings);
            let states = [
                (health == PartitionHealth::Offline, &mut counts.offline),
                (health == PartitionHealth::UnderMinIsr, &mut counts.under_min_isr),
                (health != PartitionHealth::InSync, &mut counts.under_replicated),
            ];
            for ((_, count), names) in states.into_iter().zip(&mut names).filter(|((applies, _), _)| *applies)
            {
                *count += 1;
                if is_visible(&topic.name) {
                    names.add(|| format!("{}-{index}", topic.name));
                }
            }
            counts.reassigning += usize::from(partition.is_reassigning());
            counts.not_preferred += usize::from(!partition.has_preferred_leader());
        }
    }
    let [offline, under_min_isr, under_replicated] = names.map(|names| names.to_string());
    (counts, PartitionExamples { offline, under_min_isr, under_replicated })
}

fn count_replica(broker: &mut BrokerStatus, partition: &PartitionImage, id: BrokerId) {
    let is_in_sync = partition.isr.contains(&id);
    broker.replicas += 1;
    broker.in_sync += usize::from(is_in_sync);
    broker.arriving += usize::from(!is_in_sync && partition.adding.contains(&id));
    broker.leaders += usize::from(partition.leader == id);
    broker.preferred_leaders += usize::from(partition.preferred_leader() == id);
}
