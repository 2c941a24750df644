//! Reads and writes the Secrets of a cluster. They are read by name, and never listed, watched or cached.

use super::objects::name_conflict;
use crate::brokers::Credentials;
use crate::context::{Context, ReconcileError};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::PostParams;
use ottla_operator_core::certificates::{
    Authority, CaChange, CaKind, CertificateError, CertificatesView, SecretView, Signer,
};
use ottla_operator_core::cluster::{Cluster, TlsMode};
use ottla_operator_core::observed::PodView;
use ottla_operator_core::status::{Refusal, RefusalReason};
use ottla_operator_core::{listeners, names, objects};
use std::collections::{BTreeMap, BTreeSet};

/// The observed Secrets of a cluster.
#[derive(Default)]
pub(super) struct Secrets {
    pub view: CertificatesView,
    /// The metadata of the operator's own Secrets by name, whose versions are preconditions for writing them.
    owned: BTreeMap<String, ObjectMeta>,
}

/// A Secret that is foreign or damaged is reported and never overwritten, since it may hold the only key of a
/// CA.
pub(super) async fn observe(
    context: &Context,
    cluster: &Cluster,
) -> Result<Result<Secrets, Refusal>, ReconcileError> {
    let name = cluster.name_any();
    let api = context.api::<Secret>(cluster);
    let own = [names::cluster_ca(&name), names::clients_ca(&name), names::broker_tls(&name)];
    let mounted: BTreeSet<String> =
        listeners::secret_mounts(cluster, TlsMode::Require).into_iter().map(|mount| mount.secret).collect();
    let mut secrets = Secrets::default();
    for secret_name in own.iter().chain(&mounted).collect::<BTreeSet<_>>() {
        let Some(secret) = api.get_opt(secret_name).await? else { continue };
        if mounted.contains(secret_name) {
            secrets.view.mounted.insert(secret_name.clone(), SecretView::new(&secret));
        }
        if !own.contains(secret_name) {
            continue;
        }
        if !objects::is_managed(&secret.metadata, cluster) {
            return Ok(Err(name_conflict("Secret", secret_name)));
        }
        if let Some(kind) = CaKind::ALL.into_iter().find(|kind| kind.secret_name(&name) == *secret_name) {
            let owner = secret.owner_references().iter().find(|owner| owner.controller == Some(true));
            if owner != objects::volume_owner(cluster).as_ref() || is_prunable(&secret, cluster) {
                secrets.view.misowned.insert(kind);
            }
            match (Authority::from_secret(&secret), kind) {
                (Ok(authority), CaKind::Cluster) => secrets.view.cluster_ca = Some(authority),
                (Ok(authority), CaKind::Clients) => secrets.view.clients_ca = Some(authority),
                (Err(error), _) => {
                    let message = format!(
                        "Secret {secret_name}: {error}; restore it, or delete it and then request a new CA"
                    );
                    return Ok(Err(RefusalReason::InvalidCertificate.with(message)));
                }
            }
        }
        secrets.owned.insert(secret_name.clone(), secret.metadata);
    }
    for kind in CaKind::ALL {
        let Some(name) = &kind.spec(cluster).secret_name else { continue };
        secrets.view.provided.extend(api.get_opt(name).await?.map(|it| (kind, Signer::from_secret(&it))));
    }
    let published = context.api::<ConfigMap>(cluster).get_opt(&names::ca_bundle(&name)).await?;
    secrets.view.published = published.and_then(|it| it.data).unwrap_or_default();
    Ok(Ok(secrets))
}

/// True if the Secret has the label that earlier releases gave it.
fn is_prunable(secret: &Secret, cluster: &Cluster) -> bool {
    secret.labels().get(names::INSTANCE_LABEL) == Some(&cluster.name_any())
}

/// Connects to each ready broker with a certificate of the newest CA, and records the one that it presents.
pub(super) async fn probe(
    context: &Context,
    cluster: &Cluster,
    pods: &BTreeMap<i32, PodView>,
    view: &mut CertificatesView,
) {
    let Some(authority) = &view.cluster_ca else { return };
    let (name, namespace) = (&cluster.name_any(), &cluster.namespace().unwrap_or_default());
    let issued = authority.issue_for_probe(Timestamp::now()).map_err(|error| error.to_string());
    let credentials = &issued.and_then(|issued| Credentials::new(namespace, name, authority, &issued));
    let ready = pods.iter().filter(|(_, pod)| pod.is_ready && pod.inter_broker.mode != TlsMode::Disabled);
    let probes = ready.map(|(&broker, _)| async move {
        let presented = match credentials.clone() {
            Ok(credentials) => context.connector.probe(cluster.broker_address(broker), credentials).await,
            Err(error) => Err(error),
        };
        (broker, presented)
    });
    view.presented = join_all(probes).await.into_iter().collect();
}

impl Secrets {
    pub(super) async fn advance_ca(
        &self,
        context: &Context,
        cluster: &Cluster,
        kind: CaKind,
        now: Timestamp,
    ) -> Result<(), ReconcileError> {
        let (authority, change) = self.view.advance(cluster, kind, now).map_err(failure)?;
        self.write(context, authority.to_secret(cluster, kind)).await?;
        let (reason, note) = match change {
            CaChange::Created => ("CaCreated", "stored a new CA"),
            CaChange::NewTrusted => ("CaRotationStarted", "a new CA is trusted but does not sign yet"),
            CaChange::NewWithdrawn => ("CaRotationCancelled", "the new CA is no longer trusted"),
            CaChange::NewSigns => {
                ("CaSwitched", "the new CA signs certificates, and the old one is still trusted")
            }
            CaChange::OldRetired => ("CaRotationCompleted", "the old CA is no longer trusted"),
        };
        let note = format!("Secret {}: {note}", kind.secret_name(&cluster.name_any()));
        context.events.normal(cluster, reason, &note).await;
        Ok(())
    }

    pub(super) async fn set_owner(
        &self,
        context: &Context,
        cluster: &Cluster,
        kind: CaKind,
    ) -> Result<(), ReconcileError> {
        let authority = self.view.authority(kind).ok_or_else(|| failure(CertificateError::Missing))?;
        self.write(context, authority.to_secret(cluster, kind)).await
    }

    pub(super) async fn issue_for_brokers(
        &self,
        context: &Context,
        cluster: &Cluster,
        hosts: &BTreeSet<String>,
    ) -> Result<(), ReconcileError> {
        let secret = self.view.issue_for_brokers(cluster, hosts, Timestamp::now()).map_err(failure)?;
        let note = format!("Secret {}: issued a certificate for the brokers", secret.name_any());
        self.write(context, secret).await?;
        context.events.normal(cluster, "CertificateIssued", &note).await;
        Ok(())
    }

    /// Fails with a conflict if the Secret was created or changed after it was observed.
    async fn write(&self, context: &Context, mut secret: Secret) -> Result<(), ReconcileError> {
        let (api, name) = (context.api::<Secret>(&secret), secret.name_any());
        let params = PostParams { field_manager: Some(names::MANAGER.to_owned()), dry_run: false };
        let Some(existing) = self.owned.get(&name) else {
            return context.write("Secret", api.create(&params, &secret)).await.map(drop);
        };
        let keeps_instance = secret.labels().contains_key(names::INSTANCE_LABEL);
        secret.metadata =
            ObjectMeta { owner_references: secret.metadata.owner_references, ..existing.clone() };
        if !keeps_instance {
            secret.labels_mut().remove(names::INSTANCE_LABEL);
        }
        context.write("Secret", api.replace(&name, &params, &secret)).await.map(drop)
    }
}

fn failure(error: CertificateError) -> ReconcileError {
    ReconcileError::Brokers(error.to_string())
}
