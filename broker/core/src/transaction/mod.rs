//! The transaction coordinator.

mod request;

pub use request::{Marker, PartitionsRequest};
