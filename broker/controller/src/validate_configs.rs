//! Validates dynamic settings of topics, brokers, groups and client metrics subscriptions.

use super::permits::SAME_RACK;
use ottla_metadata::{ConfigResourceKind, Image, MIN_INSYNC_REPLICAS};
use ottla_types::settings::{self, Kind, Setting, UpdateMode};
use ottla_types::{ApiError, ErrorCode};

/// Settings that a client metrics subscription can have.
const CLIENT_METRICS_SETTINGS: [&str; 3] = ["interval.ms", "match", "metrics"];

pub(super) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}

/// Checks that the setting is dynamic and the value is valid. An empty broker name means the cluster default.
pub(super) fn check(kind: ConfigResourceKind, name: &str, key: &str, value: &str) -> Result<(), ApiError> {
    match kind {
        ConfigResourceKind::Topic => {
            let setting = settings::topic::lookup(key)
                .ok_or_else(|| invalid(format!("Unknown topic config name: {key}")))?;
            check_value(setting, value)
        }
        ConfigResourceKind::Broker => check_broker(name, key, value),
        ConfigResourceKind::Group => {
            let setting = settings::group::lookup(key)
                .ok_or_else(|| invalid(format!("Unknown group config name: {key}")))?;
            check_value(setting, value)
        }
        ConfigResourceKind::ClientMetrics => {
            if !CLIENT_METRICS_SETTINGS.contains(&key) {
                return Err(invalid(format!("Unknown client metrics configuration: {key}")));
            }
            let is_interval = key == "interval.ms";
            let in_range = value.trim().parse().is_ok_and(|ms: i64| (100..=3_600_000).contains(&ms));
            if is_interval && !in_range {
                return Err(invalid(format!(
                    "Invalid value {value} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
                )));
            }
            Ok(())
        }
    }
}

fn check_value(setting: &Setting, value: &str) -> Result<(), ApiError> {
    if let Some(reason) = settings::unkept_promise(setting.key, value) {
        return Err(invalid(format!("Invalid value {value} for configuration {}: {reason}", setting.key)));
    }
    setting.validate(value).map_err(|error| {
        let reason = setting.violation(value).unwrap_or_else(|| error.to_string());
        let shown = if setting.is_sensitive() { "[hidden]" } else { value };
        invalid(format!("Invalid value {shown} for configuration {}: It {reason}", setting.key))
    })
}

fn check_broker(name: &str, key: &str, value: &str) -> Result<(), ApiError> {
    if settings::broker::needs_restart(key) {
        let message = format!(
            "Cannot update these configs dynamically: {key}. Set it in the broker's configuration; key stores and \
             trust stores are reloaded automatically when their files change."
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    if let Some((_, setting)) = settings::broker::lookup_prefixed(key) {
        return check_value(setting, value);
    }
    let setting =
        settings::broker::lookup(key).ok_or_else(|| invalid(format!("Unknown broker config name: {key}")))?;
    let is_default = name.is_empty();
    let refused = match setting.update {
        _ if key == MIN_INSYNC_REPLICAS && !is_default => Some(
            "Cannot update these configs for a single broker; set them for a topic or as the cluster default",
        ),
        _ if key == SAME_RACK && !is_default => {
            Some("Cannot update these configs for a single broker; set them as the cluster default")
        }
        UpdateMode::ReadOnly => Some("Cannot update these configs dynamically"),
        UpdateMode::PerBroker if is_default => Some("Cannot update these configs at default cluster level"),
        _ => None,
    };
    if let Some(why) = refused {
        return Err(ApiError::new(ErrorCode::InvalidRequest, format!("{why}: {key}")));
    }
    check_value(setting, value)
}

/// Checks that a listener prefix names, in lower case, a listener of some broker.
pub(super) fn check_listener(image: &Image, key: &str) -> Result<(), ApiError> {
    let Some((name, _)) = settings::broker::lookup_prefixed(key) else { return Ok(()) };
    let mut endpoints = image.brokers().values().flat_map(|broker| &broker.endpoints);
    if endpoints.any(|endpoint| endpoint.listener.to_ascii_lowercase() == name) {
        return Ok(());
    }
    Err(invalid(format!("The prefix of {key} must name a listener, in lower case")))
}

/// True if values can be appended to and subtracted from the setting.
pub(super) fn is_list(kind: ConfigResourceKind, key: &str) -> bool {
    let setting = match kind {
        ConfigResourceKind::Topic => settings::topic::lookup(key),
        ConfigResourceKind::Broker => settings::broker::lookup(key),
        ConfigResourceKind::ClientMetrics => return matches!(key, "match" | "metrics"),
        ConfigResourceKind::Group => settings::group::lookup(key),
    };
    setting.is_some_and(|setting| setting.kind == Kind::List)
}
