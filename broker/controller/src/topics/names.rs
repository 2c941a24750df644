//! Topic name validation, as in `org.apache.kafka.common.internals.Topic`.

use super::ApiError;
use ottla_metadata::Image;
use ottla_types::{ErrorCode, limits};

/// The name reserved for the metadata log.
const CLUSTER_METADATA: &str = "__cluster_metadata";

/// True if a topic can have this name.
#[must_use]
pub fn is_valid(name: &str) -> bool {
    check(name).is_ok()
}

/// Checks the length and characters of a name, and that it is not reserved.
pub fn check(name: &str) -> Result<(), ApiError> {
    let invalid = |why: String| Err(ApiError::new(ErrorCode::InvalidTopicException, why));
    if name == CLUSTER_METADATA {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    if name.is_empty() {
        return invalid("Topic name is invalid: the empty string is not allowed".to_owned());
    }
    if name == "." || name == ".." {
        return invalid(format!("Topic name is invalid: '{name}' is not allowed"));
    }
    if name.len() > limits::TOPIC_NAME_CHARS {
        let longest = limits::TOPIC_NAME_CHARS;
        return invalid(format!(
            "Topic name is invalid: the length of '{name}' is longer than the max allowed length {longest}"
        ));
    }
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')) {
        return invalid(format!(
            "Topic name is invalid: '{name}' contains one or more characters other than ASCII alphanumerics, '.', \
             '_' and '-'"
        ));
    }
    Ok(())
}

/// Rejects a name that differs from an existing one only in '.' and '_', because their metric names would
/// collide.
pub fn check_collision(image: &Image, name: &str) -> Result<(), ApiError> {
    let begins_a_topic = |prefix: &String| {
        let first = image.topic_ids().range(std::sync::Arc::<str>::from(prefix.as_str())..).next();
        first.is_some_and(|(other, _)| other.starts_with(prefix))
    };
    // Each separator doubles the spellings, but only those survive with which an existing name begins.
    let mut words = name.split(['.', '_']);
    let mut spellings: Vec<String> = words.next().map(str::to_owned).into_iter().collect();
    for word in words {
        let longer =
            spellings.iter().flat_map(|prefix| [format!("{prefix}.{word}"), format!("{prefix}_{word}")]);
        spellings = longer.filter(begins_a_topic).collect();
    }
    match spellings.iter().find(|other| *other != name && image.topic_id(other).is_some()) {
        Some(other) => Err(ApiError::new(
            ErrorCode::InvalidTopicException,
            format!("Topic '{name}' collides with existing topic: {other}"),
        )),
        None => Ok(()),
    }
}
