//! Encoding and decoding of request bodies. One struct per API covers all versions.

use crate::api::{ApiKey, generated_version};
use crate::extra;
use crate::produce_request::ProduceRequest;
use crate::wire::WireError;
use crate::write_txn_markers::WriteTxnMarkersRequest;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as m;
use kafka_protocol::protocol::{Decodable, Encodable};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("{key} version {version} is not supported")]
    UnsupportedVersion { key: ApiKey, version: i16 },
    #[error("malformed {key} request of version {version}: {reason}")]
    Malformed { key: ApiKey, version: i16, reason: String },
}

impl DecodeError {
    /// The error code for the response, if one can be sent.
    #[must_use]
    pub fn code(&self) -> ottla_types::ErrorCode {
        match self {
            DecodeError::UnsupportedVersion { .. } => ottla_types::ErrorCode::UnsupportedVersion,
            DecodeError::Malformed { .. } => ottla_types::ErrorCode::InvalidRequest,
        }
    }
}

/// A request sets a field that the chosen version does not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a {key} request cannot be encoded in version {version}: {reason}")]
pub struct RequestEncodeError {
    pub key: ApiKey,
    pub version: i16,
    pub reason: String,
}

macro_rules! bodies {
    ($($name:ident($type:ident);)*) => {
        /// The decoded body of a client request.
        #[derive(Debug, Clone, PartialEq)]
        #[non_exhaustive]
        #[allow(clippy::large_enum_variant, reason = "matched and taken apart at once, never stored")]
        pub enum RequestBody {
            Produce(ProduceRequest),
            WriteTxnMarkers(WriteTxnMarkersRequest),
            $($name(m::$type),)*
        }

        $(impl From<m::$type> for RequestBody {
            fn from(request: m::$type) -> Self {
                RequestBody::$name(request)
            }
        })*

        impl RequestBody {
            #[must_use]
            pub fn key(&self) -> ApiKey {
                match self {
                    RequestBody::Produce(_) => ApiKey::Produce,
                    RequestBody::WriteTxnMarkers(_) => ApiKey::WriteTxnMarkers,
                    $(RequestBody::$name(_) => ApiKey::$name,)*
                }
            }
        }

        fn decode_generated(key: ApiKey, version: i16, body: &mut Bytes) -> Option<Result<RequestBody, String>> {
            match key {
                $(ApiKey::$name => Some(
                    m::$type::decode(body, version).map(RequestBody::$name).map_err(|error| error.to_string()),
                ),)*
                _ => None,
            }
        }

        fn encode_generated(body: &RequestBody, version: i16, out: &mut BytesMut) -> Result<(), String> {
            match body {
                RequestBody::Produce(request) => {
                    request.encode(out, version);
                    Ok(())
                }
                RequestBody::WriteTxnMarkers(request) => {
                    request.encode(out, version);
                    Ok(())
                }
                $(RequestBody::$name(request) => request.encode(out, generated_version(body.key(), version)).map_err(|error| error.to_string()),)*
            }
        }

        /// The inclusive range of versions that the generated codec supports.
        #[cfg(test)]
        fn generated_versions(key: ApiKey) -> Option<(i16, i16)> {
            use kafka_protocol::protocol::Message;
            match key {
                $(ApiKey::$name => Some((m::$type::VERSIONS.min, m::$type::VERSIONS.max)),)*
                _ => None,
            }
        }
    };
}

bodies! {
    Fetch(FetchRequest);
    ListOffsets(ListOffsetsRequest);
    Metadata(MetadataRequest);
    OffsetCommit(OffsetCommitRequest);
    OffsetFetch(OffsetFetchRequest);
    FindCoordinator(FindCoordinatorRequest);
    JoinGroup(JoinGroupRequest);
    Heartbeat(HeartbeatRequest);
    LeaveGroup(LeaveGroupRequest);
    SyncGroup(SyncGroupRequest);
    DescribeGroups(DescribeGroupsRequest);
    ListGroups(ListGroupsRequest);
    SaslHandshake(SaslHandshakeRequest);
    ApiVersions(ApiVersionsRequest);
    CreateTopics(CreateTopicsRequest);
    DeleteTopics(DeleteTopicsRequest);
    DeleteRecords(DeleteRecordsRequest);
    InitProducerId(InitProducerIdRequest);
    OffsetForLeaderEpoch(OffsetForLeaderEpochRequest);
    AddPartitionsToTxn(AddPartitionsToTxnRequest);
    AddOffsetsToTxn(AddOffsetsToTxnRequest);
    EndTxn(EndTxnRequest);
    TxnOffsetCommit(TxnOffsetCommitRequest);
    DescribeAcls(DescribeAclsRequest);
    CreateAcls(CreateAclsRequest);
    DeleteAcls(DeleteAclsRequest);
    DescribeConfigs(DescribeConfigsRequest);
    AlterConfigs(AlterConfigsRequest);
    AlterReplicaLogDirs(AlterReplicaLogDirsRequest);
    DescribeLogDirs(DescribeLogDirsRequest);
    SaslAuthenticate(SaslAuthenticateRequest);
    CreatePartitions(CreatePartitionsRequest);
    CreateDelegationToken(CreateDelegationTokenRequest);
    RenewDelegationToken(RenewDelegationTokenRequest);
    ExpireDelegationToken(ExpireDelegationTokenRequest);
    DescribeDelegationToken(DescribeDelegationTokenRequest);
    DeleteGroups(DeleteGroupsRequest);
    ElectLeaders(ElectLeadersRequest);
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest);
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest);
    ListPartitionReassignments(ListPartitionReassignmentsRequest);
    OffsetDelete(OffsetDeleteRequest);
    DescribeClientQuotas(DescribeClientQuotasRequest);
    AlterClientQuotas(AlterClientQuotasRequest);
    DescribeUserScramCredentials(DescribeUserScramCredentialsRequest);
    AlterUserScramCredentials(AlterUserScramCredentialsRequest);
    DescribeQuorum(DescribeQuorumRequest);
    UpdateFeatures(UpdateFeaturesRequest);
    DescribeCluster(DescribeClusterRequest);
    DescribeProducers(DescribeProducersRequest);
    UnregisterBroker(UnregisterBrokerRequest);
    DescribeTransactions(DescribeTransactionsRequest);
    ListTransactions(ListTransactionsRequest);
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest);
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest);
    ListConfigResources(ListConfigResourcesRequest);
    DescribeTopicPartitions(DescribeTopicPartitionsRequest);
    AddRaftVoter(AddRaftVoterRequest);
    RemoveRaftVoter(RemoveRaftVoterRequest);
}

/// Decodes a request body. Trailing bytes are ignored, as in Kafka.
///
/// # Errors
///
/// Fails for an unsupported version or malformed input.
pub fn decode_request(key: ApiKey, version: i16, mut body: Bytes) -> Result<RequestBody, DecodeError> {
    let api = key.api();
    let unsupported = DecodeError::UnsupportedVersion { key, version };
    let oldest = if key == ApiKey::Produce { 3 } else { api.min };
    if version < oldest || version > api.max {
        return Err(unsupported);
    }
    let malformed = |reason: String| DecodeError::Malformed { key, version, reason };
    let refused = |error: WireError| malformed(error.to_string());
    if key != ApiKey::Produce {
        body = crate::schema::check(key, version, &body).map_err(refused)?.repaired.unwrap_or(body);
    }
    match (key, version) {
        (ApiKey::Produce, _) => {
            ProduceRequest::decode(body, version).map(RequestBody::Produce).map_err(refused)
        }
        (ApiKey::WriteTxnMarkers, _) => {
            WriteTxnMarkersRequest::decode(body, version).map(RequestBody::WriteTxnMarkers).map_err(refused)
        }
        (ApiKey::OffsetCommit, 10..) => {
            extra::decode_offset_commit(body).map(RequestBody::OffsetCommit).map_err(refused)
        }
        (ApiKey::OffsetFetch, 10..) => {
            extra::decode_offset_fetch(body).map(RequestBody::OffsetFetch).map_err(refused)
        }
        (ApiKey::AddRaftVoter, 1..) => {
            extra::decode_add_raft_voter(body).map(RequestBody::AddRaftVoter).map_err(refused)
        }
        _ => match decode_generated(key, generated_version(key, version), &mut body) {
            Some(decoded) => decoded.map_err(malformed),
            None => Err(unsupported),
        },
    }
}

/// Encodes a request body, without header or length prefix.
pub fn encode_request(
    body: &RequestBody,
    version: i16,
    out: &mut BytesMut,
) -> Result<(), RequestEncodeError> {
    let key = body.key();
    let fail = |reason: String| RequestEncodeError { key, version, reason };
    match (body, version) {
        (RequestBody::OffsetCommit(request), 10..) => extra::encode_offset_commit(request, out).map_err(fail),
        (RequestBody::OffsetFetch(request), 10..) => extra::encode_offset_fetch(request, out).map_err(fail),
        (RequestBody::AddRaftVoter(request), 1..) => extra::encode_add_raft_voter(request, out).map_err(fail),
        _ => encode_generated(body, version, out).map_err(fail),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::TABLE;
    use proptest::prelude::*;

    /// APIs that `extra` extends beyond the generated codec, with the highest version it covers.
    const EXTENDED: &[(ApiKey, i16)] = &[
        (ApiKey::ListOffsets, 11),
        (ApiKey::OffsetCommit, 10),
        (ApiKey::OffsetFetch, 10),
        (ApiKey::DescribeLogDirs, 5),
        (ApiKey::AddRaftVoter, 1),
    ];

    #[test]
    fn every_version_of_every_api_can_be_read() {
        for api in TABLE {
            let Some((min, max)) = generated_versions(api.key) else { continue };
            let widened = EXTENDED.iter().find(|(key, _)| *key == api.key).map_or(max, |(_, to)| *to);
            assert!(min <= api.min, "{} from {min}, must be {}", api.name, api.min);
            assert!(widened >= api.max, "{} to {widened}, must be {}", api.name, api.max);
        }
    }

    #[test]
    fn old_produce_versions_are_rejected_although_advertised() {
        let refused = DecodeError::UnsupportedVersion { key: ApiKey::Produce, version: 2 };
        assert_eq!(decode_request(ApiKey::Produce, 2, Bytes::new()), Err(refused));
    }

    proptest! {
        /// If schema and codec disagreed, a malicious length could bypass the check.
        #[test]
        fn the_schema_of_a_request_ends_where_its_codec_ends(
            mut bytes in proptest::collection::vec(0..4u8, 0..200),
        ) {
            bytes.resize(400, 0);
            for api in TABLE {
                let Some((min, max)) = generated_versions(api.key) else { continue };
                for version in min.max(api.min)..=max.min(api.max) {
                    let mut body = Bytes::from(bytes.clone());
                    let Ok(checked) = crate::schema::check(api.key, version, &body) else { continue };
                    let (left, None) = (checked.trailing_bytes, checked.repaired) else { continue };
                    if let Some(Ok(read)) = decode_generated(api.key, version, &mut body) {
                        prop_assert_eq!(left, body.len(), "{:?}", read);
                    }
                }
            }
        }

        #[test]
        fn any_bytes_are_a_request_or_an_error(row in 0..TABLE.len(), version in 0..14i16, bytes: Vec<u8>) {
            let _ = decode_request(TABLE[row].key, version, Bytes::from(bytes));
        }
    }
}
