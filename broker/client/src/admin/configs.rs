//! Describes and alters the configuration of topics, brokers and groups.

use super::{Admin, check_error, missing, text};
use crate::connection::Connection;
use crate::error::ClientError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use ottla_protocol::StrBytes;

/// The type of a [`ConfigResource`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ResourceKind {
    Topic,
    /// Named by broker id; the empty name is the cluster-wide default.
    Broker,
    /// The log levels of a broker, named by its id.
    BrokerLogger,
    /// A client metrics subscription (KIP-714).
    ClientMetrics,
    Group,
}

impl ResourceKind {
    /// The `resource_type` value on the wire.
    #[must_use]
    pub const fn code(self) -> i8 {
        match self {
            ResourceKind::Topic => 2,
            ResourceKind::Broker => 4,
            ResourceKind::BrokerLogger => 8,
            ResourceKind::ClientMetrics => 16,
            ResourceKind::Group => 32,
        }
    }
}

/// A topic, broker or other entity that has a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigResource {
    pub kind: ResourceKind,
    pub name: String,
}

/// The effective value of one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub key: String,
    /// `None` if the setting has no value or is sensitive.
    pub value: Option<String>,
    /// Origin of the value, such as `DYNAMIC_TOPIC_CONFIG` or `DEFAULT_CONFIG`.
    pub source: &'static str,
    /// Whether changing the setting requires a restart.
    pub is_read_only: bool,
    pub is_sensitive: bool,
    /// All values that apply, in order of precedence.
    pub synonyms: Vec<ConfigSynonym>,
    pub documentation: Option<String>,
}

/// The value of a setting at one level of the configuration hierarchy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub key: String,
    pub value: Option<String>,
    pub source: &'static str,
}

/// An incremental change to one setting (KIP-339).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlterOp {
    Set(String),
    /// Removes the override, restoring the inherited value.
    Delete,
    /// Adds elements to a list setting.
    Append(String),
    /// Removes elements from a list setting.
    Subtract(String),
}

impl ConfigEntry {
    /// Whether the value is a dynamic override rather than a default or static value.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.source.starts_with("DYNAMIC") && !self.source.contains("DEFAULT")
    }
}

/// Kafka's names of sources (`DescribeConfigsResponse.ConfigSource`).
fn source(code: i8) -> &'static str {
    match code {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

impl Admin {
    /// Returns the settings named in `keys` (`None` for all), sorted by key.
    pub async fn describe_configs(
        &self,
        resource: &ConfigResource,
        keys: Option<&[String]>,
        documentation: bool,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let keys = keys.map(|keys| keys.iter().map(|key| text(key)).collect());
        let requested = DescribeConfigsResource::default()
            .with_resource_type(resource.kind.code())
            .with_resource_name(text(&resource.name))
            .with_configuration_keys(keys);
        let connection = self.connection_for(resource).await?;
        let (_, offered) = connection.offered(ottla_protocol::ApiKey::DescribeConfigs).unwrap_or((0, 0));
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![requested])
            .with_include_synonyms(true)
            .with_include_documentation(documentation && offered >= 3);
        let response = connection.send(request).await?;
        let what = format!("settings of {}", resource.describe());
        let result = response.results.first().ok_or_else(|| missing(&what))?;
        check_error(result.error_code, result.error_message.as_ref())
            .map_err(|error| ClientError::refused(what, error))?;
        Ok(entries(result))
    }

    /// Applies `changes` atomically, or only checks them if `validate_only` is set.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &[(String, AlterOp)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let configs = changes.iter().map(|(key, op)| {
            let (code, value) = op_code(op);
            AlterableConfig::default().with_name(text(key)).with_config_operation(code).with_value(value)
        });
        let altered = AlterConfigsResource::default()
            .with_resource_type(resource.kind.code())
            .with_resource_name(text(&resource.name))
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![altered])
            .with_validate_only(validate_only);
        let response = match resource.broker_id() {
            Some(id) => self.client.broker(id).await?.send(request).await?,
            None => {
                let code = |response: &kafka_protocol::messages::IncrementalAlterConfigsResponse| {
                    response.responses.first().map_or(0, |result| result.error_code)
                };
                self.send_to_controller(request, code).await?
            }
        };
        let what = format!("settings of {}", resource.describe());
        let result = response.responses.first().ok_or_else(|| missing(&what))?;
        check_error(result.error_code, result.error_message.as_ref())
            .map_err(|error| ClientError::refused(what, error))
    }

    /// Only a broker itself knows its static configuration; any broker can describe other resources.
    async fn connection_for(&self, resource: &ConfigResource) -> Result<Connection, ClientError> {
        match resource.broker_id() {
            Some(id) => self.client.broker(id).await,
            None => self.client.any().await,
        }
    }
}

impl ConfigResource {
    pub fn topic(name: impl Into<String>) -> Self {
        Self { kind: ResourceKind::Topic, name: name.into() }
    }

    pub fn group(name: impl Into<String>) -> Self {
        Self { kind: ResourceKind::Group, name: name.into() }
    }

    fn broker_id(&self) -> Option<i32> {
        match self.kind {
            ResourceKind::Broker | ResourceKind::BrokerLogger => self.name.parse().ok(),
            _ => None,
        }
    }

    fn describe(&self) -> String {
        match (self.kind, self.name.as_str()) {
            (ResourceKind::Topic, name) => format!("topic {name:?}"),
            (ResourceKind::Broker, "") => "all brokers".to_owned(),
            (ResourceKind::Broker, id) => format!("broker {id}"),
            (ResourceKind::BrokerLogger, id) => format!("the loggers of broker {id}"),
            (ResourceKind::ClientMetrics, name) => format!("client metrics {name:?}"),
            (ResourceKind::Group, name) => format!("group {name:?}"),
        }
    }
}

/// Returns the operation's wire code and its operand.
pub(super) fn op_code(op: &AlterOp) -> (i8, Option<StrBytes>) {
    match op {
        AlterOp::Set(value) => (0, Some(text(value))),
        AlterOp::Delete => (1, None),
        AlterOp::Append(value) => (2, Some(text(value))),
        AlterOp::Subtract(value) => (3, Some(text(value))),
    }
}

pub(super) fn entries(result: &DescribeConfigsResult) -> Vec<ConfigEntry> {
    let owned = |text: &Option<StrBytes>| text.as_ref().map(|text| text.as_str().to_owned());
    let mut entries: Vec<_> = result
        .configs
        .iter()
        .map(|config| ConfigEntry {
            key: config.name.as_str().to_owned(),
            value: owned(&config.value),
            source: source(config.config_source),
            is_read_only: config.read_only,
            is_sensitive: config.is_sensitive,
            synonyms: config
                .synonyms
                .iter()
                .map(|synonym| ConfigSynonym {
                    key: synonym.name.as_str().to_owned(),
                    value: owned(&synonym.value),
                    source: source(synonym.source),
                })
                .collect(),
            documentation: owned(&config.documentation),
        })
        .collect();
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    entries
}
