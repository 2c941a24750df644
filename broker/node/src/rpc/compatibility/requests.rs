//! A sample of each controller request.

use super::{BROKER, DIRECTORY, EPOCH, OTHER_BROKER, OTHER_DIRECTORY, PARTITION, Sample, TOPIC_ID, sample};
use ottla_controller::*;
use ottla_metadata::quota::QuotaAlteration;
use ottla_metadata::record::{Endpoint, FeatureRange, Preference};
use ottla_metadata::{ConfigResource, ConfigResourceKind};
use ottla_types::acl::{Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType};
use ottla_types::scram::ScramCredential;
use ottla_types::security::AccessSecret;
use ottla_types::{BrokerEpoch, LeaderEpoch, PartitionEpoch, SingleReplicaPolicy, TopicPartition, Uuid};

pub(super) fn samples() -> Vec<Sample> {
    let all = [brokers(), heartbeats(), permits(), topics(), partitions(), settings(), security()];
    all.into_iter().flatten().map(|(name, request)| sample(name, request)).collect()
}

type Requests = Vec<(&'static str, Request)>;

fn brokers() -> Requests {
    let registration = RegisterBroker {
        broker_id: BROKER,
        cluster_id: "cluster".into(),
        incarnation_id: Uuid::from_u128(0x1c),
        endpoints: vec![Endpoint {
            listener: "L".into(),
            host: "one".into(),
            port: 9092,
            security_protocol: 3,
        }],
        features: vec![FeatureRange { name: "feature".into(), min: 1, max: 2 }],
        rack: Some("rack".into()),
        directories: vec![DIRECTORY, OTHER_DIRECTORY],
        metadata_directory: DIRECTORY,
        was_killed: false,
        previous_epoch: EPOCH,
        cordoned: true,
        software_version: "0.1.0".into(),
    };
    let prefer = |preference| Request::PreferVoter { broker: BROKER, directory: DIRECTORY, preference };
    vec![
        ("request.register_broker", Request::RegisterBroker(registration)),
        ("request.unregister_broker", Request::UnregisterBroker { broker: BROKER, only_if_unused: true }),
        ("request.suspect_broker", Request::SuspectBroker { broker: BROKER, epoch: EPOCH }),
        ("request.cordon_broker", Request::CordonBroker { broker: BROKER, cordoned: true }),
        ("request.prefer_voter.none", prefer(Preference::None)),
        ("request.prefer_voter.wanted", prefer(Preference::Wanted)),
        ("request.prefer_voter.barred", prefer(Preference::Barred)),
        ("request.describe_sessions", Request::DescribeSessions),
        ("request.allocate_producer_ids", Request::AllocateProducerIds { broker: BROKER, epoch: EPOCH }),
    ]
}

fn heartbeats() -> Requests {
    let first = BrokerHeartbeat {
        broker_id: BROKER,
        broker_epoch: EPOCH,
        metadata_offset: 9,
        want_fence: false,
        want_shutdown: true,
        offline_directories: vec![DIRECTORY],
        full_directories: vec![OTHER_DIRECTORY],
        hung_directories: Vec::new(),
        has_tls_problems: false,
        memory: None,
        cordoned: Some(true),
        software_version: "0.1.0".into(),
        static_min_insync_replicas: None,
        leaderless_logs: Vec::new(),
    };
    let log = ReplicaLogInfo::new(LeaderEpoch(6), &[(LeaderEpoch(2), 0), (LeaderEpoch(5), 40)], 50);
    let second = BrokerHeartbeat {
        static_min_insync_replicas: Some(2),
        leaderless_logs: vec![(PARTITION, log)],
        ..first.clone()
    };
    vec![
        ("request.heartbeat", Request::BrokerHeartbeat(first)),
        ("request.heartbeat.leaderless_logs", Request::BrokerHeartbeat(second)),
    ]
}

fn permits() -> Requests {
    let acquire = |single_replica, is_stopping| {
        Request::AskPermit(AcquirePermit {
            broker: BROKER,
            broker_epoch: EPOCH,
            duration_ms: 60_000,
            force: true,
            dry_run: false,
            reason: "why".into(),
            single_replica,
            is_stopping,
        })
    };
    vec![
        ("request.permit.allow", acquire(Some(SingleReplicaPolicy::Allow), false)),
        ("request.permit.refuse", acquire(Some(SingleReplicaPolicy::Refuse), false)),
        ("request.permit.move_away", acquire(Some(SingleReplicaPolicy::MoveAway), false)),
        ("request.permit.stopping", acquire(None, true)),
        ("request.permit_all", Request::PermitAll { duration_ms: 60_000, reason: "why".into() }),
        ("request.release_permit", Request::ReleasePermit { broker: BROKER, epoch: 7 }),
    ]
}

fn topics() -> Requests {
    let created = CreateTopic {
        name: "t".into(),
        partitions: 3,
        replication_factor: 2,
        assignments: vec![Assignment { partition: 0, brokers: vec![OTHER_BROKER, BROKER] }],
        configs: vec![("key".into(), Some("value".into())), ("null".into(), None)],
    };
    let grown = NewPartitions { name: "t".into(), count: 4, assignments: Some(vec![vec![BROKER]]) };
    let delete = Request::DeleteTopics { topics: vec![TopicRef::Name("t".into()), TopicRef::Id(TOPIC_ID)] };
    let client = MeteredClient { user: "alice".into(), client_id: "app".into(), is_strict: true };
    vec![
        ("request.create_topics", Request::CreateTopics { topics: vec![created], validate_only: true }),
        ("request.create_partitions", Request::CreatePartitions { topics: vec![grown], validate_only: true }),
        ("request.delete_topics", delete.clone()),
        ("request.metered", Request::Metered { client, request: Box::new(delete) }),
    ]
}

fn partitions() -> Requests {
    let change = IsrChange {
        partition: 4,
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(6),
        isr: vec![(BROKER, EPOCH), (OTHER_BROKER, BrokerEpoch(31))],
        recovering: true,
    };
    let topics = vec![(TOPIC_ID, vec![change])];
    let replicas = vec![(PARTITION, DIRECTORY)];
    let assign = AssignReplicas {
        broker: BROKER,
        epoch: EPOCH,
        replicas,
        found: [PARTITION].into(),
        moved_in: [].into(),
        uncreated: [].into(),
        stalled: [].into(),
    };
    let named = |index| TopicPartition::new("t", index);
    let elect = |kind, partitions| Request::ElectLeaders { kind, partitions };
    let moves = vec![(named(0), Some(vec![OTHER_BROKER, BROKER])), (named(1), None)];
    vec![
        ("request.alter_partition", Request::AlterPartition { broker: BROKER, epoch: EPOCH, topics }),
        ("request.assign_replicas", Request::AssignReplicas(assign)),
        ("request.elect_leaders.preferred", elect(ElectionType::Preferred, None)),
        ("request.elect_leaders.unclean", elect(ElectionType::Unclean, Some(vec![named(4)]))),
        ("request.reassign", Request::Reassign { moves, allow_replication_factor_change: true }),
    ]
}

fn settings() -> Requests {
    use ConfigResourceKind::{Broker, ClientMetrics, Group, Topic};
    use UpgradeType::{SafeDowngrade, UnsafeDowngrade, Upgrade};
    let resource = |kind| ConfigResource { kind, name: "name".into() };
    let changes = [AlterOp::Set, AlterOp::Delete, AlterOp::Append, AlterOp::Subtract].map(|op| AlterConfig {
        key: "key".into(),
        op,
        value: Some("value".into()),
    });
    let altered = vec![(resource(Topic), changes.into())];
    let replaced = [Broker, ClientMetrics, Group]
        .map(|kind| (resource(kind), vec![("key".into(), Some("value".into())), ("null".into(), None)]));
    let updates = [Upgrade, SafeDowngrade, UnsafeDowngrade].map(|upgrade_type| FeatureUpdate {
        name: "feature".into(),
        level: 2,
        upgrade_type,
    });
    vec![
        (
            "request.incremental_alter_configs",
            Request::IncrementalAlterConfigs {
                resources: altered,
                validate_only: true,
                compared: Vec::new(),
            },
        ),
        (
            "request.alter_configs",
            Request::AlterConfigs { resources: replaced.into(), validate_only: true, compared: Vec::new() },
        ),
        ("request.update_features", Request::UpdateFeatures { updates: updates.into(), validate_only: true }),
    ]
}

pub(super) fn acl(resource_type: ResourceType, operation: Operation) -> Acl {
    Acl {
        principal: "User:alice".into(),
        resource_type,
        pattern_type: PatternType::Literal,
        resource_name: "name".into(),
        host: "*".into(),
        operation,
        permission: Permission::Allow,
    }
}

fn acls() -> Vec<Acl> {
    use Operation::*;
    let all: [(_, &[_]); 6] = [
        (ResourceType::Topic, &[All, Write, Create, Delete]),
        (ResourceType::Group, &[Read, DescribeConfigs, AlterConfigs]),
        (ResourceType::Cluster, &[Alter, ClusterAction, IdempotentWrite]),
        (ResourceType::TransactionalId, &[TwoPhaseCommit]),
        (ResourceType::DelegationToken, &[Describe]),
        (ResourceType::User, &[CreateTokens, DescribeTokens]),
    ];
    all.into_iter().flat_map(|(kind, operations)| operations.iter().map(move |op| acl(kind, *op))).collect()
}

fn security() -> Requests {
    let exact = AclFilter {
        principal: Some("User:alice".into()),
        resource_type: Some(ResourceType::Topic),
        pattern: PatternFilter::Exactly(PatternType::Prefixed),
        resource_name: Some("name".into()),
        host: Some("*".into()),
        operation: Some(Operation::Read),
        permission: Some(Permission::Deny),
    };
    let matching = AclFilter { pattern: PatternFilter::Match, ..AclFilter::default() };
    let credential =
        ScramCredential { salt: vec![1], stored_key: vec![2], server_key: vec![3], iterations: 4096 };
    let users = vec![
        ScramAlteration { user: "alice".into(), mechanism: 1, credential: Some(credential) },
        ScramAlteration { user: "bob".into(), mechanism: 2, credential: None },
    ];
    let limits = [
        ("producer_byte_rate", Some(1000.0)),
        ("consumer_byte_rate", None),
        ("request_percentage", Some(0.1)),
        ("controller_mutation_rate", Some(2.5)),
    ];
    let alterations = vec![
        QuotaAlteration::parse([("user", Some("alice")), ("client-id", None)], limits).unwrap(),
        QuotaAlteration::parse([("ip", Some("192.0.2.1"))], [("connection_creation_rate", Some(5.0))])
            .unwrap(),
    ];
    vec![
        ("request.create_acls", Request::CreateAcls { acls: acls() }),
        ("request.delete_acls", Request::DeleteAcls { filters: vec![exact, matching, AclFilter::default()] }),
        ("request.alter_scram_credentials", Request::AlterScramCredentials(users)),
        (
            "request.set_access_key",
            Request::SetAccessKey { user: "alice".into(), secret: Some(AccessSecret("s".into())) },
        ),
        ("request.alter_client_quotas", Request::AlterClientQuotas { alterations, validate_only: true }),
    ]
}
