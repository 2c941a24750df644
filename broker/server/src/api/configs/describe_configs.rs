//! DescribeConfigs (key 32): settings with their sources, synonyms and documentation (KIP-226).

use super::resources::{self, BROKER_LOGGER};
use crate::api::{Context, listing};
use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use ottla_metadata::{ConfigResource, ConfigResourceKind, ConfigSource, ConfigSynonym};
use ottla_node::network::Response;
use ottla_protocol::StrBytes;
use ottla_protocol::list_response::Entries;
use ottla_types::acl::Operation;
use ottla_types::settings::{self, Setting, UpdateMode};
use ottla_types::{BrokerId, ErrorCode};

/// The wire value of Kafka's `ConfigSource.DYNAMIC_BROKER_LOGGER_CONFIG`.
const LOGGER_SOURCE: i8 = 6;
const DOCUMENTATION_FROM: i16 = 3;
/// The usual size of a topic's encoded settings.
const RESOURCE_BYTES: usize = 2 << 10;
const DOCUMENTED_RESOURCE_BYTES: usize = 8 << 10;
const TOO_LARGE: &str =
    "The response exceeds the broker's memory limit; describe fewer resources per request.";

type Described = Result<Vec<DescribeConfigsResourceResult>, (ErrorCode, String)>;

pub async fn handle(context: &Context, request: &DescribeConfigsRequest) -> Response {
    let max_bytes = listing::max_encoded_bytes(context);
    let resource_bytes =
        if request.include_documentation { DOCUMENTED_RESOURCE_BYTES } else { RESOURCE_BYTES };
    let expected_bytes = (request.resources.len() * resource_bytes).min(max_bytes);
    listing::sized(context, expected_bytes, async { respond(context, request, max_bytes) }).await
}

fn respond(context: &Context, request: &DescribeConfigsRequest, max_bytes: usize) -> Response {
    let result_of = |resource: &DescribeConfigsResource, encoded_bytes: usize| {
        let described = if encoded_bytes < max_bytes {
            describe(context, request, resource)
        } else {
            Err((ErrorCode::PolicyViolation, TOO_LARGE.to_owned()))
        };
        let mut result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        match described {
            Ok(configs) => result.configs = selected(configs, resource),
            Err((code, text)) => {
                result.error_code = code.code();
                result.error_message = Some(StrBytes::from_string(text));
            }
        }
        context.count_error(result.error_code);
        result
    };
    let mut results = Entries::new(context.version);
    for resource in &request.resources {
        results.push(&result_of(resource, results.encoded_bytes()));
    }
    context.reply_with_list(DescribeConfigsResponse::default(), results)
}

fn selected(
    configs: Vec<DescribeConfigsResourceResult>,
    resource: &DescribeConfigsResource,
) -> Vec<DescribeConfigsResourceResult> {
    match &resource.configuration_keys {
        None => configs,
        Some(keys) if keys.is_empty() => configs,
        Some(keys) => configs.into_iter().filter(|config| keys.contains(&config.name)).collect(),
    }
}

fn describe(
    context: &Context,
    request: &DescribeConfigsRequest,
    resource: &DescribeConfigsResource,
) -> Described {
    let name = resource.resource_name.as_str();
    resources::authorize(context, Operation::DescribeConfigs, resource.resource_type, name)
        .map_err(|error| (error.code, error.message.unwrap_or_default()))?;
    let describer = ConfigDescriber {
        context,
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    if resource.resource_type == BROKER_LOGGER {
        check_broker(context, name)?;
        return Ok(loggers(context));
    }
    match ConfigResourceKind::from_id(i32::from(resource.resource_type)) {
        Some(ConfigResourceKind::Topic) => {
            if !ottla_controller::is_valid_topic_name(name) {
                return Err((ErrorCode::InvalidTopicException, format!("{name:?} is not a topic name")));
            }
            match context.image().topic_id(name) {
                Some(_) => Ok(describer.topic(name)),
                None => Err((ErrorCode::UnknownTopicOrPartition, format!("no topic {name:?}"))),
            }
        }
        Some(ConfigResourceKind::Broker) if name.is_empty() => {
            Ok(describer.own_values(&ConfigResource::all_brokers()))
        }
        Some(ConfigResourceKind::Broker) => {
            check_broker(context, name)?;
            Ok(describer.broker())
        }
        Some(ConfigResourceKind::Group) if name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "Group name must not be empty".to_owned()))
        }
        Some(ConfigResourceKind::Group) => Ok(describer.group(name)),
        Some(ConfigResourceKind::ClientMetrics) if name.is_empty() => {
            Err((ErrorCode::InvalidRequest, "Client metrics subscription name must not be empty".to_owned()))
        }
        Some(kind @ ConfigResourceKind::ClientMetrics) => {
            Ok(describer.own_values(&ConfigResource { kind, name: name.to_owned() }))
        }
        None => Err((ErrorCode::InvalidRequest, format!("unknown resource type {}", resource.resource_type))),
    }
}

fn check_broker(context: &Context, name: &str) -> Result<(), (ErrorCode, String)> {
    let me = context.broker.id();
    match name.parse() {
        Ok(id) if BrokerId(id) == me => Ok(()),
        Ok(id) => {
            Err((ErrorCode::InvalidRequest, format!("ask broker {id} for its settings, this is broker {me}")))
        }
        Err(_) => Err((ErrorCode::InvalidRequest, format!("{name:?} is not a broker id"))),
    }
}

/// Builds config entries with the optional parts that the request selected.
struct ConfigDescriber<'a> {
    context: &'a Context,
    synonyms: bool,
    documentation: bool,
}

impl ConfigDescriber<'_> {
    fn topic(&self, topic: &str) -> Vec<DescribeConfigsResourceResult> {
        settings::topic::all()
            .map(|setting| self.result(setting, &values_of(self.context, topic, setting), false))
            .collect()
    }

    fn broker(&self) -> Vec<DescribeConfigsResourceResult> {
        let broker = &self.context.broker;
        let image = self.context.image();
        settings::broker::all()
            .chain(settings::ottla::dynamic())
            .map(|setting| {
                let values = image.broker_setting(setting.key, broker.id(), &broker.config.static_settings);
                self.result(setting, &values, setting.update == UpdateMode::ReadOnly)
            })
            .collect()
    }

    fn group(&self, group_id: &str) -> Vec<DescribeConfigsResourceResult> {
        let broker = &self.context.broker;
        let image = self.context.image();
        let of_setting = |setting: &Setting| {
            let values =
                image.group_setting(group_id, setting.key, broker.id(), &broker.config.static_settings);
            self.result(setting, &values, false)
        };
        settings::group::all().map(of_setting).collect()
    }

    /// Describes only the values set on the resource itself.
    fn own_values(&self, resource: &ConfigResource) -> Vec<DescribeConfigsResourceResult> {
        let image = self.context.image();
        let Some(values) = image.config(resource) else { return Vec::new() };
        let source = match resource.kind {
            ConfigResourceKind::ClientMetrics => ConfigSource::ClientMetrics,
            _ => ConfigSource::DynamicDefaultBroker,
        };
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let of_key = |(key, value): (&String, &String)| {
            let setting = settings::broker::lookup(key);
            // As in Kafka, a broker setting of unknown type is assumed to be a secret.
            let sensitive =
                setting.map_or(resource.kind == ConfigResourceKind::Broker, Setting::is_sensitive);
            DescribeConfigsResourceResult::default()
                .with_name(text(key))
                .with_value((!sensitive).then(|| text(value)))
                .with_config_source(source as i8)
                .with_is_sensitive(sensitive)
                .with_config_type(self.type_code(setting))
        };
        values.iter().map(of_key).collect()
    }

    fn type_code(&self, setting: Option<&Setting>) -> i8 {
        if self.context.version >= DOCUMENTATION_FROM {
            setting.map_or(2, |setting| setting.kind.code())
        } else {
            0
        }
    }

    fn result(
        &self,
        setting: &Setting,
        values: &[ConfigSynonym],
        read_only: bool,
    ) -> DescribeConfigsResourceResult {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let sensitive = setting.is_sensitive();
        let effective = values.first();
        let value = effective.filter(|_| !sensitive).map(|effective| text(&effective.value));
        let synonym = |value: &ConfigSynonym| {
            DescribeConfigsSynonym::default()
                .with_name(text(&value.key))
                .with_value((!sensitive).then(|| text(&value.value)))
                .with_source(value.source as i8)
        };
        let mut result = DescribeConfigsResourceResult::default()
            .with_name(text(setting.key))
            .with_value(value)
            .with_read_only(read_only)
            .with_config_source(effective.map_or(ConfigSource::Default, |effective| effective.source) as i8)
            .with_is_sensitive(sensitive)
            .with_config_type(self.type_code(Some(setting)));
        if self.synonyms {
            result.synonyms =
                values.iter().map(|value| synonym(&as_broker_default(setting, value))).collect();
        }
        if self.documentation && self.context.version >= DOCUMENTATION_FROM {
            result.documentation = Some(StrBytes::from_static_str(setting.doc));
        }
        result
    }
}

/// Kafka lists a topic setting's default under the corresponding broker setting, in that setting's unit.
fn as_broker_default(setting: &Setting, value: &ConfigSynonym) -> ConfigSynonym {
    if value.source != ConfigSource::Default {
        return value.clone();
    }
    let mut synonyms = settings::topic::synonyms(setting.key).iter();
    let of_broker = synonyms.find_map(|synonym| {
        let default = settings::broker::lookup(synonym.key)?.default?;
        Some((synonym.key.to_owned(), default.to_owned()))
    });
    match of_broker {
        Some((key, value)) => ConfigSynonym { key, value, source: ConfigSource::Default },
        None => value.clone(),
    }
}

fn values_of(context: &Context, topic: &str, setting: &Setting) -> Vec<ConfigSynonym> {
    let broker = &context.broker;
    context.image().topic_setting(topic, setting.key, broker.id(), &broker.config.static_settings)
}

/// The effective settings of a new topic, for the CreateTopics response (KIP-525).
pub fn of_created_topic(context: &Context, topic: &str) -> Vec<CreatableTopicConfigs> {
    let of_setting = |setting: &Setting| {
        let values = values_of(context, topic, setting);
        let effective = values.first();
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_static_str(setting.key))
            .with_value(effective.map(|effective| StrBytes::from_string(effective.value.clone())))
            .with_config_source(effective.map_or(ConfigSource::Default, |effective| effective.source) as i8)
    };
    settings::topic::all().map(of_setting).collect()
}

fn loggers(context: &Context) -> Vec<DescribeConfigsResourceResult> {
    let levels = context.broker.levels.targets();
    levels
        .into_iter()
        .map(|(target, level)| {
            DescribeConfigsResourceResult::default()
                .with_name(StrBytes::from_string(target))
                .with_value(Some(StrBytes::from_string(level)))
                .with_config_source(LOGGER_SOURCE)
        })
        .collect()
}
