//! Handles IncrementalAlterConfigs (KIP-339) and AlterConfigs.

use super::draft::Draft;
use super::topics::internal::{CLEANUP_POLICY, check_cleanup_policy};
use super::{ComparedTopic, Controller, ControllerResult, Reply, group_configs, topics, validate_configs};
use ottla_metadata::record::Config;
use ottla_metadata::{ConfigResource, ConfigResourceKind, DEFAULT_MIN_ISR, Image, LIMITED_FACTOR};
use ottla_types::{ApiError, BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};

/// An operation on a setting (Kafka's `AlterConfigOp.OpType`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum AlterOp {
    Set,
    /// Removes the override, so that the inherited value applies.
    Delete,
    /// Adds elements to a list.
    Append,
    /// Removes elements from a list.
    Subtract,
}

/// A change of one setting.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AlterConfig {
    pub key: String,
    pub op: AlterOp,
    /// Required for every operation except `Delete`.
    pub value: Option<String>,
}

/// A resource and the complete set of its new overrides.
pub type ReplaceConfigs = (ConfigResource, Vec<(String, Option<String>)>);

type Overrides = BTreeMap<String, String>;

impl Controller {
    pub(super) fn incremental_alter_configs(
        &mut self,
        resources: Vec<(ConfigResource, Vec<AlterConfig>)>,
        validate_only: bool,
        compared: &[ComparedTopic],
    ) -> ControllerResult {
        self.alter_each(resources, validate_only, compared, |image, resource, changes| {
            let mut keys = BTreeSet::new();
            if changes.iter().any(|change| !keys.insert(&change.key)) {
                return Err(ApiError::new(ErrorCode::InvalidRequest, "Error due to duplicate config keys"));
            }
            let mut after = image.config(resource).cloned().unwrap_or_default();
            for change in changes {
                alter(image, resource, &mut after, change)?;
            }
            Ok(after)
        })
    }

    /// Handles the legacy AlterConfigs, which deletes every override that the request omits.
    pub(super) fn replace_configs(
        &mut self,
        resources: Vec<ReplaceConfigs>,
        validate_only: bool,
        compared: &[ComparedTopic],
    ) -> ControllerResult {
        self.alter_each(resources, validate_only, compared, |_, _, settings| {
            let mut after = Overrides::new();
            for (key, value) in settings {
                let value = value.clone().ok_or_else(|| null_value(key))?;
                if after.insert(key.clone(), value).is_some() {
                    return Err(ApiError::new(
                        ErrorCode::InvalidRequest,
                        "Error due to duplicate config keys",
                    ));
                }
            }
            Ok(after)
        })
    }

    fn alter_each<C>(
        &mut self,
        resources: Vec<(ConfigResource, C)>,
        validate_only: bool,
        compared: &[ComparedTopic],
        after: impl Fn(&Image, &ConfigResource, &C) -> Result<Overrides, ApiError>,
    ) -> ControllerResult {
        let mut times: BTreeMap<&ConfigResource, usize> = BTreeMap::new();
        for (resource, _) in &resources {
            *times.entry(resource).or_default() += 1;
        }
        let repeated: Vec<bool> = resources.iter().map(|(resource, _)| times[resource] > 1).collect();
        let mut draft = self.draft();
        let mut results = Vec::with_capacity(resources.len());
        for ((resource, changes), is_repeated) in resources.into_iter().zip(repeated) {
            let result = if is_repeated {
                Err(ApiError::new(ErrorCode::InvalidRequest, "Each resource must appear at most once."))
            } else {
                check_resource(&draft.image, &resource)
                    .and_then(|()| after(&draft.image, &resource, &changes))
                    .and_then(|after| self.check_copied_settings(&resource, &after).map(|()| after))
                    .and_then(|after| {
                        self.check_comparison(&draft.image, &resource, &after, compared)?;
                        self.store(&mut draft, &resource, &after)
                    })
            };
            results.push((resource, result));
        }
        if validate_only {
            return ControllerResult::reply(Reply::AlterConfigs(results));
        }
        self.finish(draft, Reply::AlterConfigs(results))
    }

    /// Validates all changed settings, and only then adds their records.
    pub(super) fn store(
        &self,
        draft: &mut Draft,
        resource: &ConfigResource,
        after: &Overrides,
    ) -> Result<(), ApiError> {
        let before = draft.image.config(resource).cloned().unwrap_or_default();
        for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(*value)) {
            validate_configs::check(resource.kind, &resource.name, key, value)?;
            super::share_configs::check(&draft.image, &self.config.file, key, value)?;
            validate_configs::check_listener(&draft.image, key)?;
            Self::check_default_policy(&draft.image, key, value)?;
            Self::check_backup_setting(&draft.image, key)?;
            self.check_placement_setting(&resource.name, key, value)?;
        }
        if resource.kind == ConfigResourceKind::Group {
            group_configs::check(&draft.image, &self.config.file, &resource.name, after)?;
            super::share_configs::check_queue(&draft.image, &self.config.file, &before, after)?;
        }
        if resource.kind == ConfigResourceKind::Topic
            && before.get(CLEANUP_POLICY) != after.get(CLEANUP_POLICY)
        {
            check_cleanup_policy(&resource.name, after.get(CLEANUP_POLICY).map(String::as_str))?;
        }
        self.check_setting_memory(&draft.image, resource, &before, after)?;
        if resource.kind == ConfigResourceKind::Topic
            && let Some(topic) = draft.image.topic_id(&resource.name)
        {
            let is_tiered = self.check_tiering(&draft.image, &resource.name, after)?;
            draft.set_tiered(topic, is_tiered);
        }
        let previous = draft.image.clone();
        let record = |key: &String, value: Option<&String>| Config {
            resource_type: resource.kind.id(),
            resource_name: resource.name.clone(),
            key: key.clone(),
            value: value.cloned(),
        };
        let is_internal = |key: &str| [DEFAULT_MIN_ISR, LIMITED_FACTOR].contains(&key);
        for key in before.keys().filter(|key| !after.contains_key(*key) && !is_internal(key)) {
            draft.push(record(key, None));
        }
        for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(*value)) {
            draft.push(record(key, Some(value)));
        }
        if resource.kind == ConfigResourceKind::Topic
            && let Some(topic) = draft.image.topic_id(&resource.name)
        {
            self.adjust_backup(draft, topic, false);
        }
        if *after != before {
            self.reconfigure_partitions(draft, &previous, resource);
        }
        Ok(())
    }
}

fn null_value(key: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, format!("Null value not supported for : {key}"))
}

fn check_resource(image: &Image, resource: &ConfigResource) -> Result<(), ApiError> {
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let name = resource.name.as_str();
    match resource.kind {
        ConfigResourceKind::Topic if name.is_empty() => invalid("Default topic resources are not allowed."),
        ConfigResourceKind::Topic if image.topic_id(name).is_none() => {
            topics::check_name(name)?;
            let message = format!("The topic '{name}' does not exist.");
            Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message))
        }
        ConfigResourceKind::Broker if name.is_empty() => Ok(()),
        ConfigResourceKind::Broker => match name.parse::<i32>() {
            Err(_) => invalid(&format!("Node id must be an integer, but it is: {name}")),
            Ok(id) if image.broker(BrokerId(id)).is_none() => {
                let message = format!("No broker with id {id} found.");
                Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message))
            }
            Ok(_) => Ok(()),
        },
        ConfigResourceKind::Group if name.is_empty() => invalid("Default group resources are not allowed."),
        ConfigResourceKind::ClientMetrics if name.is_empty() => invalid("Subscription name can't be empty"),
        _ => Ok(()),
    }
}

fn alter(
    image: &Image,
    resource: &ConfigResource,
    after: &mut Overrides,
    change: &AlterConfig,
) -> Result<(), ApiError> {
    let key = &change.key;
    if change.op == AlterOp::Delete {
        after.remove(key);
        return Ok(());
    }
    let value = change.value.as_ref().ok_or_else(|| null_value(key))?;
    if change.op == AlterOp::Set {
        after.insert(key.clone(), value.clone());
        return Ok(());
    }
    if !validate_configs::is_list(resource.kind, key) {
        let op = if change.op == AlterOp::Append { "APPEND" } else { "SUBTRACT" };
        let message = format!("Can't {op} to key {key} because its type is not LIST.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    let current = after.get(key).cloned().or_else(|| inherited(image, resource, key)).unwrap_or_default();
    let mut elements: Vec<&str> = split(&current).collect();
    for element in split(value) {
        let is_present = elements.contains(&element);
        if change.op == AlterOp::Append && !is_present {
            elements.push(element);
        } else if change.op == AlterOp::Subtract {
            elements.retain(|known| *known != element);
        }
    }
    let joined = elements.join(",");
    after.insert(key.clone(), joined);
    Ok(())
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|element| !element.is_empty())
}

/// The inherited value of a list, which `Append` and `Subtract` start from if there is no override.
fn inherited(image: &Image, resource: &ConfigResource, key: &str) -> Option<String> {
    let file = ottla_metadata::StaticSettings::new();
    match resource.kind {
        ConfigResourceKind::Topic => image.topic_value(&resource.name, key, BrokerId::NONE, &file),
        ConfigResourceKind::Broker => image.broker_value(key, BrokerId::NONE, &file),
        ConfigResourceKind::ClientMetrics | ConfigResourceKind::Group => None,
    }
}
