// This file is written by broker/protocol/generate.py.

use crate::ApiKey;
use crate::schema::{Field, Kind::*, tagged, within};

pub fn schema(key: ApiKey) -> &'static [Field] {
    match key {
        ApiKey::Produce => PRODUCE,
        ApiKey::Fetch => FETCH,
        ApiKey::ListOffsets => LIST_OFFSETS,
        ApiKey::Metadata => METADATA,
        ApiKey::OffsetCommit => OFFSET_COMMIT,
        ApiKey::OffsetFetch => OFFSET_FETCH,
        ApiKey::FindCoordinator => FIND_COORDINATOR,
        ApiKey::JoinGroup => JOIN_GROUP,
        ApiKey::Heartbeat => HEARTBEAT,
        ApiKey::LeaveGroup => LEAVE_GROUP,
        ApiKey::SyncGroup => SYNC_GROUP,
        ApiKey::DescribeGroups => DESCRIBE_GROUPS,
        ApiKey::ListGroups => LIST_GROUPS,
        ApiKey::SaslHandshake => SASL_HANDSHAKE,
        ApiKey::ApiVersions => API_VERSIONS,
        ApiKey::CreateTopics => CREATE_TOPICS,
        ApiKey::DeleteTopics => DELETE_TOPICS,
        ApiKey::DeleteRecords => DELETE_RECORDS,
        ApiKey::InitProducerId => INIT_PRODUCER_ID,
        ApiKey::OffsetForLeaderEpoch => OFFSET_FOR_LEADER_EPOCH,
        ApiKey::AddPartitionsToTxn => ADD_PARTITIONS_TO_TXN,
        ApiKey::AddOffsetsToTxn => ADD_OFFSETS_TO_TXN,
        ApiKey::EndTxn => END_TXN,
        ApiKey::WriteTxnMarkers => WRITE_TXN_MARKERS,
        ApiKey::TxnOffsetCommit => TXN_OFFSET_COMMIT,
        ApiKey::DescribeAcls => DESCRIBE_ACLS,
        ApiKey::CreateAcls => CREATE_ACLS,
        ApiKey::DeleteAcls => DELETE_ACLS,
        ApiKey::DescribeConfigs => DESCRIBE_CONFIGS,
        ApiKey::AlterConfigs => ALTER_CONFIGS,
        ApiKey::AlterReplicaLogDirs => ALTER_REPLICA_LOG_DIRS,
        ApiKey::DescribeLogDirs => DESCRIBE_LOG_DIRS,
        ApiKey::SaslAuthenticate => SASL_AUTHENTICATE,
        ApiKey::CreatePartitions => CREATE_PARTITIONS,
        ApiKey::DeleteGroups => DELETE_GROUPS,
        ApiKey::ElectLeaders => ELECT_LEADERS,
        ApiKey::IncrementalAlterConfigs => INCREMENTAL_ALTER_CONFIGS,
        ApiKey::AlterPartitionReassignments => ALTER_PARTITION_REASSIGNMENTS,
        ApiKey::ListPartitionReassignments => LIST_PARTITION_REASSIGNMENTS,
        ApiKey::OffsetDelete => OFFSET_DELETE,
        ApiKey::DescribeClientQuotas => DESCRIBE_CLIENT_QUOTAS,
        ApiKey::AlterClientQuotas => ALTER_CLIENT_QUOTAS,
        ApiKey::DescribeUserScramCredentials => DESCRIBE_USER_SCRAM_CREDENTIALS,
        ApiKey::AlterUserScramCredentials => ALTER_USER_SCRAM_CREDENTIALS,
        ApiKey::DescribeQuorum => DESCRIBE_QUORUM,
        ApiKey::UpdateFeatures => UPDATE_FEATURES,
        ApiKey::DescribeCluster => DESCRIBE_CLUSTER,
        ApiKey::DescribeProducers => DESCRIBE_PRODUCERS,
        ApiKey::UnregisterBroker => UNREGISTER_BROKER,
        ApiKey::DescribeTransactions => DESCRIBE_TRANSACTIONS,
        ApiKey::ListTransactions => LIST_TRANSACTIONS,
        ApiKey::ConsumerGroupHeartbeat => CONSUMER_GROUP_HEARTBEAT,
        ApiKey::ConsumerGroupDescribe => CONSUMER_GROUP_DESCRIBE,
        ApiKey::ListConfigResources => LIST_CONFIG_RESOURCES,
        ApiKey::DescribeTopicPartitions => DESCRIBE_TOPIC_PARTITIONS,
        ApiKey::ShareGroupHeartbeat => SHARE_GROUP_HEARTBEAT,
        ApiKey::ShareGroupDescribe => SHARE_GROUP_DESCRIBE,
        ApiKey::ShareFetch => SHARE_FETCH,
        ApiKey::ShareAcknowledge => SHARE_ACKNOWLEDGE,
        ApiKey::AddRaftVoter => ADD_RAFT_VOTER,
        ApiKey::RemoveRaftVoter => REMOVE_RAFT_VOTER,
        ApiKey::DescribeShareGroupOffsets => DESCRIBE_SHARE_GROUP_OFFSETS,
        ApiKey::AlterShareGroupOffsets => ALTER_SHARE_GROUP_OFFSETS,
        ApiKey::DeleteShareGroupOffsets => DELETE_SHARE_GROUP_OFFSETS,
        _ => &[],
    }
}

const PRODUCE: &[Field] = &[
    within(3, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, 12, &Text),
        within(13, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Blob),
        ])),
    ])),
];

const FETCH: &[Field] = &[
    tagged(0, &Text),
    within(0, 14, &Fixed(4)),
    tagged(1, &Struct(&[
        within(15, i16::MAX, &Fixed(4)),
        within(15, i16::MAX, &Fixed(8)),
    ])),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(4)),
    within(3, i16::MAX, &Fixed(4)),
    within(4, i16::MAX, &Fixed(1)),
    within(7, i16::MAX, &Fixed(4)),
    within(7, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, 12, &Text),
        within(13, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(9, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(8)),
            within(12, i16::MAX, &Fixed(4)),
            within(5, i16::MAX, &Fixed(8)),
            within(0, i16::MAX, &Fixed(4)),
            tagged(0, &Fixed(16)),
            tagged(1, &Fixed(8)),
        ])),
    ])),
    within(7, i16::MAX, &Structs(&[
        within(7, 12, &Text),
        within(13, i16::MAX, &Fixed(16)),
        within(7, i16::MAX, &Array(&Fixed(4))),
    ])),
    within(11, i16::MAX, &Text),
];

const LIST_OFFSETS: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(2, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(4, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(8)),
        ])),
    ])),
    within(10, i16::MAX, &Fixed(4)),
];

const METADATA: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(10, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Text),
    ])),
    within(4, i16::MAX, &Fixed(1)),
    within(8, 10, &Fixed(1)),
    within(8, i16::MAX, &Fixed(1)),
];

const OFFSET_COMMIT: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(1, i16::MAX, &Fixed(4)),
    within(1, i16::MAX, &Text),
    within(7, i16::MAX, &Text),
    within(2, 4, &Fixed(8)),
    within(0, i16::MAX, &Structs(&[
        within(0, 9, &Text),
        within(10, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(8)),
            within(6, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Text),
        ])),
    ])),
];

const OFFSET_FETCH: &[Field] = &[
    within(0, 7, &Text),
    within(0, 7, &Structs(&[
        within(0, 7, &Text),
        within(0, 7, &Array(&Fixed(4))),
    ])),
    within(8, i16::MAX, &Structs(&[
        within(8, i16::MAX, &Text),
        within(9, i16::MAX, &Text),
        within(9, i16::MAX, &Fixed(4)),
        within(8, i16::MAX, &Structs(&[
            within(8, 9, &Text),
            within(10, i16::MAX, &Fixed(16)),
            within(8, i16::MAX, &Array(&Fixed(4))),
        ])),
    ])),
    within(7, i16::MAX, &Fixed(1)),
];

const FIND_COORDINATOR: &[Field] = &[
    within(0, 3, &Text),
    within(1, i16::MAX, &Fixed(1)),
    within(4, i16::MAX, &Array(&Text)),
];

const JOIN_GROUP: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(1, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Text),
    within(5, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Blob),
    ])),
    within(8, i16::MAX, &Text),
];

const HEARTBEAT: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Text),
    within(3, i16::MAX, &Text),
];

const LEAVE_GROUP: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, 2, &Text),
    within(3, i16::MAX, &Structs(&[
        within(3, i16::MAX, &Text),
        within(3, i16::MAX, &Text),
        within(5, i16::MAX, &Text),
    ])),
];

const SYNC_GROUP: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Text),
    within(3, i16::MAX, &Text),
    within(5, i16::MAX, &Text),
    within(5, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Blob),
    ])),
];

const DESCRIBE_GROUPS: &[Field] = &[
    within(0, i16::MAX, &Array(&Text)),
    within(3, i16::MAX, &Fixed(1)),
];

const LIST_GROUPS: &[Field] = &[
    within(4, i16::MAX, &Array(&Text)),
    within(5, i16::MAX, &Array(&Text)),
];

const SASL_HANDSHAKE: &[Field] = &[
    within(0, i16::MAX, &Text),
];

const API_VERSIONS: &[Field] = &[
    within(3, i16::MAX, &Text),
    within(3, i16::MAX, &Text),
    within(5, i16::MAX, &Text),
    within(5, i16::MAX, &Fixed(4)),
];

const CREATE_TOPICS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Array(&Fixed(4))),
        ])),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
        ])),
    ])),
    within(0, i16::MAX, &Fixed(4)),
    within(1, i16::MAX, &Fixed(1)),
];

const DELETE_TOPICS: &[Field] = &[
    within(6, i16::MAX, &Structs(&[
        within(6, i16::MAX, &Text),
        within(6, i16::MAX, &Fixed(16)),
    ])),
    within(0, 5, &Array(&Text)),
    within(0, i16::MAX, &Fixed(4)),
];

const DELETE_RECORDS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(8)),
        ])),
    ])),
    within(0, i16::MAX, &Fixed(4)),
];

const INIT_PRODUCER_ID: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(3, i16::MAX, &Fixed(8)),
    within(3, i16::MAX, &Fixed(2)),
    within(6, i16::MAX, &Fixed(1)),
    within(6, i16::MAX, &Fixed(1)),
];

const OFFSET_FOR_LEADER_EPOCH: &[Field] = &[
    within(3, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(2, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(4)),
        ])),
    ])),
];

const ADD_PARTITIONS_TO_TXN: &[Field] = &[
    within(4, i16::MAX, &Structs(&[
        within(4, i16::MAX, &Text),
        within(4, i16::MAX, &Fixed(8)),
        within(4, i16::MAX, &Fixed(2)),
        within(4, i16::MAX, &Fixed(1)),
        within(4, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Array(&Fixed(4))),
        ])),
    ])),
    within(0, 3, &Text),
    within(0, 3, &Fixed(8)),
    within(0, 3, &Fixed(2)),
    within(0, 3, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Array(&Fixed(4))),
    ])),
];

const ADD_OFFSETS_TO_TXN: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(8)),
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Text),
];

const END_TXN: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(8)),
    within(0, i16::MAX, &Fixed(2)),
    within(0, i16::MAX, &Fixed(1)),
];

const WRITE_TXN_MARKERS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(8)),
        within(0, i16::MAX, &Fixed(2)),
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Array(&Fixed(4))),
        ])),
        within(0, i16::MAX, &Fixed(4)),
        within(2, i16::MAX, &Fixed(1)),
    ])),
];

const TXN_OFFSET_COMMIT: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(8)),
    within(0, i16::MAX, &Fixed(2)),
    within(3, i16::MAX, &Fixed(4)),
    within(3, i16::MAX, &Text),
    within(3, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(8)),
            within(2, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Text),
        ])),
    ])),
];

const DESCRIBE_ACLS: &[Field] = &[
    within(0, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Text),
    within(1, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Fixed(1)),
];

const CREATE_ACLS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(1, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Fixed(1)),
    ])),
];

const DELETE_ACLS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(1, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Fixed(1)),
    ])),
];

const DESCRIBE_CONFIGS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Array(&Text)),
    ])),
    within(1, i16::MAX, &Fixed(1)),
    within(3, i16::MAX, &Fixed(1)),
];

const ALTER_CONFIGS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
        ])),
    ])),
    within(0, i16::MAX, &Fixed(1)),
];

const ALTER_REPLICA_LOG_DIRS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Array(&Fixed(4))),
        ])),
    ])),
];

const DESCRIBE_LOG_DIRS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Array(&Fixed(4))),
    ])),
];

const SASL_AUTHENTICATE: &[Field] = &[
    within(0, i16::MAX, &Blob),
];

const CREATE_PARTITIONS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Array(&Fixed(4))),
        ])),
    ])),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(1)),
];

const DELETE_GROUPS: &[Field] = &[
    within(0, i16::MAX, &Array(&Text)),
];

const ELECT_LEADERS: &[Field] = &[
    within(1, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Array(&Fixed(4))),
    ])),
    within(0, i16::MAX, &Fixed(4)),
];

const INCREMENTAL_ALTER_CONFIGS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Fixed(1)),
            within(0, i16::MAX, &Text),
        ])),
    ])),
    within(0, i16::MAX, &Fixed(1)),
];

const ALTER_PARTITION_REASSIGNMENTS: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(1, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Array(&Fixed(4))),
        ])),
    ])),
];

const LIST_PARTITION_REASSIGNMENTS: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Array(&Fixed(4))),
    ])),
];

const OFFSET_DELETE: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
        ])),
    ])),
];

const DESCRIBE_CLIENT_QUOTAS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Text),
    ])),
    within(0, i16::MAX, &Fixed(1)),
];

const ALTER_CLIENT_QUOTAS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Text),
        ])),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Fixed(8)),
            within(0, i16::MAX, &Fixed(1)),
        ])),
    ])),
    within(0, i16::MAX, &Fixed(1)),
];

const DESCRIBE_USER_SCRAM_CREDENTIALS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
    ])),
];

const ALTER_USER_SCRAM_CREDENTIALS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(1)),
    ])),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(1)),
        within(0, i16::MAX, &Fixed(4)),
        within(0, i16::MAX, &Blob),
        within(0, i16::MAX, &Blob),
    ])),
];

const DESCRIBE_QUORUM: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
        ])),
    ])),
];

const UPDATE_FEATURES: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(2)),
        within(0, 0, &Fixed(1)),
        within(1, i16::MAX, &Fixed(1)),
    ])),
    within(1, i16::MAX, &Fixed(1)),
];

const DESCRIBE_CLUSTER: &[Field] = &[
    within(0, i16::MAX, &Fixed(1)),
    within(1, i16::MAX, &Fixed(1)),
    within(2, i16::MAX, &Fixed(1)),
];

const DESCRIBE_PRODUCERS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Array(&Fixed(4))),
    ])),
];

const UNREGISTER_BROKER: &[Field] = &[
    within(0, i16::MAX, &Fixed(4)),
];

const DESCRIBE_TRANSACTIONS: &[Field] = &[
    within(0, i16::MAX, &Array(&Text)),
];

const LIST_TRANSACTIONS: &[Field] = &[
    within(0, i16::MAX, &Array(&Text)),
    within(0, i16::MAX, &Array(&Fixed(8))),
    within(1, i16::MAX, &Fixed(8)),
    within(2, i16::MAX, &Text),
];

const CONSUMER_GROUP_HEARTBEAT: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Array(&Text)),
    within(1, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Array(&Fixed(4))),
    ])),
];

const CONSUMER_GROUP_DESCRIBE: &[Field] = &[
    within(0, i16::MAX, &Array(&Text)),
    within(0, i16::MAX, &Fixed(1)),
];

const LIST_CONFIG_RESOURCES: &[Field] = &[
    within(1, i16::MAX, &Array(&Fixed(1))),
];

const DESCRIBE_TOPIC_PARTITIONS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
    ])),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &OptionalStruct(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(4)),
    ])),
];

const SHARE_GROUP_HEARTBEAT: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Array(&Text)),
];

const SHARE_GROUP_DESCRIBE: &[Field] = &[
    within(0, i16::MAX, &Array(&Text)),
    within(0, i16::MAX, &Fixed(1)),
];

const SHARE_FETCH: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(4)),
    within(1, i16::MAX, &Fixed(4)),
    within(1, i16::MAX, &Fixed(4)),
    within(2, i16::MAX, &Fixed(1)),
    within(2, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, 0, &Fixed(4)),
            within(0, i16::MAX, &Structs(&[
                within(0, i16::MAX, &Fixed(8)),
                within(0, i16::MAX, &Fixed(8)),
                within(0, i16::MAX, &Array(&Fixed(1))),
            ])),
        ])),
    ])),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Array(&Fixed(4))),
    ])),
];

const SHARE_ACKNOWLEDGE: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(2, i16::MAX, &Fixed(1)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Fixed(16)),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Structs(&[
                within(0, i16::MAX, &Fixed(8)),
                within(0, i16::MAX, &Fixed(8)),
                within(0, i16::MAX, &Array(&Fixed(1))),
            ])),
        ])),
    ])),
];

const ADD_RAFT_VOTER: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(16)),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Fixed(2)),
    ])),
    within(1, i16::MAX, &Fixed(1)),
];

const REMOVE_RAFT_VOTER: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Fixed(4)),
    within(0, i16::MAX, &Fixed(16)),
];

const DESCRIBE_SHARE_GROUP_OFFSETS: &[Field] = &[
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Text),
            within(0, i16::MAX, &Array(&Fixed(4))),
        ])),
    ])),
];

const ALTER_SHARE_GROUP_OFFSETS: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
        within(0, i16::MAX, &Structs(&[
            within(0, i16::MAX, &Fixed(4)),
            within(0, i16::MAX, &Fixed(8)),
        ])),
    ])),
];

const DELETE_SHARE_GROUP_OFFSETS: &[Field] = &[
    within(0, i16::MAX, &Text),
    within(0, i16::MAX, &Structs(&[
        within(0, i16::MAX, &Text),
    ])),
];
