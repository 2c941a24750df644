//! The requests about mirrors, to the brokers and to a source.

use super::kafka::text;
use ottla_client::mirror::{MirrorConfig, MirrorStatus, Source};
use ottla_client::{Admin, ClientError};
use ottla_operator_core::mirrors::Fence;
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

pub(super) async fn describe(admin: &Admin) -> Result<Option<Vec<MirrorStatus>>, String> {
    if_supported(admin.mirrors().await)
}

pub(super) async fn read_only_topics(admin: &Admin) -> Result<BTreeSet<String>, String> {
    let origins = if_supported(admin.topic_origins().await)?.unwrap_or_default();
    Ok(origins.into_iter().filter(|origin| origin.stops.is_none()).map(|origin| origin.name).collect())
}

/// A broker that does not know a request reports it as invalid.
fn if_supported<T>(response: Result<T, ClientError>) -> Result<Option<T>, String> {
    match response.as_ref().err().and_then(ClientError::code) {
        Some(ErrorCode::UnsupportedVersion | ErrorCode::InvalidRequest) => Ok(None),
        _ => response.map(Some).map_err(text),
    }
}

pub(super) async fn fence(Fence { config, cluster_id, topics }: Fence) -> Result<(), String> {
    let unreachable = |error| format!("the operator cannot reach the source to fence it: {error}");
    let source = Source::connect(&MirrorConfig::parse(&config)?).await.map_err(unreachable)?;
    let found = source.metadata(Some(&[])).await.map_err(unreachable)?.cluster_id;
    if found != cluster_id {
        return Err(format!(
            "the operator reaches cluster {found} instead of the source {cluster_id}; \
             add the namespace to spec.source.bootstrapServers"
        ));
    }
    source.fence(&topics).await.map_err(text)
}
