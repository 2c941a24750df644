//! Checks a configuration and the files that it names, without binding a port or writing a file.

use crate::observability::logging::Levels;
use ottla_node::config::{BrokerConfig, ConfigError, ConfigErrors, RawSettings, Sources};
use ottla_node::process::Host;
use ottla_node::tls::Tls;
use ottla_storage::{DirsError, FsDisk, MetaProperties, refuse_kafka_dirs};
use std::path::PathBuf;

pub struct Checked {
    /// The configuration as far as it is coherent.
    pub config: Option<BrokerConfig>,
    /// The errors that a start would meet.
    pub errors: ConfigErrors,
    pub warnings: Vec<String>,
}

pub fn check(sources: &Sources) -> Checked {
    let (config, mut errors) = BrokerConfig::load_partly(sources);
    let mut warnings = config.as_ref().map(BrokerConfig::warnings).unwrap_or_default();
    if let Some(config @ BrokerConfig { settings, .. }) = &config {
        let clock = Host::local().clock;
        if let Some(tls) = errors.note(Tls::load(config, clock)) {
            warnings.extend(tls.warnings());
        }
        errors.note(
            Levels::new(&config.log_level)
                .map_err(|error| settings.problem("ottla.log.level", error.to_string())),
        );
        errors.note(ottla_access::authentication::check(config, clock));
        errors.note(config.check_message_size(&FsDisk));
        errors.note(check_dirs(settings, &config.data_dirs()));
        for dir in config.data_dirs() {
            if let Ok(Some(Ok(meta))) = MetaProperties::read(&FsDisk, &dir)
                && meta.node_id != config.node_id
            {
                let mismatch =
                    DirsError::NodeIdMismatch { dir, found: meta.node_id, expected: config.node_id };
                errors.push(settings.problem("node.id", mismatch.to_string()));
            }
        }
    }
    Checked { config, errors, warnings }
}

/// Fails if one of `dirs` belongs to Kafka.
pub fn check_dirs(settings: &RawSettings, dirs: &[PathBuf]) -> Result<(), ConfigError> {
    let key =
        settings.configured_key("log.dirs").or(settings.configured_key("log.dir")).unwrap_or("log.dirs");
    refuse_kafka_dirs(&FsDisk, dirs).map_err(|error| settings.problem(key, error.to_string()))
}
