//! The request handling that CreateTopics and CreatePartitions share.

use super::ApiError;
use ottla_types::{ErrorCode, limits};
use std::collections::BTreeMap;

/// Calls `handle` for each topic, with the number of partitions that the request may still create. A name
/// that occurs more than once gets a single error instead.
pub fn for_each_topic<T, R>(
    topics: Vec<T>,
    name: impl Fn(&T) -> &String,
    mut handle: impl FnMut(T, &mut usize) -> Result<R, ApiError>,
) -> Vec<(String, Result<R, ApiError>)> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for topic in &topics {
        *counts.entry(name(topic).clone()).or_default() += 1;
    }
    let mut remaining = limits::PARTITIONS_CREATED_PER_REQUEST;
    let results = topics.into_iter().filter_map(|topic| {
        let (name, count) = counts.remove_entry(name(&topic))?;
        if count > 1 {
            return Some((name, Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))));
        }
        Some((name, handle(topic, &mut remaining)))
    });
    results.collect()
}

pub fn check_limit(partitions: usize, remaining: usize) -> Result<(), ApiError> {
    if partitions > remaining {
        let message = "Excessively large number of partitions per request.";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}
