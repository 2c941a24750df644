//! The certificate with which the operator connects to a cluster's inter-broker listener.
//!
//! The operator signs it with the cluster CA and keeps it only in memory.

use super::{Brokers, Target};
use crate::context::{Context, key, kube_message};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, ResourceExt};
use ottla_operator_core::certificates::{Authority, IssuedCertificate, SecretView};
use ottla_operator_core::cluster::{Cluster, TlsMode};
use ottla_operator_core::names;
use ottla_security::tls::{ClientTls, TlsSettings};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The number of brokers that a client tries to bootstrap from.
const BOOTSTRAP_BROKERS: usize = 10;

/// A client certificate and the CAs that verify the brokers.
#[derive(Debug, Clone)]
pub struct Credentials {
    /// The [`Authority::version`] that issued them, or else the brokers' certificate.
    version: String,
    pub(super) tls: ClientTls,
}

impl PartialEq for Credentials {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version
    }
}

impl Credentials {
    pub(crate) fn new(
        namespace: &str,
        cluster: &str,
        authority: &Authority,
        issued: &IssuedCertificate,
    ) -> Result<Self, String> {
        let tls = Self::client_tls(namespace, cluster, &authority.bundle(), issued)?;
        Ok(Self { version: authority.version(), tls })
    }

    /// The brokers' own certificate, which has the same rights as the operator's.
    fn of_brokers(namespace: &str, cluster: &str, secret: &Secret) -> Result<Self, String> {
        let SecretView { identity, ca_pem, .. } = SecretView::new(secret);
        let issued = identity.ok_or("neither the cluster CA nor the brokers' certificate is usable")?;
        let tls = Self::client_tls(namespace, cluster, &ca_pem, &issued)?;
        Ok(Self { version: issued.certificate_pem, tls })
    }

    fn client_tls(
        namespace: &str,
        cluster: &str,
        trusted_pem: &str,
        issued: &IssuedCertificate,
    ) -> Result<ClientTls, String> {
        let identity = (issued.certificate_pem.as_bytes(), issued.key_pem.as_bytes());
        // The brokers of a deleted Cluster have no DNS names, and are reached at the addresses of their pods.
        let name = names::service_host(&names::headless(cluster), namespace);
        let settings = TlsSettings::from_pem(trusted_pem.as_bytes(), Some(identity));
        let tls = settings.and_then(|settings| ClientTls::load(&settings.with_name_for_addresses(&name)));
        tls.map_err(|error| error.to_string())
    }
}

/// The latest credentials by cluster key. They outlive the Secrets of a deleted Cluster, whose brokers still
/// need their permits to stop.
#[derive(Debug, Default)]
pub struct CredentialCache(Mutex<HashMap<String, Credentials>>);

impl CredentialCache {
    fn entries(&self) -> MutexGuard<'_, HashMap<String, Credentials>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns credentials from `authority`, or the latest ones if the CA is missing.
    pub(crate) fn get(
        &self,
        namespace: &str,
        cluster: &str,
        authority: Option<&Authority>,
    ) -> Result<Credentials, String> {
        let key = key(namespace, cluster);
        let cached = self.entries().get(&key).cloned();
        let Some(authority) = authority else {
            return cached.ok_or_else(|| "the Secret of the cluster CA is missing or unusable".to_owned());
        };
        if let Some(cached) = cached.filter(|cached| cached.version == authority.version()) {
            return Ok(cached);
        }
        let issued = authority.issue_for_operator(Timestamp::now()).map_err(|error| error.to_string())?;
        let credentials = Credentials::new(namespace, cluster, authority, &issued)?;
        self.entries().insert(key, credentials.clone());
        Ok(credentials)
    }

    pub(crate) fn remove(&self, key: &str) {
        self.entries().remove(key);
    }
}

/// Reads the cluster CA and returns credentials from it, or else the latest ones. An operator that has started
/// after the loss of the CA uses those of the brokers.
pub(crate) async fn load(context: &Context, namespace: &str, cluster: &str) -> Result<Credentials, String> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let secret = match secrets.get_opt(&names::cluster_ca(cluster)).await {
        Ok(secret) => secret,
        Err(error) => {
            let unreadable = format!("the Secret of the cluster CA cannot be read: {}", kube_message(&error));
            return context.credentials.get(namespace, cluster, None).map_err(|_| unreadable);
        }
    };
    let authority = secret.and_then(|secret| Authority::from_secret(&secret).ok());
    match context.credentials.get(namespace, cluster, authority.as_ref()) {
        Err(missing) if authority.is_none() => {
            let found = secrets.get_opt(&names::broker_tls(cluster)).await;
            let secret = found.map_err(|error| kube_message(&error))?.ok_or(missing)?;
            Credentials::of_brokers(namespace, cluster, &secret)
        }
        result => result,
    }
}

/// Connects to the brokers in a Cluster's status. The client is cached under `<cluster key>/<purpose>`.
pub(crate) async fn connect(
    context: &Context,
    cluster: &Cluster,
    purpose: &str,
) -> Result<Arc<dyn Brokers>, String> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let brokers = cluster.status.iter().flat_map(|status| &status.brokers);
    let mut known: Vec<_> = brokers
        .filter(|broker| !cluster.spec.is_controller_only(broker.id))
        .map(|broker| (!broker.ready, broker.id))
        .collect();
    if known.is_empty() {
        return Err("the cluster has no broker yet".to_owned());
    }
    known.sort_unstable();
    known.truncate(BOOTSTRAP_BROKERS);
    let addresses = known.into_iter().map(|(_, id)| cluster.broker_address(id)).collect();
    let tls = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
    let credentials = match tls.map(|tls| tls.inter_broker_mode) {
        None | Some(TlsMode::Disabled) => None,
        Some(_) => Some(load(context, &namespace, &name).await?),
    };
    let cluster = key(&namespace, &name);
    context
        .connector
        .connect(&format!("{cluster}/{purpose}"), Target { cluster, addresses, credentials })
        .await
}
