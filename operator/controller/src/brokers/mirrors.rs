//! The requests about mirrors, to the brokers and to a source.

use super::kafka::text;
use ottla_client::Admin;
use ottla_client::mirror::{MirrorConfig, MirrorStatus, Source};
use ottla_operator_core::mirrors::Fence;
use std::collections::BTreeSet;

pub(super) async fn describe(admin: &Admin) -> Result<Vec<MirrorStatus>, String> {
    admin.mirrors().await.map_err(text)
}

pub(super) async fn read_only_topics(admin: &Admin) -> Result<BTreeSet<String>, String> {
    let origins = admin.topic_origins().await.map_err(text)?;
    Ok(origins.into_iter().filter(|origin| origin.stops.is_none()).map(|origin| origin.name).collect())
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
