//! The metadata cache and connection pool shared by the admin client, producer and consumer.

mod bootstrap;
mod failover;

use crate::connection::Connection;
use crate::error::{ApiError, ClientError};
use crate::options::ClientOptions;
use futures::future::BoxFuture;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;
use ottla_types::backoff;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long cached partition leaders are used without a refresh.
const METADATA_MAX_AGE: Duration = Duration::from_secs(60);
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Opens the connections of a [`Client`].
pub trait Dialer: std::fmt::Debug + Send + Sync {
    /// Returns a negotiated connection whose [`Connection::address`] is `address`.
    fn dial<'a>(
        &'a self,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> BoxFuture<'a, Result<Connection, ClientError>>;
}

/// A client of one cluster. Clones share connections and cached metadata.
#[derive(Debug, Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    options: ClientOptions,
    dialer: Option<Arc<dyn Dialer>>,
    bootstrap: Vec<String>,
    state: Mutex<State>,
    /// Held while bootstrapping, so that concurrent callers share one connection.
    bootstrapping: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    first: Option<Connection>,
    brokers: BTreeMap<i32, String>,
    connections: BTreeMap<i32, Connection>,
    /// One lock per broker, so that an unreachable broker does not delay connections to the others.
    dialing: BTreeMap<i32, Arc<Mutex<()>>>,
    topics: BTreeMap<String, CachedTopic>,
}

#[derive(Debug, Clone)]
struct CachedTopic {
    fetched_at: Instant,
    partitions: BTreeMap<i32, Leader>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) broker: i32,
    pub(crate) epoch: i32,
}

pub(crate) fn address(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl Client {
    /// Connects to the first reachable address in `bootstrap`, a comma-separated list of `host:port`.
    /// The port defaults to 9092, and a prefix such as `PLAINTEXT://` is ignored.
    pub async fn connect(bootstrap: &str, options: ClientOptions) -> Result<Self, ClientError> {
        Self::connect_through(None, bootstrap, options).await
    }

    /// Like [`Client::connect`]. A `dialer` opens all connections in place of [`Connection::open`].
    pub async fn connect_through(
        dialer: Option<Arc<dyn Dialer>>,
        bootstrap: &str,
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        let bootstrap = bootstrap::parse(bootstrap)?;
        let inner =
            Inner { options, dialer, bootstrap, state: Mutex::default(), bootstrapping: Mutex::default() };
        let client = Self { inner: Arc::new(inner) };
        client.any().await?;
        Ok(client)
    }

    #[must_use]
    pub fn options(&self) -> &ClientOptions {
        &self.inner.options
    }

    /// Returns any open connection, or else tries the bootstrap addresses and then the known brokers.
    pub async fn any(&self) -> Result<Connection, ClientError> {
        if let Some(open) = self.any_open().await {
            return Ok(open);
        }
        let _dialing = self.inner.bootstrapping.lock().await;
        if let Some(open) = self.any_open().await {
            return Ok(open);
        }
        let connection = self.dial_any(self.addresses().await).await?;
        self.prefer(connection.clone()).await;
        Ok(connection)
    }

    /// Prefers the bootstrap connection while it is open.
    async fn any_open(&self) -> Option<Connection> {
        let state = self.inner.state.lock().await;
        let mut all = state.first.iter().chain(state.connections.values());
        all.find(|connection| !connection.is_closed()).cloned()
    }

    /// Returns a connection to broker `id`. Fails if that broker is not live or is unreachable.
    pub async fn broker(&self, id: i32) -> Result<Connection, ClientError> {
        if !self.inner.state.lock().await.brokers.contains_key(&id) {
            self.refresh(Some(&[])).await?;
        }
        let dialing = {
            let mut state = self.inner.state.lock().await;
            if let Some(open) = state.connections.get(&id).filter(|connection| !connection.is_closed()) {
                return Ok(open.clone());
            }
            state.dialing.entry(id).or_default().clone()
        };
        let _dialing = dialing.lock().await;
        let address = {
            let state = self.inner.state.lock().await;
            if let Some(open) = state.connections.get(&id).filter(|connection| !connection.is_closed()) {
                return Ok(open.clone());
            }
            state.brokers.get(&id).cloned().ok_or_else(|| ClientError::Connect {
                address: format!("broker {id}"),
                reason: "it is not among the live brokers of the cluster".to_owned(),
            })?
        };
        let connection = self.dial(id, &address).await?;
        self.inner.state.lock().await.connections.insert(id, connection.clone());
        Ok(connection)
    }

    pub(crate) async fn open(&self, address: &str) -> Result<Connection, ClientError> {
        match &self.inner.dialer {
            Some(dialer) => dialer.dial(address, self.options()).await,
            None => Connection::open(address, self.options()).await,
        }
    }

    /// Opens a connection outside the pool, to the address that a broker advertises.
    pub(crate) async fn dial(&self, broker: i32, address: &str) -> Result<Connection, ClientError> {
        self.open(address).await.map_err(|error| match error {
            ClientError::Connect { address, reason } => ClientError::Advertised { broker, address, reason },
            other => other,
        })
    }

    /// Returns a connection to the advertised controller, or to any broker if none is advertised. If the
    /// controller hangs, this waits for its successor.
    pub async fn controller(&self) -> Result<Connection, ClientError> {
        let deadline = Instant::now() + self.inner.options.retry_timeout;
        loop {
            match self.advertised_controller().await {
                Err(ClientError::TimedOut { .. }) if Instant::now() < deadline => {}
                result => return result,
            }
        }
    }

    async fn advertised_controller(&self) -> Result<Connection, ClientError> {
        let any = self.any().await?;
        let id = *self.unless_hung(any.address(), self.refresh(Some(&[]))).await?.controller_id;
        let address = self.inner.state.lock().await.brokers.get(&id).cloned();
        match address {
            Some(address) => self.unless_hung(&address, self.broker(id)).await,
            None => self.any().await,
        }
    }

    /// Fetches the ids of the live brokers.
    pub async fn broker_ids(&self) -> Result<Vec<i32>, ClientError> {
        let response = self.refresh(Some(&[])).await?;
        Ok(response.brokers.iter().map(|broker| *broker.node_id).collect())
    }

    /// Fetches and caches metadata for `topics` (`None` for all). Per-topic errors are left in the response.
    pub async fn refresh(&self, topics: Option<&[String]>) -> Result<MetadataResponse, ClientError> {
        self.fetch_metadata(topics, false).await
    }

    async fn fetch_metadata(
        &self,
        topics: Option<&[String]>,
        create: bool,
    ) -> Result<MetadataResponse, ClientError> {
        let named = topics.map(|topics| {
            let named = |topic: &String| {
                let name = TopicName(StrBytes::from_string(topic.clone()));
                MetadataRequestTopic::default().with_name(Some(name))
            };
            topics.iter().map(named).collect::<Vec<_>>()
        });
        let request = MetadataRequest::default().with_topics(named).with_allow_auto_topic_creation(create);
        let first = self.any().await?;
        let response = match first.send(request.clone()).await {
            Err(ClientError::Closed { .. }) => Box::pin(self.fetch_metadata_again(request)).await?,
            answered => answered?,
        };
        self.update_cache(&response).await;
        Ok(response)
    }

    async fn update_cache(&self, response: &MetadataResponse) {
        let mut state = self.inner.state.lock().await;
        let brokers: BTreeMap<i32, String> = response
            .brokers
            .iter()
            .map(|broker| (*broker.node_id, address(&broker.host, broker.port)))
            .collect();
        state.connections.retain(|id, connection| {
            !connection.is_closed() && brokers.get(id).is_some_and(|now| now == connection.address())
        });
        state.dialing.retain(|id, _| brokers.contains_key(id));
        state.brokers = brokers;
        let fetched_at = Instant::now();
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            if topic.error_code != 0 {
                state.topics.remove(name.as_str());
                continue;
            }
            let leader = |broker: BrokerId, epoch| Leader { broker: *broker, epoch };
            let partitions = topic.partitions.iter().map(|partition| {
                (partition.partition_index, leader(partition.leader_id, partition.leader_epoch))
            });
            let partitions = partitions.collect();
            state.topics.insert(name.as_str().to_owned(), CachedTopic { fetched_at, partitions });
        }
    }

    /// Fetches one topic's metadata. With `create`, allows auto-creation and waits for it.
    pub(crate) async fn topic(&self, name: &str, create: bool) -> Result<MetadataResponseTopic, ClientError> {
        let deadline = Instant::now() + self.inner.options.retry_timeout;
        let mut backoff = Backoff::default();
        loop {
            let response = self.fetch_metadata(Some(&[name.to_owned()]), create).await?;
            let Some(topic) = response.topics.into_iter().next() else {
                let reason = "the response omits the requested topic".to_owned();
                return Err(ClientError::Protocol { what: format!("topic {name:?}"), reason });
            };
            let code = ErrorCode::from_code(topic.error_code);
            let awaited = create && code.is_retriable() || code == ErrorCode::LeaderNotAvailable;
            if code.is_none() || !awaited || Instant::now() >= deadline {
                ApiError::check_code(topic.error_code)
                    .map_err(|error| ClientError::refused(format!("topic {name:?}"), error))?;
                return Ok(topic);
            }
            backoff.wait(self, format!("topic {name:?}: {}", ApiError { code, message: None })).await;
        }
    }

    /// Returns a topic's partition indexes, from the cache if it is fresh.
    pub(crate) async fn partitions(&self, name: &str, create: bool) -> Result<Vec<i32>, ClientError> {
        if let Some(topic) = self.inner.state.lock().await.topics.get(name)
            && topic.fetched_at.elapsed() < METADATA_MAX_AGE
        {
            return Ok(topic.partitions.keys().copied().collect());
        }
        let topic = self.topic(name, create).await?;
        let mut partitions: Vec<i32> =
            topic.partitions.iter().map(|partition| partition.partition_index).collect();
        partitions.sort_unstable();
        Ok(partitions)
    }

    /// Caches the metadata of `topics` with one request, unless it is fresh. Returns the topics that have an error.
    pub(crate) async fn load_topics(
        &self,
        topics: BTreeSet<&str>,
    ) -> Result<BTreeMap<String, ErrorCode>, ClientError> {
        let outdated: Vec<String> = {
            let state = self.inner.state.lock().await;
            let is_fresh = |name: &str| {
                state.topics.get(name).is_some_and(|topic| topic.fetched_at.elapsed() < METADATA_MAX_AGE)
            };
            topics.into_iter().filter(|name| !is_fresh(name)).map(str::to_owned).collect()
        };
        if outdated.is_empty() {
            return Ok(BTreeMap::new());
        }
        let failed =
            self.refresh(Some(&outdated)).await?.topics.into_iter().filter(|topic| topic.error_code != 0);
        Ok(failed
            .filter_map(|topic| {
                Some((topic.name?.as_str().to_owned(), ErrorCode::from_code(topic.error_code)))
            })
            .collect())
    }

    /// Returns the partition's leader, or `None` if it has none. `is_retry` bypasses the cache.
    pub(crate) async fn leader(
        &self,
        topic: &str,
        partition: i32,
        is_retry: bool,
    ) -> Result<Option<Leader>, ClientError> {
        let known = |state: &State| {
            state
                .topics
                .get(topic)
                .filter(|known| known.fetched_at.elapsed() < METADATA_MAX_AGE)
                .and_then(|known| known.partitions.get(&partition).copied())
        };
        if !is_retry && let Some(leader) = known(&*self.inner.state.lock().await) {
            return Ok(Some(leader).filter(|leader| leader.broker >= 0));
        }
        self.topic(topic, false).await?;
        let found = known(&*self.inner.state.lock().await);
        match found {
            None => Err(ClientError::refused(
                format!("partition {topic}-{partition}"),
                ApiError { code: ErrorCode::UnknownTopicOrPartition, message: None },
            )),
            Some(leader) => Ok(Some(leader).filter(|leader| leader.broker >= 0)),
        }
    }

    /// Waits until each broker has read the requests queued for it, or its connection has failed.
    pub(crate) async fn drain_connections(&self) {
        let connections: Vec<_> = self.inner.state.lock().await.connections.values().cloned().collect();
        for connection in connections {
            // A broker handles the requests of a connection in order.
            let _ = connection.latest_api_versions().await;
        }
    }

    /// Drops a topic from the metadata cache.
    pub(crate) async fn invalidate(&self, topic: &str) {
        self.inner.state.lock().await.topics.remove(topic);
    }
}

/// Exponential backoff, capped at one second.
#[derive(Debug)]
pub(crate) struct Backoff {
    delays: backoff::Backoff,
    started: Instant,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { delays: backoff::Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF), started: Instant::now() }
    }
}

impl Backoff {
    pub(crate) async fn wait(&mut self, client: &Client, cause: impl std::fmt::Display) {
        client.options().on_delay.retrying(self.started.elapsed(), &cause);
        tokio::time::sleep(self.delays.next_delay()).await;
    }
}
