//! Creates topics on first use (`auto.create.topics.enable`).

use crate::api::Context;
use ottla_controller::{CreateTopic, Reply, Request};
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};
use std::collections::BTreeMap;

/// Creates `names` with the default settings and returns the failures. A concurrent creation counts as
/// success.
pub async fn topics(context: &Context, names: Vec<String>) -> BTreeMap<String, ErrorCode> {
    let may_create_any = context.has_cluster_permission(Operation::Create);
    let (mut allowed, denied): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| {
        may_create_any || context.authorize(Operation::Create, Resource::topic(name)).is_ok()
    });
    let reserved = context.broker.mirrors.reserved_topics(&allowed).await;
    allowed.retain(|name| !reserved.contains_key(name));
    let mut failed = if allowed.is_empty() { BTreeMap::new() } else { create(context, allowed).await };
    failed.extend(reserved.into_keys().map(|name| (name, ErrorCode::LeaderNotAvailable)));
    failed.extend(denied.into_iter().map(|name| (name, ErrorCode::TopicAuthorizationFailed)));
    failed
}

async fn create(context: &Context, names: Vec<String>) -> BTreeMap<String, ErrorCode> {
    let failed = |error: ErrorCode| names.iter().map(|name| (name.clone(), error)).collect();
    let topics = names
        .iter()
        .map(|name| context.broker.metadata.topic_defaults.apply(CreateTopic::with_defaults(name.as_str())))
        .collect();
    match context.submit_mutation(Request::CreateTopics { topics, validate_only: false }, true).await {
        Ok(Reply::CreateTopics(results)) => results
            .into_iter()
            .filter_map(|(name, result)| match result.err()?.code {
                ErrorCode::TopicAlreadyExists => None,
                // Clients do not expect a quota error in a Metadata response, but they retry this one.
                ErrorCode::ThrottlingQuotaExceeded => Some((name, ErrorCode::LeaderNotAvailable)),
                code => Some((name, code)),
            })
            .collect(),
        Ok(_) => failed(ErrorCode::UnknownServerError),
        Err(_) => failed(ErrorCode::LeaderNotAvailable),
    }
}
