//! Implements [`Connector`] with the Kafka client.

use super::kafka::{KafkaBrokers, text};
use super::{AdminFuture, Brokers, Connector, Credentials, Target};
use crate::context::key;
use futures::FutureExt;
use ottla_client::{Admin, Client, ClientOptions, Connection};
use ottla_operator_core::mirrors::Fence;
use ottla_operator_core::names;
use ottla_security::certificates::CertificateInfo;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// This is short because a dead node does not refuse connections, and the next address should be tried soon.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Bounds a single request as well as its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for one broker to find that it has no quorum, and for another to confirm its metadata.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(6);

/// Caches one admin client per key, and replaces it when its target changes.
#[derive(Debug, Default)]
pub struct KafkaConnector {
    clients: Mutex<HashMap<String, (Target, Admin)>>,
}

impl KafkaConnector {
    fn clients(&self) -> MutexGuard<'_, HashMap<String, (Target, Admin)>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connector for KafkaConnector {
    fn connect<'a>(&'a self, key: &'a str, target: Target) -> AdminFuture<'a, Arc<dyn Brokers>> {
        async move {
            let cached =
                self.clients().get(key).filter(|(at, _)| *at == target).map(|(_, admin)| admin.clone());
            if let Some(admin) = cached {
                return Ok(Arc::new(KafkaBrokers { admin }) as Arc<dyn Brokers>);
            }
            let options = options(target.credentials.clone());
            let admin =
                Admin::new(Client::connect(&target.addresses.join(","), options).await.map_err(text)?);
            check_addresses(admin.client(), &target).await?;
            // This moves the client away from a broker that is cut off. If no broker has a quorum, the caller's
            // first request reports that.
            let _ = tokio::time::timeout(CONFIRM_TIMEOUT, Admin::confirmed(admin.client().clone())).await;
            self.clients().insert(key.to_owned(), (target, admin.clone()));
            Ok(Arc::new(KafkaBrokers { admin }) as Arc<dyn Brokers>)
        }
        .boxed()
    }

    fn probe(&self, address: String, credentials: Credentials) -> AdminFuture<'_, String> {
        async move {
            // With TLS 1.3, only the response to ApiVersions proves that the broker accepts the client.
            let connection = Connection::open(&address, &options(Some(credentials))).await.map_err(text)?;
            let presented = CertificateInfo::from_der(connection.peer_certificate().unwrap_or_default());
            presented.map(|certificate| certificate.fingerprint).map_err(|error| error.to_string())
        }
        .boxed()
    }

    fn fence(&self, fence: Fence) -> AdminFuture<'_, ()> {
        super::mirrors::fence(fence).boxed()
    }

    fn forget(&self, key: &str) {
        self.clients().remove(key);
    }
}

/// Brokers that start from copied volumes list the original's brokers until each has registered again or is
/// fenced. A client that followed those addresses would change the original cluster.
async fn check_addresses(client: &Client, target: &Target) -> Result<(), String> {
    let is_foreign = |(name, namespace)| key(namespace, name) != target.cluster;
    let brokers = client.refresh(Some(&[])).await.map_err(text)?.brokers;
    match brokers.iter().find(|one| names::cluster_of(&one.host).is_some_and(is_foreign)) {
        Some(one) => Err(format!("broker {} is still registered at {}", *one.node_id, one.host.as_str())),
        None => Ok(()),
    }
}

fn options(credentials: Option<Credentials>) -> ClientOptions {
    ClientOptions {
        client_id: "ottla-operator".to_owned(),
        connect_timeout: CONNECT_TIMEOUT,
        request_timeout: REQUEST_TIMEOUT,
        retry_timeout: REQUEST_TIMEOUT,
        tls: credentials.map(|credentials| credentials.tls),
        ..ClientOptions::default()
    }
}
