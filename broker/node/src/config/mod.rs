//! Loads the broker's static configuration.
//!
//! In order of precedence, the sources are `key=value` flags, `OTTLA_*` variables, `KAFKA_*` variables, the
//! properties file, what the variables of Kafka's images imply, and the defaults. Every key and value is
//! validated before startup, and all errors are reported together with their locations.
//!
//! Keys are defined in [`ottla_types::settings`]. `OTTLA_LOG_SEGMENT_BYTES` sets `log.segment.bytes`, and
//! `OTTLA_HTTP_LISTENER` sets `ottla.http.listener`. Unknown `KAFKA_*` variables are only logged, because Kafka's
//! container images and Kubernetes define many that are not settings.

mod authorization;
mod broker;
mod budget;
mod cgroup;
mod console;
mod console_logins;
mod environment;
mod error;
mod former;
mod images;
mod jaas_file;
mod java_advice;
mod java_options;
mod jwks_proxy;
mod keys;
mod listener;
mod listener_roles;
mod listener_settings;
mod loader;
mod memory;
pub mod message_size;
mod oauth;
mod protections;
mod providers;
mod quorum;
mod sasl;
#[cfg(test)]
mod sasl_tests;
mod schemas;
pub mod seeds;
mod settings;
mod sqs;
#[cfg(test)]
mod tests;
mod threads;
mod tier;
mod tls;
mod topology;
mod warnings;

pub use authorization::AuditConfig;
pub use broker::{BrokerConfig, LogFormat, log_dirs};
pub use budget::ELEMENT_BYTES;
pub use budget::MemoryBudget;
pub use console::ConsoleConfig;
pub use console_logins::{CONSOLE_MECHANISMS, ConsoleLogins};
pub use error::{ConfigError, ConfigErrors, ConfigProblem, Origin};
pub use jaas_file::JaasFile;
pub use java_options::JavaOptions;
pub use listener::{Endpoint, parse_endpoint};
pub use listener_settings::ListenerSettings;
pub use memory::memory_limit_bytes;
pub use oauth::{JwksEndpoint, OAuthConfig};
pub use providers::Providers;
pub use sasl::{SaslConfig, SaslListenerConfig};
pub use schemas::SchemaConfig;
pub use settings::{RawSettings, Sources};
pub use sqs::SqsConfig;
pub use threads::default_threads;
pub use tls::{InterBrokerTlsMode, ListenerTlsConfig, TlsConfig};
pub use topology::{ControllerListener, NodeRole};
