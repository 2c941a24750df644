//! Reads the brokers' access control state and the Secrets for all Users of a cluster, with few requests.

use crate::brokers::{self, Brokers};
use crate::context::{Context, ReconcileError};
use crate::dependents::{concurrently, lenient, list_pages};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use ottla_operator_core::certificates::Authority;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::decoding::Lenient;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::names;
use ottla_operator_core::teams::Admission;
use ottla_operator_core::user::User;
use ottla_operator_core::users::{
    MAX_PASSWORD_BYTES, SECRET_SELECTOR, UsersView, cluster_id, cluster_of_secret, uses_access_keys,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) struct Observation {
    pub view: UsersView,
    pub admin: Arc<dyn Brokers>,
}

pub(super) async fn observe(
    context: &Context,
    cluster: Cluster,
    users: &[&User],
) -> Result<Observation, String> {
    let admin = brokers::connect(context, &cluster, super::PURPOSE).await?;
    let access = admin.describe_access(uses_access_keys(&cluster)).await?;
    cluster_id(&cluster).ok_or("the cluster has no id yet")?;
    let name = cluster.name_any();
    let read = async {
        let bundle = context.api::<ConfigMap>(&cluster).get_opt(&names::ca_bundle(&name)).await?;
        let clients_ca = context.api::<Secret>(&cluster).get_opt(&names::clients_ca(&name)).await?;
        Ok::<_, ReconcileError>((bundle, clients_ca, read_secrets(context, &cluster, users).await))
    };
    let (bundle, clients_ca, secrets) = read.await.map_err(|error| error.to_string())?;
    // Only the Users with certificates need the CA, so the others are still reconciled.
    let clients_ca = clients_ca.and_then(|secret| {
        Authority::from_secret(&secret)
            .inspect_err(
                |error| tracing::warn!(%error, cluster = name, "the Secret of the clients CA is unusable"),
            )
            .ok()
    });
    let view = UsersView {
        access,
        secrets,
        ca_bundles: bundle.and_then(|bundle| bundle.data).unwrap_or_default(),
        clients_ca,
        cluster,
        now: Timestamp::now(),
    };
    Ok(Observation { view, admin })
}

type Secrets = BTreeMap<(String, String), Result<Secret, String>>;

/// Reads the Secrets that the Users of admitted namespaces name.
async fn read_secrets(context: &Context, cluster: &Cluster, users: &[&User]) -> Secrets {
    let mut wanted: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for user in users.iter().filter(|user| Admission::of(&cluster.spec.teams, **user).is_ok()) {
        let names = wanted.entry(user.own_namespace()).or_default();
        names.insert(user.secret_name());
        names.extend(user.password_from().map(|source| source.name.as_str()));
    }
    let reads = wanted.iter().map(|(namespace, names)| read_namespace(context, cluster, namespace, names));
    let mut secrets = Secrets::new();
    for (result, (namespace, names)) in concurrently(reads.collect()).await.into_iter().zip(&wanted) {
        let key = |name: &str| ((*namespace).to_owned(), name.to_owned());
        match result {
            Ok(found) => secrets.extend(found.into_iter().map(|(name, secret)| (key(&name), secret))),
            Err(error) => secrets.extend(names.iter().map(|name| (key(name), Err(error.to_string())))),
        }
    }
    secrets
}

/// Lists the Users' own Secrets, and then reads the other ones that they name.
async fn read_namespace(
    context: &Context,
    cluster: &Cluster,
    namespace: &str,
    names: &BTreeSet<&str>,
) -> Result<BTreeMap<String, Result<Secret, String>>, ReconcileError> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let selector = format!("{SECRET_SELECTOR},{}={}", names::CLUSTER_LABEL, cluster.name_any());
    let keyed = |secret: Secret| names.contains(&*secret.name_any()).then(|| (secret.name_any(), Ok(secret)));
    let mut secrets =
        BTreeMap::from_iter(list_pages(&api, ListParams::default().labels(&selector), keyed).await?);
    let others: Vec<_> = names.iter().filter(|name| !secrets.contains_key(**name)).collect();
    let reads = concurrently(others.iter().map(|name| read_foreign(&api, name)).collect()).await;
    for (&name, read) in others.into_iter().zip(reads) {
        secrets
            .extend(read.map_err(|error| error.to_string()).transpose().map(|read| (name.to_owned(), read)));
    }
    Ok(secrets)
}

/// Such a Secret is never written, so a value needs only enough bytes to be refused as a password.
async fn read_foreign(api: &Api<Secret>, name: &str) -> Result<Option<Secret>, ReconcileError> {
    let Some(Lenient(mut secret)) = lenient(api).get_opt(name).await? else { return Ok(None) };
    if cluster_of_secret(&secret.metadata).is_none() {
        for value in secret.data.iter_mut().flat_map(BTreeMap::values_mut) {
            value.0.truncate(MAX_PASSWORD_BYTES + 1);
            value.0.shrink_to_fit();
        }
    }
    Ok(Some(secret))
}
