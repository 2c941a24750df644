//! Handlers that create, delete and describe topics.

pub mod auto_create;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_topics;
pub mod describe_topic_partitions;
pub mod metadata;

use crate::api::Context;
use ottla_types::ApiError;
use ottla_types::acl::{Operation, Resource};
use std::collections::BTreeMap;

/// Removes the topics on which `operation` is not allowed, and returns one error for each of their names.
fn take_unauthorized<T, R>(
    context: &Context,
    operation: Operation,
    topics: &mut Vec<T>,
    name: impl Fn(&T) -> &str,
) -> Vec<(String, Result<R, ApiError>)> {
    let mut denied = BTreeMap::new();
    topics.retain(|topic| {
        let Err(code) = context.authorize(operation, Resource::topic(name(topic))) else { return true };
        denied.insert(name(topic).to_owned(), Err(ApiError::new(code, "Authorization failed.")));
        false
    });
    denied.into_iter().collect()
}
