//! The request versions of real clients, from which a broker infers the generation of the protocol.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Protocol {
    pub init_producer_id: i16,
    pub produce: i16,
    pub txn_offset_commit: i16,
    pub end_txn: i16,
    /// The version of AddPartitionsToTxn and AddOffsetsToTxn, which version 2 of the protocol does not use.
    pub add_to_txn: Option<i16>,
}

impl Protocol {
    /// The versions of librdkafka 2.
    pub const OLD_V1: Self =
        Self { init_producer_id: 4, produce: 10, txn_offset_commit: 3, end_txn: 1, add_to_txn: Some(0) };
    /// Java 4 and franz-go while `transaction.version` is below 2.
    pub const V1: Self =
        Self { init_producer_id: 5, produce: 11, txn_offset_commit: 4, end_txn: 4, add_to_txn: Some(3) };
    /// The same clients with an epoch for each transaction (KIP-890).
    pub const V2: Self =
        Self { init_producer_id: 5, produce: 12, txn_offset_commit: 5, end_txn: 5, add_to_txn: None };
}
