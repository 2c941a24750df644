//! TxnOffsetCommit (key 28): stores a group's consumed offsets as part of a transaction.
//!
//! The group's partition of `__consumer_offsets` takes part in the transaction like any other, so the first
//! write to it is verified with the transaction coordinator (KIP-890). The offsets stay pending until the
//! transaction's marker arrives.

use super::commit_topics::CommitTopics;
use crate::api::Context;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use ottla_groups::{Shard, TransactionalWrite};
use ottla_groups_core::append_error;
use ottla_groups_core::offsets::{CommitPartition, CommitReply, CommitRequest, CommitTopic, Committer};
use ottla_metadata::Image;
use ottla_storage::Verification;
use ottla_transactions_core::PartitionsRequest;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, OFFSETS_TOPIC, ProducerIdAndEpoch, TopicPartition, TransactionVersion};

const LOAD_IN_PROGRESS_FROM: i16 = 2;
const ABORTABLE_FROM: i16 = 4;
/// From this version on, the producer sends no AddOffsetsToTxn and the broker adds the partition.
const ADDS_PARTITION_FROM: i16 = 5;

/// Responds once the offsets are replicated.
pub async fn handle(context: &Context, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let image = context.image();
    let authorized = context
        .authorize(Operation::Write, Resource::transactional_id(&request.transactional_id))
        .and_then(|()| context.authorize(Operation::Read, Resource::group(&request.group_id)));
    let mut topics = CommitTopics::default();
    for topic in &request.topics {
        let found = authorized
            .and_then(|()| context.authorize_topic_name(&image, Operation::Read, &topic.name))
            .and_then(|()| image.topic_by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition));
        let partitions = topic.partitions.iter().map(|requested| CommitPartition {
            partition: requested.partition_index,
            offset: requested.committed_offset,
            leader_epoch: requested.committed_leader_epoch,
            metadata: requested.committed_metadata.as_deref().unwrap_or_default(),
        });
        topics.push(found.map(AsRef::as_ref), partitions);
    }
    let codes = topics.commit(|topics| commit(context, &image, &request, topics)).await;
    let topics = request.topics.iter().zip(codes).map(|(topic, codes)| entry(context.version, topic, &codes));
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

async fn commit(
    context: &Context,
    image: &Image,
    request: &TxnOffsetCommitRequest,
    topics: Vec<CommitTopic<'_>>,
) -> Result<CommitReply, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let shard = context.broker.groups.shard_of(image, &request.group_id)?;
    let producer = producer_of(request)?;
    let verification = verify(context, &shard, &request.transactional_id, producer).await?;
    let from = Committer {
        member_id: &request.member_id,
        group_instance_id: request.group_instance_id.as_deref(),
        generation_id_or_member_epoch: request.generation_id_or_member_epoch,
        transactional: true,
        knows_member_epochs: false,
    };
    let requested = CommitRequest { group_id: &request.group_id, from, retention_ms: None, topics };
    shard.commit_in_transaction(TransactionalWrite { producer, verification }, &requested).await
}

/// Without verification, nothing else would keep a batch without a producer out of the log.
fn producer_of(request: &TxnOffsetCommitRequest) -> Result<ProducerIdAndEpoch, ErrorCode> {
    match (*request.producer_id, request.producer_epoch) {
        (..0, _) => Err(ErrorCode::InvalidProducerIdMapping),
        (_, ..0) => Err(ErrorCode::InvalidProducerEpoch),
        (id, epoch) => Ok(ProducerIdAndEpoch::new(id, epoch)),
    }
}

/// Ensures that the transaction coordinator will write a marker to the shard's partition.
async fn verify(
    context: &Context,
    shard: &Shard,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
) -> Result<Verification, ErrorCode> {
    let transactions = &context.broker.transactions;
    let verify_only = context.version < ADDS_PARTITION_FROM;
    if verify_only && !transactions.verifies_partitions() {
        return Ok(Verification::Skipped);
    }
    let version = if verify_only { TransactionVersion::V0 } else { TransactionVersion::V2 };
    let replica = shard.replica();
    let guard =
        replica.begin_verification(producer, 0, version, context.broker.clock.now()).map_err(append_error)?;
    if guard.is_some() {
        let partitions = vec![TopicPartition::new(OFFSETS_TOPIC, replica.id.partition)];
        let request = PartitionsRequest {
            transactional_id: transactional_id.into(),
            producer,
            verify_only,
            partitions,
        };
        // Boxing keeps the future small, which all APIs share.
        let codes = context.connection.in_order(Box::pin(transactions.add_or_verify(request))).await;
        if let Some(error) = codes.into_iter().find(|code| !code.is_none()) {
            return Err(verification_error(error));
        }
    }
    Ok(Verification::Required(guard))
}

/// A client would take these errors for ones about the partitions that it has consumed.
const fn verification_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted => {
            ErrorCode::CoordinatorNotAvailable
        }
        other => other,
    }
}

/// Replaces the errors that a client of this version does not know.
const fn for_version(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        // These clients treat a loading coordinator as a fatal error (KAFKA-7296).
        ErrorCode::CoordinatorLoadInProgress if version < LOAD_IN_PROGRESS_FROM => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::TransactionAbortable if version < ABORTABLE_FROM => ErrorCode::InvalidTxnState,
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator
        | ErrorCode::UnknownTopicOrPartition => error,
        // Older Java producers retry a fixed list of errors, and any other is fatal to them. This includes
        // CONCURRENT_TRANSACTIONS, which a marker or a new leader epoch causes during the verification.
        _ if error.is_retriable() && version < ADDS_PARTITION_FROM => ErrorCode::CoordinatorNotAvailable,
        other => other,
    }
}

fn entry(
    version: i16,
    topic: &TxnOffsetCommitRequestTopic,
    codes: &[ErrorCode],
) -> TxnOffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().zip(codes).map(|(requested, error)| {
        TxnOffsetCommitResponsePartition::default()
            .with_partition_index(requested.partition_index)
            .with_error_code(for_version(*error, version).code())
    });
    TxnOffsetCommitResponseTopic::default()
        .with_name(topic.name.clone())
        .with_partitions(partitions.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_clients_get_only_errors_that_they_know() {
        let by_version = |error| [1, 2, 3, 4].map(|version| for_version(error, version));
        let (loading, abortable) = (ErrorCode::CoordinatorLoadInProgress, ErrorCode::TransactionAbortable);
        let invalid = ErrorCode::InvalidTxnState;
        assert_eq!(by_version(loading), [ErrorCode::CoordinatorNotAvailable, loading, loading, loading]);
        assert_eq!(by_version(abortable), [invalid, invalid, invalid, abortable]);
    }

    #[test]
    fn a_transient_error_is_one_that_the_producer_retries() {
        use ErrorCode::*;
        for error in (0..200).map(ErrorCode::from_code).filter(|error| error.is_retriable()) {
            for version in 0..ADDS_PARTITION_FROM {
                let sent = for_version(error, version);
                let is_retried =
                    matches!(sent, CoordinatorNotAvailable | NotCoordinator | UnknownTopicOrPartition)
                        || (sent == CoordinatorLoadInProgress && version >= 2);
                assert!(is_retried, "{error:?} is sent as {sent:?} in version {version}");
            }
            assert_eq!(for_version(error, ADDS_PARTITION_FROM), error);
        }
        assert_eq!(for_version(ConcurrentTransactions, 4), CoordinatorNotAvailable);
        assert_eq!(for_version(UnknownTopicOrPartition, 0), UnknownTopicOrPartition);
    }

    #[test]
    fn a_commit_needs_a_producer_id_and_epoch() {
        let of = |id: i64, epoch| {
            producer_of(
                &TxnOffsetCommitRequest::default().with_producer_id(id.into()).with_producer_epoch(epoch),
            )
        };
        assert_eq!(of(0, 0), Ok(ProducerIdAndEpoch::new(0, 0)));
        assert_eq!(of(-1, 0), Err(ErrorCode::InvalidProducerIdMapping));
        assert_eq!(of(0, -1), Err(ErrorCode::InvalidProducerEpoch));
    }
}
