// This file is written by broker/protocol/generate.py.

use crate::codec::prelude::*;
use kafka_protocol::messages as m;

pub use describe_log_dirs_response::DescribeLogDirsResponse;
pub mod describe_log_dirs_response {
    use crate::codec::prelude::*;
    structure! { DescribeLogDirsResponse:
        throttle_time_ms: i32, in 0..=i16::MAX;
        error_code: i16, in 3..=i16::MAX;
        results: Vec<DescribeLogDirsResult>, in 0..=i16::MAX;
    }
    structure! { DescribeLogDirsResult:
        error_code: i16, in 0..=i16::MAX;
        log_dir: StrBytes, in 0..=i16::MAX;
        topics: Vec<DescribeLogDirsTopic>, in 0..=i16::MAX;
        total_bytes: i64 = -1, in 4..=i16::MAX;
        usable_bytes: i64 = -1, in 4..=i16::MAX;
        is_cordoned: bool, in 5..=i16::MAX;
    }
    structure! { DescribeLogDirsTopic:
        name: StrBytes, in 0..=i16::MAX;
        partitions: Vec<DescribeLogDirsPartition>, in 0..=i16::MAX;
    }
    structure! { DescribeLogDirsPartition:
        partition_index: i32, in 0..=i16::MAX;
        partition_size: i64, in 0..=i16::MAX;
        offset_lag: i64, in 0..=i16::MAX;
        is_future_key: bool, in 0..=i16::MAX;
    }
    message!(DescribeLogDirsResponse, DescribeLogDirs, 1..=5, response_header_version);
}

pub use describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest;
pub mod describe_share_group_offsets_request {
    use crate::codec::prelude::*;
    structure! { DescribeShareGroupOffsetsRequest:
        groups: Vec<DescribeShareGroupOffsetsRequestGroup>, in 0..=i16::MAX;
    }
    structure! { DescribeShareGroupOffsetsRequestGroup:
        group_id: StrBytes, in 0..=i16::MAX;
        topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>>, in 0..=i16::MAX;
    }
    structure! { DescribeShareGroupOffsetsRequestTopic:
        topic_name: StrBytes, in 0..=i16::MAX;
        partitions: Vec<i32>, in 0..=i16::MAX;
    }
    message!(DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsets, 0..=1, request_header_version);
    request!(DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsets, super::DescribeShareGroupOffsetsResponse);
}

pub use describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
pub mod describe_share_group_offsets_response {
    use crate::codec::prelude::*;
    structure! { DescribeShareGroupOffsetsResponse:
        throttle_time_ms: i32, in 0..=i16::MAX;
        groups: Vec<DescribeShareGroupOffsetsResponseGroup>, in 0..=i16::MAX;
    }
    structure! { DescribeShareGroupOffsetsResponseGroup:
        group_id: StrBytes, in 0..=i16::MAX;
        topics: Vec<DescribeShareGroupOffsetsResponseTopic>, in 0..=i16::MAX;
        error_code: i16, in 0..=i16::MAX;
        error_message: Option<StrBytes>, in 0..=i16::MAX;
    }
    structure! { DescribeShareGroupOffsetsResponseTopic:
        topic_name: StrBytes, in 0..=i16::MAX;
        topic_id: Uuid, in 0..=i16::MAX;
        partitions: Vec<DescribeShareGroupOffsetsResponsePartition>, in 0..=i16::MAX;
    }
    structure! { DescribeShareGroupOffsetsResponsePartition:
        partition_index: i32, in 0..=i16::MAX;
        start_offset: i64, in 0..=i16::MAX;
        leader_epoch: i32, in 0..=i16::MAX;
        lag: i64 = -1, in 1..=i16::MAX;
        error_code: i16, in 0..=i16::MAX;
        error_message: Option<StrBytes>, in 0..=i16::MAX;
    }
    message!(DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsets, 0..=1, response_header_version);
}

pub use share_acknowledge_request::ShareAcknowledgeRequest;
pub mod share_acknowledge_request {
    use crate::codec::prelude::*;
    structure! { ShareAcknowledgeRequest:
        group_id: Option<StrBytes>, in 0..=i16::MAX;
        member_id: Option<StrBytes>, in 0..=i16::MAX;
        share_session_epoch: i32, in 0..=i16::MAX;
        is_renew_ack: bool, in 2..=i16::MAX;
        topics: Vec<AcknowledgeTopic>, in 0..=i16::MAX;
    }
    structure! { AcknowledgeTopic:
        topic_id: Uuid, in 0..=i16::MAX;
        partitions: Vec<AcknowledgePartition>, in 0..=i16::MAX;
    }
    structure! { AcknowledgePartition:
        partition_index: i32, in 0..=i16::MAX;
        acknowledgement_batches: Vec<AcknowledgementBatch>, in 0..=i16::MAX;
    }
    structure! { AcknowledgementBatch:
        first_offset: i64, in 0..=i16::MAX;
        last_offset: i64, in 0..=i16::MAX;
        acknowledge_types: Vec<i8>, in 0..=i16::MAX;
    }
    message!(ShareAcknowledgeRequest, ShareAcknowledge, 1..=2, request_header_version);
    request!(ShareAcknowledgeRequest, ShareAcknowledge, super::ShareAcknowledgeResponse);
}

pub use share_acknowledge_response::ShareAcknowledgeResponse;
pub mod share_acknowledge_response {
    use crate::codec::prelude::*;
    structure! { ShareAcknowledgeResponse:
        throttle_time_ms: i32, in 0..=i16::MAX;
        error_code: i16, in 0..=i16::MAX;
        error_message: Option<StrBytes>, in 0..=i16::MAX;
        acquisition_lock_timeout_ms: i32, in 2..=i16::MAX;
        responses: Vec<ShareAcknowledgeTopicResponse>, in 0..=i16::MAX;
        node_endpoints: Vec<NodeEndpoint>, in 0..=i16::MAX;
    }
    structure! { ShareAcknowledgeTopicResponse:
        topic_id: Uuid, in 0..=i16::MAX;
        partitions: Vec<PartitionData>, in 0..=i16::MAX;
    }
    structure! { PartitionData:
        partition_index: i32, in 0..=i16::MAX;
        error_code: i16, in 0..=i16::MAX;
        error_message: Option<StrBytes>, in 0..=i16::MAX;
        current_leader: LeaderIdAndEpoch, in 0..=i16::MAX;
    }
    structure! { LeaderIdAndEpoch:
        leader_id: i32, in 0..=i16::MAX;
        leader_epoch: i32, in 0..=i16::MAX;
    }
    structure! { NodeEndpoint:
        node_id: i32, in 0..=i16::MAX;
        host: StrBytes, in 0..=i16::MAX;
        port: i32, in 0..=i16::MAX;
        rack: Option<StrBytes>, in 0..=i16::MAX;
    }
    message!(ShareAcknowledgeResponse, ShareAcknowledge, 1..=2, response_header_version);
}

pub use share_fetch_request::ShareFetchRequest;
pub mod share_fetch_request {
    use crate::codec::prelude::*;
    structure! { ShareFetchRequest:
        group_id: Option<StrBytes>, in 0..=i16::MAX;
        member_id: Option<StrBytes>, in 0..=i16::MAX;
        share_session_epoch: i32, in 0..=i16::MAX;
        max_wait_ms: i32, in 0..=i16::MAX;
        min_bytes: i32, in 0..=i16::MAX;
        max_bytes: i32 = 0x7fffffff, in 0..=i16::MAX;
        max_records: i32, in 1..=i16::MAX;
        batch_size: i32, in 1..=i16::MAX;
        share_acquire_mode: i8, in 2..=i16::MAX;
        is_renew_ack: bool, in 2..=i16::MAX;
        topics: Vec<FetchTopic>, in 0..=i16::MAX;
        forgotten_topics_data: Vec<ForgottenTopic>, in 0..=i16::MAX;
    }
    structure! { FetchTopic:
        topic_id: Uuid, in 0..=i16::MAX;
        partitions: Vec<FetchPartition>, in 0..=i16::MAX;
    }
    structure! { FetchPartition:
        partition_index: i32, in 0..=i16::MAX;
        partition_max_bytes: i32, in 0..=0;
        acknowledgement_batches: Vec<AcknowledgementBatch>, in 0..=i16::MAX;
    }
    structure! { AcknowledgementBatch:
        first_offset: i64, in 0..=i16::MAX;
        last_offset: i64, in 0..=i16::MAX;
        acknowledge_types: Vec<i8>, in 0..=i16::MAX;
    }
    structure! { ForgottenTopic:
        topic_id: Uuid, in 0..=i16::MAX;
        partitions: Vec<i32>, in 0..=i16::MAX;
    }
    message!(ShareFetchRequest, ShareFetch, 1..=2, request_header_version);
    request!(ShareFetchRequest, ShareFetch, super::ShareFetchResponse);
}

pub use share_fetch_response::ShareFetchResponse;
pub mod share_fetch_response {
    use crate::codec::prelude::*;
    structure! { ShareFetchResponse:
        throttle_time_ms: i32, in 0..=i16::MAX;
        error_code: i16, in 0..=i16::MAX;
        error_message: Option<StrBytes>, in 0..=i16::MAX;
        acquisition_lock_timeout_ms: i32, in 1..=i16::MAX;
        responses: Vec<ShareFetchableTopicResponse>, in 0..=i16::MAX;
        node_endpoints: Vec<NodeEndpoint>, in 0..=i16::MAX;
    }
    structure! { ShareFetchableTopicResponse:
        topic_id: Uuid, in 0..=i16::MAX;
        partitions: Vec<PartitionData>, in 0..=i16::MAX;
    }
    structure! { PartitionData:
        partition_index: i32, in 0..=i16::MAX;
        error_code: i16, in 0..=i16::MAX;
        error_message: Option<StrBytes>, in 0..=i16::MAX;
        acknowledge_error_code: i16, in 0..=i16::MAX;
        acknowledge_error_message: Option<StrBytes>, in 0..=i16::MAX;
        current_leader: LeaderIdAndEpoch, in 0..=i16::MAX;
        records: Bytes, in 0..=i16::MAX;
        acquired_records: Vec<AcquiredRecords>, in 0..=i16::MAX;
    }
    structure! { LeaderIdAndEpoch:
        leader_id: i32, in 0..=i16::MAX;
        leader_epoch: i32, in 0..=i16::MAX;
    }
    structure! { AcquiredRecords:
        first_offset: i64, in 0..=i16::MAX;
        last_offset: i64, in 0..=i16::MAX;
        delivery_count: i16, in 0..=i16::MAX;
    }
    structure! { NodeEndpoint:
        node_id: i32, in 0..=i16::MAX;
        host: StrBytes, in 0..=i16::MAX;
        port: i32, in 0..=i16::MAX;
        rack: Option<StrBytes>, in 0..=i16::MAX;
    }
    message!(ShareFetchResponse, ShareFetch, 1..=2, response_header_version);
}

pub use write_txn_markers_request::WriteTxnMarkersRequest;
pub mod write_txn_markers_request {
    use crate::codec::prelude::*;
    structure! { WriteTxnMarkersRequest:
        markers: Vec<WritableTxnMarker>, in 0..=i16::MAX;
    }
    structure! { WritableTxnMarker:
        producer_id: i64, in 0..=i16::MAX;
        producer_epoch: i16, in 0..=i16::MAX;
        transaction_result: bool, in 0..=i16::MAX;
        topics: Vec<WritableTxnMarkerTopic>, in 0..=i16::MAX;
        coordinator_epoch: i32, in 0..=i16::MAX;
        transaction_version: i8, in 2..=i16::MAX;
    }
    structure! { WritableTxnMarkerTopic:
        name: StrBytes, in 0..=i16::MAX;
        partition_indexes: Vec<i32>, in 0..=i16::MAX;
    }
    message!(WriteTxnMarkersRequest, WriteTxnMarkers, 1..=2, request_header_version);
}

fields! { m::offset_commit_request::OffsetCommitRequest:
    group_id in 0..=i16::MAX;
    generation_id_or_member_epoch in 1..=i16::MAX;
    member_id in 1..=i16::MAX;
    group_instance_id in 7..=i16::MAX;
    retention_time_ms in 2..=4;
    topics in 0..=i16::MAX;
}

fields! { m::offset_commit_request::OffsetCommitRequestTopic:
    name in 0..=9;
    topic_id in 10..=i16::MAX;
    partitions in 0..=i16::MAX;
}

fields! { m::offset_commit_request::OffsetCommitRequestPartition:
    partition_index in 0..=i16::MAX;
    committed_offset in 0..=i16::MAX;
    committed_leader_epoch in 6..=i16::MAX;
    committed_metadata in 0..=i16::MAX;
}

fields! { m::offset_fetch_request::OffsetFetchRequest:
    group_id in 0..=7;
    topics in 0..=7;
    groups in 8..=i16::MAX;
    require_stable in 7..=i16::MAX;
}

fields! { m::offset_fetch_request::OffsetFetchRequestTopic:
    name in 0..=7;
    partition_indexes in 0..=7;
}

fields! { m::offset_fetch_request::OffsetFetchRequestGroup:
    group_id in 8..=i16::MAX;
    member_id in 9..=i16::MAX;
    member_epoch in 9..=i16::MAX;
    topics in 8..=i16::MAX;
}

fields! { m::offset_fetch_request::OffsetFetchRequestTopics:
    name in 8..=9;
    topic_id in 10..=i16::MAX;
    partition_indexes in 8..=i16::MAX;
}

fields! { m::add_raft_voter_request::AddRaftVoterRequest:
    cluster_id in 0..=i16::MAX;
    timeout_ms in 0..=i16::MAX;
    voter_id in 0..=i16::MAX;
    voter_directory_id in 0..=i16::MAX;
    listeners in 0..=i16::MAX;
    [absent true] in 1..=i16::MAX;
}

fields! { m::add_raft_voter_request::Listener:
    name in 0..=i16::MAX;
    host in 0..=i16::MAX;
    port in 0..=i16::MAX;
}

fields! { m::api_versions_request::ApiVersionsRequest:
    client_software_name in 3..=i16::MAX;
    client_software_version in 3..=i16::MAX;
    [absent None::<StrBytes>] in 5..=i16::MAX;
    [absent -1_i32] in 5..=i16::MAX;
}
