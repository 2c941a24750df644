//! The console's registry and schema files. Only the broker's settings can name them.

use ottla_access::gateway::Gateway;
use ottla_decode::{Formats, Side};
use ottla_schemas::files::Choice;
use ottla_schemas::worker::Worker;
use ottla_schemas::{Access, Encoded, Reading, Registry, Result, Target};
use std::sync::Arc;
use std::time::Duration;

/// A form leaves the format to its user rather than wait longer.
const FORM_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Schemas {
    gateway: Arc<Gateway>,
    registry: Option<Arc<Registry>>,
    worker: Worker,
}

/// The schema that a user has chosen for a key or a value.
pub struct Selection<'a> {
    pub topic: &'a str,
    pub side: Side,
    /// `None` stands for the topic's file, or else for its subject.
    pub name: Option<String>,
    pub message: Option<String>,
}

impl Schemas {
    pub fn new(gateway: Arc<Gateway>) -> Self {
        let config = &gateway.config.schemas;
        let worker = Worker { memory_bytes: gateway.memory().console_worker_bytes() };
        let registry = (!config.registry_urls.is_empty()).then(|| {
            let access = config.credentials_dir.clone().map_or(Access::Anonymous, Access::Directory);
            Arc::new(Registry::new(config.registry_urls.clone(), access, worker))
        });
        Self { gateway, registry, worker }
    }

    pub fn are_configured(&self) -> bool {
        self.registry.is_some() || self.gateway.config.schemas.files_dir.is_some()
    }

    fn file(&self, topic: &str, side: Side) -> Result<Option<Choice>> {
        let Some(directory) = &self.gateway.config.schemas.files_dir else { return Ok(None) };
        Choice::in_directory(directory, topic, side)
    }

    /// What a [`Selection`] without a name stands for.
    pub fn default_name(&self, topic: &str, side: Side) -> String {
        match self.file(topic, side) {
            Ok(None) => side.subject(topic),
            _ => "The topic's schema file, without a prefix".to_owned(),
        }
    }

    /// Whether the topic has a file or a subject.
    pub async fn has_default(&self, topic: &str, side: Side) -> Result<bool> {
        match (self.file(topic, side), &self.registry) {
            (Ok(None), None) => Ok(false),
            (Ok(None), Some(registry)) => {
                let found =
                    tokio::time::timeout(FORM_TIMEOUT, registry.has_subject(&side.subject(topic))).await;
                found.map_err(|_| "the registry does not answer".to_owned())?
            }
            _ => Ok(true),
        }
    }

    pub fn reading(&self, topic: &str, formats: Formats) -> Reading {
        Reading::new(topic, formats, self.registry.clone(), self.gateway.memory().console_decoded_bytes())
    }

    /// Compiles the topic's schema files, if it has any.
    pub async fn add_files(&self, reading: &mut Reading, topic: &str) {
        for side in [Side::Key, Side::Value] {
            match self.file(topic, side) {
                Ok(None) => {}
                Ok(Some(file)) => reading.decoder.use_file(side, file.compile(self.worker).await),
                Err(cause) => reading.decoder.use_file(side, Err(cause)),
            }
        }
    }

    pub async fn encode(&self, selection: Selection<'_>, json: &str) -> Result<Encoded> {
        let Selection { topic, side, name, message } = selection;
        let file = if name.is_none() { self.file(topic, side)? } else { None };
        let target = match (file, &self.registry) {
            (Some(file), _) => Target { source: file.read()?, id: None, message: message.or(file.message) },
            (None, Some(registry)) => {
                let name = name.unwrap_or_else(|| side.subject(topic));
                registry.target(&name, &side.subject(topic), message).await?
            }
            (None, None) => return Err("no schema registry is set".to_owned()),
        };
        self.worker.encode(target, json.to_owned()).await
    }
}
