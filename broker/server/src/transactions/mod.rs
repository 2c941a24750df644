//! The transaction coordinator's runtime.

mod marker_writer;

pub use marker_writer::MarkerWriter;

use ottla_core::transaction::PartitionsRequest;
use ottla_types::ErrorCode;

/// Owns the shards on this broker and routes transactional ids to them.
#[derive(Debug, Default)]
pub struct TransactionCoordinator {}

impl TransactionCoordinator {
    /// Asks the coordinator of a transaction, on any broker, and returns one code per partition.
    pub async fn add_or_verify(&self, request: PartitionsRequest) -> Vec<ErrorCode> {
        vec![ErrorCode::CoordinatorNotAvailable; request.partitions.len()]
    }

    /// The current value of `transaction.partition.verification.enable`.
    pub fn verifies_partitions(&self) -> bool {
        true
    }
}
