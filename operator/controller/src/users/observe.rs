//! Reads the brokers' access control state and the Secrets for all Users of a cluster, with few requests.

use crate::brokers::{self, Brokers};
use crate::context::{Context, ReconcileError};
use crate::dependents::concurrently;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::ListParams;
use ottla_operator_core::certificates::{Authority, CA_CERTIFICATE};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::names;
use ottla_operator_core::user::User;
use ottla_operator_core::users::{SECRET_SELECTOR, UsersView};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Keeps each response of the API server to a few megabytes.
const SECRETS_PER_PAGE: u32 = 500;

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
    let access = admin.describe_access().await?;
    let name = cluster.name_any();
    let read = async {
        let bundle = context.api::<ConfigMap>(&cluster).get_opt(&names::ca_bundle(&name)).await?;
        let clients_ca = context.api::<Secret>(&cluster).get_opt(&names::clients_ca(&name)).await?;
        Ok::<_, ReconcileError>((bundle, clients_ca, read_secrets(context, &cluster, users).await?))
    };
    let (bundle, clients_ca, secrets) = read.await.map_err(|error| error.to_string())?;
    let view = UsersView {
        access,
        secrets,
        ca_bundle: bundle.and_then(|bundle| bundle.data?.remove(CA_CERTIFICATE)),
        clients_ca: clients_ca.and_then(|secret| Authority::from_secret(&secret).ok()),
        cluster,
        now: Timestamp::now(),
    };
    Ok(Observation { view, admin })
}

/// Lists the Users' own Secrets, and then reads the other ones that they name.
async fn read_secrets(
    context: &Context,
    cluster: &Cluster,
    users: &[&User],
) -> Result<BTreeMap<String, Secret>, ReconcileError> {
    let api = context.api::<Secret>(cluster);
    let keyed = |mut secret: Secret| {
        secret.metadata.managed_fields = None;
        (secret.name_any(), secret)
    };
    let mut secrets = BTreeMap::new();
    let selector = format!("{SECRET_SELECTOR},{}={}", names::CLUSTER_LABEL, cluster.name_any());
    let mut params = ListParams::default().labels(&selector).limit(SECRETS_PER_PAGE);
    loop {
        let page = api.list(&params).await?;
        secrets.extend(page.items.into_iter().map(keyed));
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            break;
        }
    }
    let mut others = BTreeSet::new();
    for user in users {
        others.insert(user.secret_name());
        others.extend(user.password_from().map(|source| source.name.as_str()));
    }
    others.retain(|name| !secrets.contains_key(*name));
    for secret in concurrently(others.into_iter().map(|name| api.get_opt(name)).collect()).await {
        secrets.extend(secret?.map(keyed));
    }
    Ok(secrets)
}
