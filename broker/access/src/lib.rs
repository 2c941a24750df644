//! Establishes who a client is, on a Kafka listener or in the web console.

pub mod authentication;
pub mod gateway;
