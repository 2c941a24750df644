//! The HTTP client and the HTTP server of the broker and the operator, both on `hyper`.

pub mod client;
mod proxy;
pub mod server;

pub use client::Client;
pub use proxy::Proxy;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Reads a whole body. One above `max_bytes` fails with [`http_body_util::LengthLimitError`].
pub async fn read_body(body: Incoming, max_bytes: usize) -> Result<Bytes, BoxError> {
    Ok(Limited::new(body, max_bytes).collect().await?.to_bytes())
}
