//! The SQS API in terms of Ottla's queues (decision 0075): its requests and errors, and what becomes of a message, a
//! receipt and a queue's attributes. The leases themselves are in [`ottla_queues_core`].

pub mod attributes;
mod error;
pub mod move_task;
pub mod names;
pub mod outgoing;
pub mod query;
mod queue;
mod receipt;
pub mod received;
pub mod request;
pub mod signature;
pub mod tags;
#[cfg(test)]
mod tests;
pub mod value;

pub use error::{Code, Error, Result};
pub use queue::{Queue, Topic};
pub use receipt::Receipt;
