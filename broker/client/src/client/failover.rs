//! Moves a client away from a broker that accepts connections but does not respond, or whose metadata is stale.

use super::Client;
use crate::connection::Connection;
use crate::error::ClientError;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The time for which one broker is awaited before another is tried as well.
const HEAD_START: Duration = Duration::from_secs(1);
/// A broker that takes longer to respond on a new connection counts as hung.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// The bootstrap addresses, followed by those of the other known brokers.
    pub(crate) async fn addresses(&self) -> Vec<String> {
        let (bootstrap, state) = (&self.inner.bootstrap, self.inner.state.lock().await);
        let others = state.brokers.values().filter(|address| !bootstrap.contains(address));
        bootstrap.iter().chain(others).cloned().collect()
    }

    /// Makes `connection` the source of metadata, and drops the topics that another broker has described.
    pub(crate) async fn prefer(&self, connection: Connection) {
        let mut state = self.inner.state.lock().await;
        state.first = Some(connection);
        state.topics.clear();
    }

    /// Connects to the first of `addresses` that responds. Each has a head start over the next.
    pub(super) async fn dial_any(&self, addresses: Vec<String>) -> Result<Connection, ClientError> {
        let (mut rest, mut attempts, mut errors) = (addresses.into_iter(), JoinSet::new(), Vec::new());
        loop {
            if let Some(address) = rest.next() {
                let client = self.clone();
                attempts.spawn(async move { client.open(&address).await });
            }
            match timeout(HEAD_START, attempts.join_next()).await {
                Ok(Some(Ok(Ok(connection)))) => return Ok(connection),
                Ok(Some(Ok(Err(error)))) => errors.push(error),
                Ok(None) => break,
                Ok(Some(Err(_))) | Err(_) => {}
            }
        }
        // For a new client, a rejected login or certificate is the cause, however many addresses it has.
        if self.inner.state.lock().await.first.is_none()
            && let Some(rejection) = errors
                .iter()
                .find(|error| matches!(error, ClientError::Tls { .. } | ClientError::Authentication { .. }))
        {
            return Err(rejection.clone());
        }
        Err(match &errors[..] {
            [only] => only.clone(),
            all => ClientError::NoBroker { tried: all.iter().map(ToString::to_string).collect() },
        })
    }

    /// Repeats a request whose connection was closed. A broker with a hung disk or stale metadata closes every
    /// connection on which it is asked, so each other address is then tried once.
    pub(super) async fn fetch_metadata_again(
        &self,
        request: MetadataRequest,
    ) -> Result<MetadataResponse, ClientError> {
        let mut connection = self.any().await?;
        let mut untried = self.addresses().await;
        loop {
            let closed = match connection.send(request.clone()).await {
                Err(closed @ ClientError::Closed { .. }) => closed,
                answered => return answered,
            };
            untried.retain(|address| address != connection.address());
            connection = self.dial_any(untried.clone()).await.map_err(|_| closed)?;
            self.prefer(connection.clone()).await;
        }
    }

    async fn dial_other(&self, address: &str) -> Option<Connection> {
        let mut others = self.addresses().await;
        others.retain(|known| known != address);
        timeout(2 * PROBE_TIMEOUT, self.dial_any(others)).await.ok()?.ok()
    }

    /// Awaits `work`, which depends on the broker at `address`. Fails with a timeout as soon as that broker hangs
    /// and the cluster has another controller. A controller that is merely slow keeps its request, because a
    /// second attempt would find the change already applied.
    pub(crate) async fn unless_hung<T>(
        &self,
        address: &str,
        work: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        self.unless_abandoned(address, work, Box::pin(self.until_replaced(address))).await
    }

    /// Like [`Client::unless_hung`], but fails as soon as that broker hangs while any other responds.
    pub(crate) async fn unless_silent<T>(
        &self,
        address: &str,
        work: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        self.unless_abandoned(address, work, Box::pin(self.until_silent(address))).await
    }

    pub(crate) async fn broker_unless_silent(&self, id: i32) -> Result<Connection, ClientError> {
        let address = self.inner.state.lock().await.brokers.get(&id).cloned();
        match address {
            Some(address) => self.unless_silent(&address, self.broker(id)).await,
            None => self.broker(id).await,
        }
    }

    /// If `alternative` ends first, the client continues with its connection.
    async fn unless_abandoned<T>(
        &self,
        address: &str,
        work: impl Future<Output = Result<T, ClientError>>,
        alternative: impl Future<Output = Connection>,
    ) -> Result<T, ClientError> {
        let started = Instant::now();
        let other = tokio::select! {
            biased;
            result = work => return result,
            other = alternative => other,
        };
        self.inner.state.lock().await.connections.retain(|_, open| open.address() != address);
        self.prefer(other).await;
        Err(ClientError::TimedOut {
            address: address.to_owned(),
            what: "any request".to_owned(),
            after: started.elapsed(),
        })
    }

    /// Returns a connection to another broker once the one at `address` hangs.
    async fn until_silent(&self, address: &str) -> Connection {
        loop {
            sleep(HEAD_START).await;
            if timeout(PROBE_TIMEOUT, self.open(address)).await.is_err()
                && let Some(other) = self.dial_other(address).await
            {
                return other;
            }
        }
    }

    /// Returns a connection to a broker that does not take the hung one for the controller.
    async fn until_replaced(&self, address: &str) -> Connection {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        loop {
            let other = self.until_silent(address).await;
            if let Ok(Ok(metadata)) = timeout(PROBE_TIMEOUT, other.send(request.clone())).await {
                self.update_cache(&metadata).await;
                let state = self.inner.state.lock().await;
                if state.brokers.get(&*metadata.controller_id).is_some_and(|controller| controller != address)
                {
                    return other;
                }
            }
        }
    }
}
