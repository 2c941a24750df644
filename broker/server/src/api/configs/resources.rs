//! The logic shared by AlterConfigs and IncrementalAlterConfigs.

use crate::api::Context;
use ottla_controller::{AlterConfig, AlterOp, ComparedTopic, Reply, Request};
use ottla_metadata::{ConfigResource, ConfigResourceKind};
use ottla_protocol::StrBytes;
use ottla_queues_core::declared_topics;
use ottla_types::acl::{Operation, Resource};
use ottla_types::settings::TopicKey;
use ottla_types::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, FILTER, TOPICS, topic_names};
use ottla_types::tier::ENABLE;
use ottla_types::{ApiError, ErrorCode, fail_point, topic_key};

/// The resource type of log levels; it never reaches the controller.
pub const BROKER_LOGGER: i8 = 8;

/// A resource's type code and name, as on the wire.
pub type ResourceKey = (i8, StrBytes);

/// Checks `operation` on the owner of the settings. Everything but topics and groups belongs to the cluster.
pub fn authorize(
    context: &Context,
    operation: Operation,
    resource_type: i8,
    name: &str,
) -> Result<(), ApiError> {
    let resource = match ConfigResourceKind::from_id(i32::from(resource_type)) {
        Some(ConfigResourceKind::Topic) => Resource::topic(name),
        Some(ConfigResourceKind::Group) => Resource::group(name),
        Some(ConfigResourceKind::Broker | ConfigResourceKind::ClientMetrics) | None => Resource::CLUSTER,
    };
    let failed = |code| ApiError::new(code, format!("{} authorization failed.", resource.resource_type));
    context.authorize(operation, resource).map_err(failed)
}

/// Brokers read a declared queue's topics and write dead letters with their own authority. A principal that directs
/// those reads and writes must be allowed to make them itself.
pub fn authorize_queue<'a>(
    context: &Context,
    key: &ResourceKey,
    values: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), ApiError> {
    if ConfigResourceKind::from_id(key.0.into()) != Some(ConfigResourceKind::Group) {
        return Ok(());
    }
    let image = context.image();
    let mut letter_topics = Vec::new();
    let mut job_topics = Vec::new();
    let mut copies = false;
    let mut discloses = false;
    for (name, value) in values {
        let value = value.unwrap_or_default().trim();
        match name {
            DEAD_LETTER_TOPIC => letter_topics.push(value),
            DEAD_LETTER_COPY => copies |= value.eq_ignore_ascii_case("true"),
            TOPICS => job_topics.extend(topic_names(value)),
            _ => {}
        }
        discloses |= matches!(name, DEAD_LETTER_TOPIC | FILTER) && !value.is_empty();
    }
    if copies && letter_topics.is_empty() {
        let current =
            image.config(&ConfigResource::group(&*key.1)).and_then(|own| own.get(DEAD_LETTER_TOPIC));
        letter_topics.extend(current.map(|name| name.trim()));
    }
    if copies || discloses {
        job_topics.extend(declared_topics(&image, &key.1));
    }
    for topic in letter_topics.into_iter().filter(|topic| !topic.is_empty()) {
        let denied =
            |code| ApiError::new(code, "This change needs the Write permission on the dead-letter topic.");
        context.authorize(Operation::Write, Resource::topic(topic)).map_err(denied)?;
    }
    for topic in job_topics {
        let denied =
            |code| ApiError::new(code, "This change needs the Read permission on the queue's topics.");
        context.authorize(Operation::Read, Resource::topic(topic)).map_err(denied)?;
    }
    Ok(())
}

/// Refuses to end a topic's tiering while its replicas differ, which only the brokers know. `enable` is the value
/// that the request leaves for `remote.storage.enable`. The controller needs the result to end the tiering.
pub async fn check_tiering(
    context: &Context,
    key: &ResourceKey,
    enable: Option<&str>,
) -> Result<Option<ComparedTopic>, ApiError> {
    let is_topic = ConfigResourceKind::from_id(key.0.into()) == Some(ConfigResourceKind::Topic);
    let setting: TopicKey<bool> = topic_key!(ENABLE);
    if !is_topic || setting.parse(enable) {
        return Ok(None);
    }
    // The epochs and the replicas that are compared must come from one image.
    let image = context.broker.metadata.image();
    let Some(topic) = image.topic_by_name(&key.1) else { return Ok(None) };
    let Some(compared) = ComparedTopic::of(&image, &topic.name) else { return Ok(None) };
    fail_point!("tier-ends-without-comparison", return Ok(Some(compared)));
    let checked = match &context.broker.tier {
        Some(tier) => Box::pin(tier.check_turn_off(topic)).await,
        None => Err("this node has no ottla.tier.url. Send the request to a broker".to_owned()),
    };
    checked.map_err(|cause| {
        ApiError::new(ErrorCode::InvalidConfig, format!("Cannot turn {ENABLE} off: {cause}."))
    })?;
    Ok(Some(compared))
}

/// Collects the resources of one request. `C` is the list of changes to one resource.
#[derive(Default)]
pub struct Alterations<C> {
    results: Vec<(ResourceKey, Result<(), ApiError>)>,
    forwarded_keys: Vec<ResourceKey>,
    forwarded: Vec<(ConfigResource, C)>,
}

impl<C> Alterations<C> {
    /// Records a result that was decided without the controller.
    pub fn complete(&mut self, key: ResourceKey, result: Result<(), ApiError>) {
        self.results.push((key, result));
    }

    /// Queues changes for the controller, or rejects them if the resource type is unknown.
    pub fn forward(&mut self, key: ResourceKey, changes: C) {
        let Some(kind) = ConfigResourceKind::from_id(i32::from(key.0)) else {
            let message = format!("Unknown resource type {}.", key.0);
            return self.complete(key, Err(ApiError::new(ErrorCode::InvalidRequest, message)));
        };
        self.forwarded.push((ConfigResource { kind, name: key.1.to_string() }, changes));
        self.forwarded_keys.push(key);
    }

    /// Submits the queued changes as `request` and returns the results of all resources.
    pub async fn submit(
        mut self,
        context: &Context,
        request: impl FnOnce(Vec<(ConfigResource, C)>) -> Request,
    ) -> Vec<(ResourceKey, Result<(), ApiError>)> {
        if self.forwarded.is_empty() {
            return self.results;
        }
        let keys = self.forwarded_keys.into_iter();
        match context.submit(request(self.forwarded)).await {
            Ok(Reply::AlterConfigs(results)) => {
                self.results.extend(keys.zip(results.into_iter().map(|(_, result)| result)));
            }
            other => {
                let error = other.err().unwrap_or(ErrorCode::UnknownServerError);
                self.results.extend(keys.map(|key| (key, Err(error.into()))));
            }
        }
        self.results
    }
}

/// Changes this broker's log levels (KIP-412). As in Kafka, they do not survive a restart.
pub fn alter_loggers(
    context: &Context,
    broker: &str,
    changes: &[AlterConfig],
    validate_only: bool,
) -> Result<(), ApiError> {
    if broker.parse() != Ok(context.broker.id().0) {
        let message =
            format!("Unexpected broker id, expected {}, but received {broker}", context.broker.id());
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    for change in changes {
        let level = match change.op {
            AlterOp::Set => change.value.as_deref(),
            AlterOp::Delete => None,
            AlterOp::Append | AlterOp::Subtract => {
                let message = "Log levels support only the SET and DELETE operations.";
                return Err(ApiError::new(ErrorCode::InvalidRequest, message));
            }
        };
        if validate_only {
            continue;
        }
        let target = change.key.as_str();
        let set = context.broker.levels.set_target(target, level);
        set.map_err(|error| ApiError::new(ErrorCode::InvalidConfig, error.to_string()))?;
        context.audit_change("set log level", &format!("{target}={}", level.unwrap_or("default")));
    }
    Ok(())
}
