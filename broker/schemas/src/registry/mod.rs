//! A client that only reads from a registry with Confluent's API.

mod api;
mod cache;
mod credentials;
mod http;

pub use credentials::{Access, Credentials};

use crate::worker::Worker;
use crate::{Result, Target};
use cache::Cache;
use http::{Failure, Servers};
use ottla_decode::{Schema, SchemaId};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Mutex;

/// Precedes the id of a schema where a subject could stand.
pub const ID_MARK: &str = "id:";

type Lookup = std::result::Result<Arc<Schema>, Failure>;

pub struct Registry {
    /// Held until a schema is compiled. That bounds the memory, and lets searches for the same schema share a request.
    servers: Mutex<Servers>,
    cache: Mutex<Cache>,
    worker: Worker,
}

impl Registry {
    /// The URLs are those of `ottla_types::schema_registry::parse_urls`.
    #[must_use]
    pub fn new(urls: Vec<String>, access: Access, worker: Worker) -> Self {
        Self { servers: Mutex::new(Servers::new(urls, access)), cache: Mutex::default(), worker }
    }

    pub(crate) async fn schema(&self, subject: &str, id: SchemaId) -> Lookup {
        let key = (subject.to_owned(), id);
        let cached = async || self.cache.lock().await.fresh(&key, Instant::now());
        if let Some(lookup) = cached().await {
            return lookup;
        }
        let mut servers = self.servers.lock().await;
        if let Some(lookup) = cached().await {
            return lookup;
        }
        let lookup = match api::by_id(&mut servers, subject, id).await {
            Ok(source) => self.worker.compile(source).await.map(Arc::new).map_err(Failure::Unusable),
            Err(outage @ Failure::Unavailable(_)) => self.cache.lock().await.last_known(&key).ok_or(outage),
            Err(failure) => Err(failure),
        };
        self.cache.lock().await.insert(key, lookup.clone(), Instant::now());
        lookup
    }

    /// Returns `false` only if the registry says that it has no such subject. Any failure is an error.
    pub async fn has_subject(&self, subject: &str) -> Result<bool> {
        let mut servers = self.servers.lock().await;
        api::has_subject(&mut servers, subject).await.map_err(|failure| failure.to_string())
    }

    /// `name` is a subject for its latest version, or `id:` with a number or a GUID. A number means what it would
    /// mean in a record of `topic_subject`.
    pub async fn target(&self, name: &str, topic_subject: &str, message: Option<String>) -> Result<Target> {
        let mut servers = self.servers.lock().await;
        let found = match name.strip_prefix(ID_MARK) {
            Some(id) => {
                let id = id.parse().map(SchemaId::Number).or_else(|_| id.parse().map(SchemaId::Guid));
                let id =
                    id.map_err(|_| format!("{name:.80} must have a number or a GUID after the colon"))?;
                api::by_id(&mut servers, topic_subject, id).await.map(|source| (id, source))
            }
            None => api::latest(&mut servers, name).await,
        };
        let (id, source) =
            found.map_err(|failure| format!("cannot load the schema {name:.300}: {failure}"))?;
        Ok(Target { source, id: Some(id), message })
    }
}
