//! Maps the names of environment variables to setting keys.

use super::providers::is_provider_key;
use super::{former, images, keys, protections};

/// The meaning of an environment variable's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EnvironmentName {
    /// The variable sets this key.
    Setting(String),
    /// The variable maps to this undefined key, and has the `OTTLA_` prefix or is a misspelt protection.
    Unknown(String),
    /// The variable has the `KAFKA_` prefix, and no effect.
    Ignored,
    Unrelated,
}

/// Variables that belong to the CLI, the build and the tests.
const RESERVED: [&str; 8] = [
    "OTTLA_BIN",
    "OTTLA_BOOTSTRAP",
    "OTTLA_CACHE",
    "OTTLA_COMMAND_CONFIG",
    "OTTLA_COMMIT",
    "OTTLA_CONFIG",
    "OTTLA_KAFKA_LIBS",
    "OTTLA_PROFILE",
];

/// Prefixes that belong to the tests and benchmarks.
const RESERVED_PREFIXES: [&str; 3] = ["OTTLA_BENCH_", "OTTLA_FUZZ_", "OTTLA_TEST_"];

pub fn setting_of_variable(variable: &str) -> EnvironmentName {
    let is_reserved =
        RESERVED.contains(&variable) || RESERVED_PREFIXES.iter().any(|prefix| variable.starts_with(prefix));
    if is_reserved
        || images::reads(variable)
        || (is_service_link(variable)
            && !["KAFKA_ADVERTISED_PORT", "KAFKA_CFG_ADVERTISED_PORT"].contains(&variable))
    {
        return EnvironmentName::Unrelated;
    }
    if let Some(name) = variable.strip_prefix("OTTLA_") {
        let key = kafka_key(name);
        let ottla_key = format!("ottla.{key}");
        return if keys::lookup(&ottla_key).is_some() {
            EnvironmentName::Setting(ottla_key)
        } else if keys::lookup(&key).is_some() || is_provider_key(&key) {
            EnvironmentName::Setting(key)
        } else {
            EnvironmentName::Unknown(key)
        };
    }
    if let Some(name) = variable.strip_prefix("KAFKA_CFG_").or_else(|| variable.strip_prefix("KAFKA_")) {
        let key = kafka_key(name);
        if keys::lookup(&key).is_some() || is_provider_key(&key) || former::reason(&key).is_some() {
            return EnvironmentName::Setting(key);
        }
        if key.starts_with("listener.name.") || protections::resembles_restriction(&key) {
            return EnvironmentName::Unknown(key);
        }
        return EnvironmentName::Ignored;
    }
    EnvironmentName::Unrelated
}

/// Applies the convention of Kafka's container images: `_` is a dot, `__` an underscore, `___` a dash.
fn kafka_key(name: &str) -> String {
    name.to_ascii_lowercase().replace("___", "-").replace("__", "\0").replace('_', ".").replace('\0', "_")
}

/// True for the variables that Kubernetes injects for each Service, such as `OTTLA_PORT_9092_TCP_ADDR`.
fn is_service_link(variable: &str) -> bool {
    let after = |part: &str| variable.rsplit_once(part).map(|(_, rest)| rest);
    variable.ends_with("_SERVICE_HOST")
        || after("_SERVICE_PORT").is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
        || after("_PORT").is_some_and(|rest| {
            rest.is_empty()
                || rest.strip_prefix('_').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_prefixes_name_kafkas_keys() {
        let key = EnvironmentName::Setting("log.segment.bytes".to_owned());
        assert_eq!(setting_of_variable("OTTLA_LOG_SEGMENT_BYTES"), key);
        assert_eq!(setting_of_variable("KAFKA_LOG_SEGMENT_BYTES"), key);
        let ottla_key = EnvironmentName::Setting("ottla.http.listener".to_owned());
        assert_eq!(setting_of_variable("OTTLA_HTTP_LISTENER"), ottla_key);
    }

    #[test]
    fn service_links_and_unknown_kafka_variables_are_ignored() {
        for variable in [
            "OTTLA_PORT",
            "OTTLA_PORT_9092_TCP_ADDR",
            "OTTLA_SERVICE_HOST",
            "OTTLA_BROKERS_SERVICE_PORT_KAFKA",
            "PATH",
            "OTTLA_CONFIG",
        ] {
            assert_eq!(setting_of_variable(variable), EnvironmentName::Unrelated, "{variable}");
        }
        assert_eq!(setting_of_variable("KAFKA_HEAP_OPTS"), EnvironmentName::Ignored);
    }

    #[test]
    fn a_misspelt_ottla_variable_is_reported() {
        assert_eq!(
            setting_of_variable("OTTLA_NUM_PARTITION"),
            EnvironmentName::Unknown("num.partition".to_owned())
        );
    }

    #[test]
    fn doubled_and_tripled_underscores_follow_kafkas_images() {
        assert_eq!(kafka_key("A_B__C___D"), "a.b_c-d");
    }
}
