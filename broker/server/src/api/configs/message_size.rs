//! Refuses a new `max.message.bytes` or `message.max.bytes` that this broker could not receive.

use crate::api::Context;
use ottla_metadata::{ConfigResource, ConfigResourceKind};
use ottla_node::config::message_size::{OF_BROKER, OF_TOPIC};
use ottla_types::{ApiError, ErrorCode};

/// A stored value may be repeated or lowered, because tools send all settings of a resource with each change.
pub fn check<'a>(
    context: &Context,
    resource_type: i32,
    name: &str,
    values: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), ApiError> {
    let (kind, key) = match ConfigResourceKind::from_id(resource_type) {
        Some(kind @ ConfigResourceKind::Topic) => (kind, OF_TOPIC),
        Some(kind @ ConfigResourceKind::Broker) => (kind, OF_BROKER),
        _ => return Ok(()),
    };
    // The controller refuses a malformed value.
    let parse = |value: &str| value.trim().parse::<usize>().ok();
    let given = values.filter(|(name, _)| *name == key).filter_map(|(_, value)| parse(value?));
    let Some(bytes) = given.max() else { return Ok(()) };
    let resource = ConfigResource { kind, name: name.to_owned() };
    let stored_bytes = context.image().config(&resource).and_then(|own| parse(own.get(key)?));
    match context.broker.config.unreceivable(bytes) {
        Some(reason) if Some(bytes) > stored_bytes => {
            Err(ApiError::new(ErrorCode::InvalidConfig, format!("{key}={bytes} {reason}.")))
        }
        _ => Ok(()),
    }
}
