//! Derives the settings that the start scripts of Kafka's container images derive from their own variables.
//!
//! A setting that is given itself takes precedence.

mod bitnami;

use super::error::{ConfigError, ConfigErrors, ConfigProblem, Origin};
use super::former::ZOOKEEPER;
use super::{RawSettings, listener, log_dirs};
use ottla_storage::{FsDisk, MetaProperties};
use ottla_text::read_properties;
use std::path::Path;

const CLUSTER_IDS: [&str; 3] = ["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "CLUSTER_ID"];

/// The variables of `apache/kafka` and Confluent that name a file in [`SECRETS`]: a store, or its password.
const STORES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];
const SECRETS: &str = "/etc/kafka/secrets";

/// True if [`translate`] handles the variable.
pub(super) fn reads(name: &str) -> bool {
    CLUSTER_IDS.contains(&name) || STORES.iter().any(|(known, _)| *known == name) || bitnami::reads(name)
}

pub(super) fn translate(settings: &mut RawSettings, errors: &mut ConfigErrors) {
    for step in [cluster_id, listeners, stores, bitnami::tls, bitnami::sasl] {
        errors.note(step(settings));
    }
}

/// The value and the origin of a variable that is not empty.
fn variable(settings: &RawSettings, name: &str) -> Option<(String, Origin)> {
    let value = settings.providers.variable(name).map(str::trim).filter(|value| !value.is_empty())?;
    Some((value.to_owned(), Origin::Environment { variable: name.to_owned() }))
}

fn read(path: &Path, origin: &Origin) -> Result<String, ConfigError> {
    let text = read_properties(path).map_err(|reason| ConfigProblem::Unreadable { reason }.at(origin))?;
    Ok(text.trim_ascii().to_owned())
}

/// The variable only names a new cluster, because released builds ignore it and generate an id.
fn cluster_id(settings: &mut RawSettings) -> Result<(), ConfigError> {
    for name in CLUSTER_IDS {
        let Some((id, origin)) = variable(settings, name) else { continue };
        let is_id =
            id.len() <= 64 && id.chars().all(|it| it.is_ascii_alphanumeric() || "-_=+/.".contains(it));
        match MetaProperties::find_cluster_id(&FsDisk, &log_dirs(settings)?).unwrap_or_default() {
            Some(stored) if stored != id => settings
                .notes
                .push(format!("{origin} has no effect, because the data belongs to cluster {stored}")),
            _ if is_id => settings.imply("ottla.cluster.id", &id, &origin)?,
            _ => settings.notes.push(format!("{origin} has no effect, because it is not a cluster id")),
        }
    }
    Ok(())
}

/// Without `listeners`, the images of Apache and Confluent bind the advertised ports, and Kafka itself binds 9092.
fn listeners(settings: &mut RawSettings) -> Result<(), ConfigError> {
    const KEY: &str = "advertised.listeners";
    let advertised = listener::parse_list(settings.text(KEY)).unwrap_or_default();
    if settings.is_set("listeners") || advertised.is_empty() {
        return Ok(());
    }
    let (origin, has_zookeeper) = (settings.origin(KEY).clone(), settings.former.contains_key(ZOOKEEPER));
    // A single plain listener is also how Ottla's own image is run behind a mapped port.
    let is_of_kafka = has_zookeeper
        || settings.is_set("process.roles")
        || advertised.iter().any(|at| at.name != "PLAINTEXT");
    if is_of_kafka
        && matches!(&origin, Origin::Environment { variable } if variable == "KAFKA_ADVERTISED_LISTENERS")
    {
        let bound: Vec<_> =
            advertised.iter().map(|at| format!("{}://0.0.0.0:{}", at.name, at.port)).collect();
        settings.imply("listeners", &bound.join(","), &origin)?;
    } else if has_zookeeper {
        settings.imply("listeners", "PLAINTEXT://:9092", &origin)?;
    }
    Ok(())
}

fn stores(settings: &mut RawSettings) -> Result<(), ConfigError> {
    for (name, key) in STORES {
        let Some((file, origin)) = variable(settings, name) else { continue };
        let path = Path::new(SECRETS).join(file);
        let unreadable = |_| {
            // The name is not shown, because the password itself is often put there.
            ConfigProblem::Unreadable { reason: format!("must name a readable file in {SECRETS}") }
                .at(&origin)
        };
        let value = if key.ends_with(".password") {
            read(&path, &origin).map_err(unreadable)?
        } else {
            path.display().to_string()
        };
        settings.imply(key, &value, &origin)?;
    }
    Ok(())
}
