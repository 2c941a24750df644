//! The output of `generate.py`. `apis.rs` and `bodies.rs` are included by the modules that define their macros.

#[rustfmt::skip]
pub mod messages;
#[rustfmt::skip]
pub(crate) mod response_schemas;
#[rustfmt::skip]
mod responses;
#[rustfmt::skip]
pub mod schemas;
