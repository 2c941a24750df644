//! Client quotas: which limit applies to a client, and for how long a client that exceeds it must pause.
//!
//! [`ClientQuotas`] holds the configured limits and is part of the metadata image. A [`UsageTable`] holds the
//! recent usage for one quota key, measured by a [`Rate`], a [`FetchAllowance`] or a [`TokenBucket`].
//!
//! Invariants:
//! - Usage is recorded only for clients to which a limit applies.
//! - The size of a usage table depends neither on the number nor on the length of the client ids.

mod alteration;
mod fetch_allowance;
#[cfg(test)]
mod fetch_tests;
mod filter;
mod limits;
mod paused_producers;
mod rate;
#[cfg(test)]
mod tests;
mod token_bucket;
mod usage;

pub use alteration::{QuotaAlteration, QuotaValue};
pub use fetch_allowance::{Consumer, FetchAllowance, FetchDecision};
pub use filter::{FilterComponent, QuotaFilter};
pub use limits::{ClientQuotas, Limit, Limits, QuotaValues};
pub use paused_producers::PausedProducers;
pub use rate::{Rate, Window};
pub use token_bucket::TokenBucket;
pub use usage::{Meter, UsageTable};

use ottla_types::quota::EntityName;
use ottla_types::{ApiError, ErrorCode};
use std::net::IpAddr;

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// The one spelling under which the quota of an address is stored.
fn ip_name(address: IpAddr) -> EntityName {
    EntityName::Named(address.to_canonical().to_string().into())
}

fn parse_ip_name(text: &str) -> Option<EntityName> {
    text.trim_start_matches('[').trim_end_matches(']').parse().ok().map(ip_name)
}
