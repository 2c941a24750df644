//! Reads the source of a mirror, in requests that Kafka 2.1 understands. Nothing is retried.

mod groups;
mod metadata;
mod offsets;
mod positions;

pub use metadata::{SourceLeader, SourceMetadata, SourceTopic};
pub use offsets::{SourceOffsets, list_offsets};

use super::{MirrorConfig, TopicOrigin};
use crate::admin::{check_error, text};
use crate::{Admin, ApiError, Client, ClientError, ResourceKind};
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_types::ErrorCode;
use ottla_types::acl::{Acl, AclFilter};
use ottla_types::mirror::FEATURE_LEVEL;
use ottla_types::mirror::settings;
use std::collections::BTreeMap;

const TOPICS_PER_REQUEST: usize = 200;
/// The id of Kafka's `ConfigSource.TOPIC_CONFIG`.
const TOPIC_OVERRIDE: i8 = 1;

#[derive(Debug, Clone)]
pub struct Source {
    admin: Admin,
}

/// The settings that a mirror topic receives.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopiedSettings {
    pub copied: BTreeMap<String, String>,
    /// Those of `copied` that the source's topic takes from its brokers.
    pub inherited: BTreeMap<String, String>,
    /// Each setting that Ottla cannot apply, with the reason.
    pub refused: Vec<String>,
    /// `delete.retention.ms` at the source if it compacts the topic, whether or not that is copied.
    pub tombstone_retention_ms: Option<i64>,
    pub min_insync_replicas: Option<i32>,
}

/// Reads any cluster in the way in which a source is read.
impl From<Admin> for Source {
    fn from(admin: Admin) -> Self {
        Self { admin }
    }
}

impl Source {
    pub async fn connect(config: &MirrorConfig) -> Result<Self, ClientError> {
        let client = Client::connect(&config.bootstrap_servers, config.client.clone()).await?;
        Ok(Self { admin: Admin::new(client) })
    }

    #[must_use]
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Describes `topics`, or all that the principal may describe.
    pub async fn metadata(&self, topics: Option<&[String]>) -> Result<SourceMetadata, ClientError> {
        let client = self.admin.client();
        Ok(SourceMetadata::new(&client.any().await?, client.refresh(topics).await?))
    }

    /// True for an Ottla cluster that can fence its topics and mirror them back.
    pub async fn has_mirrors(&self) -> Result<bool, ClientError> {
        let features = self.admin.describe_features().await?;
        Ok(features.iter().any(|it| it.name == "ottla.metadata.version" && it.finalized >= FEATURE_LEVEL))
    }

    /// The topics that the source itself has mirrored.
    pub async fn origins(&self) -> Result<Vec<TopicOrigin>, ClientError> {
        if self.has_mirrors().await? { self.admin.topic_origins().await } else { Ok(Vec::new()) }
    }

    /// All ACLs, or `None` if the source has no authorizer.
    pub async fn acls(&self) -> Result<Option<Vec<Acl>>, ClientError> {
        match self.admin.describe_acls(&AclFilter::default()).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            described => described.map(Some),
        }
    }

    pub async fn settings(
        &self,
        config: &MirrorConfig,
        topics: &[String],
    ) -> Result<BTreeMap<String, Result<CopiedSettings, ApiError>>, ClientError> {
        let mut settings = BTreeMap::new();
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let resource = DescribeConfigsResource::default()
                .with_resource_type(ResourceKind::Topic.code())
                .with_configuration_keys(None);
            let resources =
                chunk.iter().map(|name| resource.clone().with_resource_name(text(name))).collect();
            let request = DescribeConfigsRequest::default().with_resources(resources);
            for result in self.admin.client().any().await?.send(request).await?.results {
                let checked = check_error(result.error_code, result.error_message.as_ref());
                settings.insert(result.resource_name.to_string(), checked.map(|()| select(config, &result)));
            }
        }
        Ok(settings)
    }
}

fn select(config: &MirrorConfig, result: &DescribeConfigsResult) -> CopiedSettings {
    let get = |key: &str| result.configs.iter().find(|it| it.name.as_str() == key)?.value.as_deref();
    let is_compacted = get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    let retention_ms = get("delete.retention.ms").and_then(|text| text.parse().ok()).filter(|ms| *ms >= 0);
    let mut selected = CopiedSettings {
        tombstone_retention_ms: is_compacted.then_some(retention_ms.unwrap_or(i64::MAX)),
        min_insync_replicas: get("min.insync.replicas").and_then(|text| text.parse().ok()),
        ..CopiedSettings::default()
    };
    for entry in &result.configs {
        let Some(value) = entry.value.as_deref() else { continue };
        // Kafka 3.6 replaced one limit by two (KIP-937).
        let limits = ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];
        let is_former_limit =
            entry.name.as_str() == "message.timestamp.difference.max.ms" && get(limits[0]).is_none();
        let keys = if is_former_limit { limits.to_vec() } else { vec![entry.name.as_str()] };
        for key in keys.into_iter().filter(|key| !config.excluded_settings.matches(key)) {
            // Falling back to the local default would delete records that the source keeps for ever.
            let value = if key == "retention.ms" && value.starts_with('-') { "-1" } else { value };
            let is_override =
                entry.config_source == TOPIC_OVERRIDE || settings::is_custom_segment_limit(key, value);
            match settings::is_copied(key, value, is_override) {
                Ok(true) => {
                    selected.copied.insert(key.to_owned(), value.to_owned());
                    if entry.config_source != TOPIC_OVERRIDE {
                        selected.inherited.insert(key.to_owned(), value.to_owned());
                    }
                }
                Ok(false) => {}
                Err(reason) => selected.refused.push(format!("{key}={value} is not copied: {reason}")),
            }
        }
    }
    selected
}
