//! Finds hanging transactions: those that are open in a partition although no coordinator will end them.
//!
//! A coordinator lists a partition from before the transaction's first write until after its marker. So a
//! transaction hangs if it is open in the partition both before and after the coordinators have denied it.
//! This holds at any age, provided that every coordinator has answered from current metadata and has hidden
//! nothing.

use super::{Admin, ProducerState, TransactionDescription, TransactionFilter, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::{DescribeTransactionsRequest, TransactionalId};
use ottla_types::{ErrorCode, ProducerId, TRANSACTIONS_TOPIC};
use std::collections::{BTreeMap, BTreeSet};

/// A transaction that was found open in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenTransaction {
    /// The coordinator of this transactional id will write the marker.
    Tracked(TransactionDescription),
    /// No coordinator will write a marker. The producer's state is current.
    Hanging(ProducerState),
    /// The marker was written during the check.
    Ended,
}

impl Admin {
    /// Classifies the open transaction of each of these producers, in order. The states must come from an
    /// earlier call of [`Admin::describe_producers`].
    ///
    /// # Errors
    /// Fails if a coordinator is unavailable, or the client may not describe all transactional ids.
    pub async fn check_open_transactions(
        &self,
        open: &[ProducerState],
    ) -> Result<Vec<OpenTransaction>, ClientError> {
        if open.is_empty() {
            return Ok(Vec::new());
        }
        self.check_may_describe_all().await?;
        let producer_ids: BTreeSet<_> = open.iter().map(|state| state.producer.id).collect();
        let filter = TransactionFilter { producer_ids: Vec::from_iter(producer_ids), ..Default::default() };
        let known = self.with_retries(async || self.describe_all(&filter).await).await?;
        let later =
            self.describe_producers(&open.iter().map(|state| state.partition.clone()).collect()).await?;
        Ok(open.iter().map(|state| classify(state, known.get(&state.producer.id), &later)).collect())
    }

    /// Brokers silently omit the ids that a client may not describe. Only a wildcard ACL covers the id `*`.
    async fn check_may_describe_all(&self) -> Result<(), ClientError> {
        let request =
            DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId(text("*"))]);
        let response = self.client.any().await?.send(request).await?;
        let code = ErrorCode::TransactionalIdAuthorizationFailed;
        if response.transaction_states.iter().any(|state| state.error_code == code.code()) {
            let message = Some("this needs the permission Describe on all transactional ids".to_owned());
            return Err(ClientError::refused("checking open transactions", ApiError { code, message }));
        }
        Ok(())
    }

    /// Describes the selected transactional ids. Fails with a retriable error if the result may be incomplete.
    async fn describe_all(
        &self,
        filter: &TransactionFilter,
    ) -> Result<BTreeMap<ProducerId, TransactionDescription>, ClientError> {
        self.confirm_metadata().await?;
        let coordinators = self.transaction_coordinators().await?;
        let brokers: BTreeSet<i32> = coordinators.iter().map(|(broker, _)| *broker).collect();
        if brokers.iter().any(|broker| *broker < 0) {
            return Err(coordinator_unavailable("has a partition without a leader"));
        }
        // A broker omits the partitions that it does not yet know it leads.
        for broker in &brokers {
            self.confirm_broker(*broker).await?;
        }
        let listings = self.list_transactions_of(brokers, filter).await?;
        self.confirm_metadata().await?;
        if self.transaction_coordinators().await? != coordinators {
            return Err(coordinator_unavailable("has changed its leaders during the check"));
        }
        let mut known = BTreeMap::new();
        for listing in listings {
            match self.describe_transaction(&listing.transactional_id).await {
                Ok(described) if described.coordinator != listing.coordinator => {
                    return Err(coordinator_unavailable("has changed its leaders during the check"));
                }
                Ok(described) => drop(known.insert(described.producer.id, described)),
                Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(known)
    }

    /// The leader and leader epoch of each partition of `__transaction_state`.
    async fn transaction_coordinators(&self) -> Result<Vec<(i32, i32)>, ClientError> {
        match self.client.topic(TRANSACTIONS_TOPIC, false).await {
            Ok(mut topic) => {
                topic.partitions.sort_by_key(|partition| partition.partition_index);
                Ok(topic.partitions.iter().map(|it| (*it.leader_id, it.leader_epoch)).collect())
            }
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}

fn coordinator_unavailable(reason: &str) -> ClientError {
    let message = Some(format!("{TRANSACTIONS_TOPIC} {reason}"));
    ClientError::refused(
        "checking open transactions",
        ApiError { code: ErrorCode::CoordinatorNotAvailable, message },
    )
}

/// `known` is the coordinator's view of the producer, and `later` was read after it and is sorted.
fn classify(
    open: &ProducerState,
    known: Option<&TransactionDescription>,
    later: &[ProducerState],
) -> OpenTransaction {
    if let Some(known) = known.filter(|known| known.partitions.contains(&open.partition)) {
        return OpenTransaction::Tracked(known.clone());
    }
    let key = (&open.partition, open.producer.id);
    match later.binary_search_by_key(&key, |state| (&state.partition, state.producer.id)).map(|at| &later[at])
    {
        Ok(state) if state.transaction_start_offset == open.transaction_start_offset => {
            OpenTransaction::Hanging(state.clone())
        }
        _ => OpenTransaction::Ended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::{ProducerIdAndEpoch, TopicPartition};

    const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch::new(7, 0);

    fn state(transaction_start_offset: Option<i64>) -> ProducerState {
        ProducerState {
            partition: TopicPartition::new("t", 0),
            producer: PRODUCER,
            last_sequence: 0,
            last_timestamp_ms: 0,
            coordinator_epoch: -1,
            transaction_start_offset,
        }
    }

    fn ongoing_in(partition: i32) -> TransactionDescription {
        TransactionDescription {
            transactional_id: "id".to_owned(),
            producer: PRODUCER,
            state: "Ongoing".to_owned(),
            coordinator: 1,
            timeout_ms: 1,
            start_time_ms: Some(0),
            partitions: vec![TopicPartition::new("t", partition)],
        }
    }

    #[test]
    fn a_transaction_hangs_unless_its_coordinator_lists_the_partition() {
        let (open, later) = (state(Some(5)), [state(Some(5))]);
        assert_eq!(classify(&open, Some(&ongoing_in(0)), &later), OpenTransaction::Tracked(ongoing_in(0)));
        assert_eq!(classify(&open, Some(&ongoing_in(1)), &later), OpenTransaction::Hanging(open.clone()));
        assert_eq!(classify(&open, None, &later), OpenTransaction::Hanging(open));
    }

    #[test]
    fn a_transaction_that_ends_during_the_check_does_not_hang() {
        for later in [vec![], vec![state(None)], vec![state(Some(7))]] {
            assert_eq!(classify(&state(Some(5)), None, &later), OpenTransaction::Ended);
        }
    }
}
