//! Finds and ends the transactions that block `read_committed` consumers.

use crate::text::shell_word;
use ottla_client::{Admin, BrokerReport, ClientError, OpenTransaction, ProducerState};
use ottla_metadata::diagnostics::quote;
use ottla_types::TopicPartition;

pub const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

pub fn is_open(state: &str) -> bool {
    OPEN_STATES.contains(&state)
}

/// The hanging transactions in the partitions that the brokers report as unstable.
pub async fn hanging(
    admin: &Admin,
    reports: impl Iterator<Item = &BrokerReport>,
) -> Result<Vec<ProducerState>, ClientError> {
    let unstable = reports.flat_map(|report| &report.unstable_partitions);
    let unstable = unstable.map(|(topic, index)| TopicPartition::new(topic.as_str(), *index)).collect();
    hanging_among(admin, admin.describe_producers(&unstable).await?).await
}

pub async fn hanging_among(
    admin: &Admin,
    mut producers: Vec<ProducerState>,
) -> Result<Vec<ProducerState>, ClientError> {
    producers.retain(|state| state.transaction_start_offset.is_some());
    let hanging =
        admin.check_open_transactions(&producers).await?.into_iter().filter_map(|checked| match checked {
            OpenTransaction::Hanging(state) => Some(state),
            OpenTransaction::Tracked(_) | OpenTransaction::Ended => None,
        });
    Ok(hanging.collect())
}

/// Returns the producer whose transaction starts at `offset`, and fails unless it is safe to abort it.
pub async fn hanging_at(
    admin: &Admin,
    at: &TopicPartition,
    offset: i64,
) -> Result<ProducerState, ClientError> {
    let mut open = admin.describe_producers(&[at.clone()].into()).await?;
    open.retain(|state| state.transaction_start_offset == Some(offset));
    Err(ClientError::Misuse(match admin.check_open_transactions(&open).await?.pop() {
        Some(OpenTransaction::Hanging(state)) => return Ok(state),
        Some(OpenTransaction::Tracked(known)) => format!(
            "the transaction at offset {offset} of {at} is not hanging: its coordinator still tracks it as {} \
             and will end it, and aborting it in one partition would break its atomicity; to abort all of it, \
             run `ottla transaction terminate {}`",
            quote(&known.transactional_id),
            shell_word(&known.transactional_id, "ID"),
        ),
        Some(OpenTransaction::Ended) => {
            format!("the transaction at offset {offset} of {at} has ended in the meantime")
        }
        None => format!(
            "no open transaction starts at offset {offset} of {at}; see `ottla transaction find-hanging`"
        ),
    }))
}

/// Aborts the open transaction of an id, and fences its producer.
pub async fn terminate(admin: &Admin, id: &str) -> Result<(), ClientError> {
    // Fencing a mistyped id would create it.
    let found = admin.describe_transaction(id).await?;
    admin.fence_producer(id, found.timeout_ms).await
}
