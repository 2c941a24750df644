//! Kafka's wire protocol: frames, headers, API versions, and request and response bodies.
//!
//! Bodies use the codecs of the `kafka-protocol` crate, except for the versions it lacks ([`newer_messages`])
//! and on the zero-copy paths ([`produce_request`], [`fetch_response`]).
//!
//! Invariant: no input makes a decoder panic or allocate more than a small multiple of the frame's length.

pub mod acl;
pub mod api;
pub mod api_versions;
pub mod cluster_admin;
mod codec;
pub mod fetch_response;
pub mod frame;
mod generated;
pub mod header;
pub mod list_response;
pub mod produce_request;
pub mod request;
pub mod response;
mod schema;
pub mod wire;
pub mod write_txn_markers;

pub use api::{Api, ApiKey, Stage};
pub use generated::messages as newer_messages;
pub use header::{HeaderError, RequestHeader};
pub use kafka_protocol::messages;
pub use kafka_protocol::protocol::StrBytes;
pub use produce_request::ProduceRequest;
pub use request::{DecodeError, RequestBody, decode_request, encode_request};
pub use response::{
    EncodeError, ErrorFields, ResponseBody, api_versions_response, encode_raw_response, encode_response,
};
pub use schema::{check_response, count_elements};
