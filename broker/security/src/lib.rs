//! TLS configuration, certificates and SASL mechanisms, shared by brokers, clients and the operator.
//!
//! This crate opens no sockets and reads no clock: callers pass it bytes and the current time.

pub mod access_key;
pub mod certificates;
pub mod sasl;
pub mod tls;
