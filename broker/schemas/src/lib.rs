//! Loads Avro, Protobuf and JSON schemas from registries and files, and encodes records with them.
//!
//! The libraries that parse schemas recurse and allocate without limits. So a broker runs them only in a [`worker`]
//! process, and keeps only the flat layouts with which `ottla-decode` reads records.

// The console runs this in a broker, which a panic would abort.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::string_slice, clippy::expect_used, clippy::panic)
)]

mod avro;
mod encoder;
pub mod files;
mod json_input;
mod json_schema;
mod protobuf;
mod reading;
mod registry;
mod source;
#[cfg(test)]
mod tests;
pub mod worker;

pub use encoder::{Encoded, Encoder, Target};
pub use reading::Reading;
pub use registry::{Access, Credentials, ID_MARK, Registry};
pub use source::Source;

/// The error is a part of a sentence for the user.
pub type Result<T> = std::result::Result<T, String>;

/// Libraries and registries quote their input in errors, which are cached and shown.
fn brief(error: impl std::fmt::Display) -> String {
    const MAX_LETTERS: usize = 400;
    let beginning: String = format!("{error:#}").chars().take(MAX_LETTERS).collect();
    Vec::from_iter(beginning.split_whitespace()).join(" ").trim_end_matches('.').to_owned()
}
