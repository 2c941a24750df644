//! Confirms with the coordinator that a partition is part of a transaction before the transaction's first batch
//! is appended to it (KIP-890). Later batches of the transaction are appended without asking.

use super::append::{Appends, UnverifiedBatch};
use crate::api::Context;
use ottla_protocol::ProduceRequest;
use ottla_records::{BatchHeader, BatchSummary};
use ottla_replication::replicas::ProduceFailed;
use ottla_storage::Verification;
use ottla_transactions_core::PartitionsRequest;
use ottla_types::{ErrorCode, ProducerIdAndEpoch, TopicPartition, TransactionVersion};

/// From this version on, the leader adds the partition to the transaction instead of the client.
const ADDS_PARTITIONS_FROM: i16 = 12;
const TRANSACTION_ABORTABLE_FROM: i16 = 11;

/// Checks that the transactional batches of a request belong to one producer that names its transactional id.
pub(super) fn check_request(request: &ProduceRequest) -> Result<(), (ErrorCode, &'static str)> {
    let mut producers = producers(request);
    let Some(first) = producers.next() else { return Ok(()) };
    if request.transactional_id.is_none() {
        Err((ErrorCode::TransactionalIdAuthorizationFailed, "transactional batches need a transactional id"))
    } else if producers.any(|other| other != first) {
        Err((
            ErrorCode::InvalidProducerIdMapping,
            "transactional batches must share one producer id and epoch",
        ))
    } else {
        Ok(())
    }
}

/// The producer of each transactional batch.
pub(super) fn producers(request: &ProduceRequest) -> impl Iterator<Item = ProducerIdAndEpoch> {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .filter_map(|partition| BatchHeader::parse(partition.records.as_ref()?).ok())
        .filter(BatchHeader::is_transactional)
        .map(|header| BatchSummary::from(&header).producer())
}

/// The protocol that a producer speaks, which only its request version reveals.
pub(super) fn version(context: &Context) -> TransactionVersion {
    if context.version >= ADDS_PARTITIONS_FROM { TransactionVersion::V2 } else { TransactionVersion::V1 }
}

/// The condition for a batch's first attempt, in which it holds no guard.
pub(super) fn verification(context: &Context) -> Verification {
    if version(context).bumps_epoch() || context.broker.transactions.verifies_partitions() {
        Verification::Required(None)
    } else {
        Verification::Skipped
    }
}

/// Asks the coordinator about all unverified batches at once, and appends those that it confirms. The connection
/// dispatches no other request meanwhile, so the producer's later batches cannot overtake these.
pub(super) async fn verify(context: &Context, transactional_id: &str, appends: &mut Appends<'_>) {
    let batches = appends.take_unverified();
    let Some(first) = batches.first() else { return };
    let partition =
        |it: &UnverifiedBatch| TopicPartition::new(&*it.target.replica.topic, it.target.replica.id.partition);
    let request = PartitionsRequest {
        transactional_id: transactional_id.into(),
        producer: first.batch.batch().summary().producer(),
        verify_only: !version(context).bumps_epoch(),
        partitions: batches.iter().map(partition).collect(),
    };
    // Boxing keeps the future of every other Produce request small.
    let codes =
        context.connection.in_order(Box::pin(context.broker.transactions.add_or_verify(request))).await;
    for (batch, code) in batches.into_iter().zip(codes) {
        appends.append_verified(batch, code);
    }
}

/// The error for a batch whose verification failed with `cause`.
pub(super) fn failure(cause: ErrorCode, version: i16) -> ProduceFailed {
    let code = match cause {
        ErrorCode::TransactionAbortable if version < TRANSACTION_ABORTABLE_FROM => ErrorCode::InvalidTxnState,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::ConcurrentTransactions if version >= ADDS_PARTITIONS_FROM => cause,
        // This is the one error that every client retries, and without refreshing its metadata.
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::OperationNotAttempted => ErrorCode::NotEnoughReplicas,
        other => other,
    };
    ProduceFailed::Unverified { code, cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode::*;
    use ottla_protocol::produce_request::{PartitionRecords, TopicRecords};
    use ottla_records::{BuilderOptions, RecordBatchBuilder};

    #[test]
    fn verification_errors_are_those_that_each_version_understands() {
        for (cause, by_version) in [
            (TransactionAbortable, [InvalidTxnState, TransactionAbortable, TransactionAbortable]),
            (ConcurrentTransactions, [NotEnoughReplicas, NotEnoughReplicas, ConcurrentTransactions]),
            (CoordinatorLoadInProgress, [NotEnoughReplicas; 3]),
            (CoordinatorNotAvailable, [NotEnoughReplicas; 3]),
            (NotCoordinator, [NotEnoughReplicas; 3]),
            (OperationNotAttempted, [NotEnoughReplicas; 3]),
            (ProducerFenced, [InvalidProducerEpoch; 3]),
            (InvalidProducerIdMapping, [InvalidProducerIdMapping; 3]),
        ] {
            assert_eq!([10, 11, 12].map(|version| failure(cause, version).code()), by_version, "{cause}");
        }
    }

    /// Each batch is given as its producer epoch and whether it is transactional.
    fn check(transactional_id: Option<&'static str>, batches: &[(i16, bool)]) -> Result<(), ErrorCode> {
        let partitions = batches.iter().map(|&(epoch, transactional)| {
            let options =
                BuilderOptions { producer: Some((7, epoch, 0)), transactional, ..Default::default() };
            let mut builder = RecordBatchBuilder::new(options);
            builder.append(0, Option::None, Some(b"value"), &[]).unwrap();
            PartitionRecords { index: 0, records: Some(builder.build()) }
        });
        let topics = vec![TopicRecords { partitions: partitions.collect(), ..Default::default() }];
        let transactional_id = transactional_id.map(Into::into);
        check_request(&ProduceRequest { transactional_id, topics, ..Default::default() }).map_err(|it| it.0)
    }

    #[test]
    fn a_transactional_batch_needs_a_transactional_id() {
        assert_eq!(check(Option::None, &[(0, false), (1, false)]), Ok(()));
        assert_eq!(check(Option::None, &[(0, false), (0, true)]), Err(TransactionalIdAuthorizationFailed));
    }

    #[test]
    fn one_verification_cannot_cover_two_producers() {
        assert_eq!(check(Some("id"), &[(0, true), (1, false), (0, true)]), Ok(()));
        assert_eq!(check(Some("id"), &[(0, true), (1, true)]), Err(InvalidProducerIdMapping));
    }
}
