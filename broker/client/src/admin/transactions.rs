//! Lists, describes and terminates transactions through their coordinators (KIP-664).

use super::coordinator::CoordinatorKey;
use super::{Admin, missing, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest, TransactionalId,
};
use ottla_types::{ProducerId, ProducerIdAndEpoch, TimestampMs, TopicPartition};

/// Selects transactional ids. The default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// State names such as `Ongoing`; empty for all states.
    pub states: Vec<String>,
    /// Empty for all producers.
    pub producer_ids: Vec<ProducerId>,
    /// Selects only transactions that started more than this many milliseconds ago (KIP-994).
    pub min_duration_ms: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionListing {
    pub transactional_id: String,
    pub producer_id: ProducerId,
    /// The state of the current or last transaction, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    pub coordinator: i32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    pub transactional_id: String,
    pub producer: ProducerIdAndEpoch,
    /// The state of the current or last transaction, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    pub coordinator: i32,
    /// The `transaction.timeout.ms` that the producer has set.
    pub timeout_ms: i32,
    /// When the current or last transaction began.
    pub start_time_ms: Option<TimestampMs>,
    /// The partitions that still need a marker, in order.
    pub partitions: Vec<TopicPartition>,
}

impl Admin {
    /// Lists the transactional ids of all live brokers that the client may describe, sorted by id.
    pub async fn list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>, ClientError> {
        self.with_retries(async || self.list_transactions_of(self.client.broker_ids().await?, filter).await)
            .await
    }

    /// Like [`Admin::list_transactions`], for some coordinators and without retries.
    pub async fn list_transactions_of(
        &self,
        brokers: impl IntoIterator<Item = i32>,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>, ClientError> {
        let request = ListTransactionsRequest::default()
            .with_state_filters(filter.states.iter().map(|state| text(state)).collect())
            .with_producer_id_filters(filter.producer_ids.iter().map(|id| id.0.into()).collect())
            .with_duration_filter(filter.min_duration_ms.unwrap_or(-1));
        let mut listings = Vec::new();
        for broker in brokers {
            let response = self.client.broker(broker).await?.send(request.clone()).await?;
            ApiError::check_code(response.error_code)
                .map_err(|error| ClientError::refused(format!("transactions of broker {broker}"), error))?;
            listings.extend(response.transaction_states.iter().map(|listed| TransactionListing {
                transactional_id: listed.transactional_id.as_str().to_owned(),
                producer_id: ProducerId(*listed.producer_id),
                state: listed.transaction_state.as_str().to_owned(),
                coordinator: broker,
            }));
        }
        listings.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        // Two brokers may list an id while its coordinator moves.
        listings.dedup_by(|a, b| a.transactional_id == b.transactional_id);
        Ok(listings)
    }

    /// Describes a transactional id. Fails with `TRANSACTIONAL_ID_NOT_FOUND` if it does not exist.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        let key = CoordinatorKey::Transaction(id);
        self.with_coordinator(key, async |connection, coordinator| {
            let request = DescribeTransactionsRequest::default()
                .with_transactional_ids(vec![TransactionalId(text(id))]);
            let response = connection.send(request).await?;
            let found = response.transaction_states.first().ok_or_else(|| missing(&key.to_string()))?;
            ApiError::check_code(found.error_code)
                .map_err(|error| ClientError::refused(key.to_string(), error))?;
            let partitions = found.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| TopicPartition::new(topic.topic.as_str(), *partition))
            });
            let mut partitions: Vec<_> = partitions.collect();
            partitions.sort();
            Ok(TransactionDescription {
                transactional_id: id.to_owned(),
                producer: ProducerIdAndEpoch::new(*found.producer_id, found.producer_epoch),
                state: found.transaction_state.as_str().to_owned(),
                coordinator,
                timeout_ms: found.transaction_timeout_ms,
                start_time_ms: Some(found.transaction_start_time_ms).filter(|time| *time >= 0),
                partitions,
            })
        })
        .await
    }

    /// Fences the producers whose open transactions include one of `topics`, and returns their transactional ids.
    pub async fn abort_transactions_in(&self, topics: &[String]) -> Result<Vec<String>, ClientError> {
        let open = TransactionFilter { states: vec!["Ongoing".to_owned()], ..TransactionFilter::default() };
        let mut aborted = Vec::new();
        for TransactionListing { transactional_id: id, .. } in self.list_transactions(&open).await? {
            let transaction = self.describe_transaction(&id).await?;
            if transaction.partitions.iter().any(|at| topics.contains(&at.topic)) {
                self.fence_producer(&id, transaction.timeout_ms).await?;
                aborted.push(id);
            }
        }
        Ok(aborted)
    }

    /// Fences the producer of a transactional id as a successor would, and waits until its transaction has
    /// ended. The transaction is aborted unless its commit was already decided. `timeout_ms` becomes the id's
    /// transaction timeout.
    pub async fn fence_producer(&self, id: &str, timeout_ms: i32) -> Result<(), ClientError> {
        let key = CoordinatorKey::Transaction(id);
        self.with_coordinator(key, async |connection, _| {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(TransactionalId(text(id))))
                .with_transaction_timeout_ms(timeout_ms);
            ApiError::check_code(connection.send(request).await?.error_code)
                .map_err(|error| ClientError::refused(format!("fencing {key}"), error))
        })
        .await
    }
}
