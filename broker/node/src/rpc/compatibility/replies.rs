//! A sample of each controller reply.

use super::requests::acl;
use super::{BROKER, EPOCH, OTHER_BROKER, PARTITION, Sample, TOPIC_ID, error, sample};
use ottla_controller::permit::{Blocker, Blockers};
use ottla_controller::*;
use ottla_metadata::{ConfigResource, LeaderAndIsr};
use ottla_types::acl::{Operation, ResourceType};
use ottla_types::{ApiError, BrokerEpoch, ErrorCode, LeaderEpoch, PartitionEpoch, TopicPartition};

pub(super) fn samples() -> Vec<Sample> {
    let all = [brokers(), permits(), topics(), settings()];
    all.into_iter().flatten().map(|(name, reply)| sample(name, reply)).collect()
}

type Replies = Vec<(&'static str, Reply)>;

/// A success and a failure for the same item.
fn results<K: Clone, T>(item: K, value: T) -> Vec<(K, Result<T, ApiError>)> {
    vec![(item.clone(), Ok(value)), (item, Err(error()))]
}

fn brokers() -> Replies {
    let heartbeat = HeartbeatReply { is_caught_up: true, is_fenced: false, should_shutdown: true };
    let stale = ApiError { code: ErrorCode::StaleBrokerEpoch, message: None };
    let session = BrokerSession {
        broker: BROKER,
        epoch: EPOCH,
        silent_ms: 200,
        software_version: "0.1.0".into(),
        permit_remaining_ms: 300,
        has_full_directory: false,
        has_tls_problems: false,
        full_directories: Vec::new(),
    };
    vec![
        ("reply.done", Reply::Done),
        ("reply.register_broker", Reply::RegisterBroker(Ok(EPOCH))),
        ("reply.unregister_broker", Reply::UnregisterBroker(Ok(()))),
        ("reply.heartbeat", Reply::BrokerHeartbeat(Ok(heartbeat))),
        ("reply.heartbeat.stale", Reply::BrokerHeartbeat(Err(stale))),
        ("reply.cordon_broker", Reply::CordonBroker(Err(error()))),
        ("reply.prefer_voter", Reply::PreferVoter(Err(error()))),
        ("reply.sessions", Reply::Sessions(vec![session])),
        ("reply.producer_ids", Reply::ProducerIds(Ok(1000..2000))),
    ]
}

fn permits() -> Replies {
    let named = vec![
        Blocker::UnknownBroker(BROKER),
        Blocker::StaleBrokerEpoch { asked: EPOCH, registered: BrokerEpoch(31) },
        Blocker::OtherPermit { holder: OTHER_BROKER, epoch: 7 },
        Blocker::Quorum { remaining: 1, voters: 3 },
        Blocker::NotEnoughInSync { partition: PARTITION, remaining: 1, required: 2 },
        Blocker::NoSpareReplica { partition: PARTITION, replicas: 1, required: 2, move_away: true },
    ];
    let overridden = Blockers { named: vec![Blocker::Quorum { remaining: 1, voters: 3 }], total: 1 };
    vec![
        ("reply.permit.granted", Reply::Permit(PermitReply::Granted { epoch: 7, overridden })),
        ("reply.permit.held", Reply::Permit(PermitReply::Held { epoch: 7 })),
        ("reply.permit.not_needed", Reply::Permit(PermitReply::NotNeeded)),
        ("reply.permit.refused", Reply::Permit(PermitReply::Refused(Blockers { named, total: 9 }))),
        ("reply.permit_all", Reply::PermitAll),
        ("reply.release_permit", Reply::ReleasePermit(Err(error()))),
    ]
}

fn topics() -> Replies {
    let created = CreatedTopic { topic_id: TOPIC_ID, partitions: 3, replication_factor: 2 };
    let state = LeaderAndIsr {
        leader: BROKER,
        leader_epoch: LeaderEpoch(5),
        isr: vec![BROKER, OTHER_BROKER],
        recovering: true,
        partition_epoch: PartitionEpoch(6),
    };
    let altered = vec![(TOPIC_ID, vec![(4, Ok(state)), (5, Err(ErrorCode::IneligibleReplica))])];
    let assigned = vec![(PARTITION, Ok(())), (PARTITION, Err(ErrorCode::UnknownTopicId))];
    let delete = Reply::DeleteTopics(results(TopicRef::Id(TOPIC_ID), (TOPIC_ID, "t".into())));
    vec![
        ("reply.create_topics", Reply::CreateTopics(results("t".into(), created))),
        ("reply.create_partitions", Reply::CreatePartitions(results("t".into(), ()))),
        ("reply.delete_topics", delete.clone()),
        ("reply.metered", Reply::Metered { reply: Box::new(delete), throttle_ms: 250 }),
        ("reply.alter_partition", Reply::AlterPartition(Ok(altered))),
        ("reply.assign_replicas", Reply::AssignReplicas(Ok(assigned))),
        ("reply.elect_leaders", Reply::ElectLeaders(results(TopicPartition::new("t", 4), ()))),
        ("reply.reassign", Reply::Reassign(results(TopicPartition::new("t", 4), ()))),
    ]
}

fn settings() -> Replies {
    let deleted = vec![Ok(vec![acl(ResourceType::Topic, Operation::Read)]), Err(error())];
    vec![
        ("reply.alter_configs", Reply::AlterConfigs(results(ConfigResource::topic("t"), ()))),
        ("reply.update_features", Reply::UpdateFeatures(Err(("feature".into(), error())))),
        ("reply.alter_client_quotas", Reply::AlterClientQuotas(vec![Ok(()), Err(error())])),
        ("reply.alter_scram_credentials", Reply::AlterScramCredentials(results("alice".into(), ()))),
        ("reply.set_access_key", Reply::SetAccessKey(Ok(()))),
        ("reply.create_acls", Reply::CreateAcls(vec![Ok(true), Err(error())])),
        ("reply.delete_acls", Reply::DeleteAcls(deleted)),
    ]
}
