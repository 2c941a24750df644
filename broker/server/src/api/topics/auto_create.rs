//! Creates topics on first use (`auto.create.topics.enable`).

use crate::metadata::Metadata;
use ottla_core::controller::{CreateTopic, Reply, Request};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

/// Creates `names` with the default settings and returns the failures. A concurrent creation counts as
/// success.
pub async fn topics(metadata: &Metadata, names: Vec<String>) -> BTreeMap<String, ErrorCode> {
    let failed = |error: ErrorCode| names.iter().map(|name| (name.clone(), error)).collect();
    let topics = names.iter().map(|name| CreateTopic::with_defaults(name.as_str())).collect();
    match metadata.submit(Request::CreateTopics { topics, validate_only: false }).await {
        Ok(Reply::CreateTopics(results)) => results
            .into_iter()
            .filter_map(|(name, result)| Some((name, result.err()?.code)))
            .filter(|(_, code)| *code != ErrorCode::TopicAlreadyExists)
            .collect(),
        Ok(_) => failed(ErrorCode::UnknownServerError),
        Err(_) => failed(ErrorCode::LeaderNotAvailable),
    }
}
