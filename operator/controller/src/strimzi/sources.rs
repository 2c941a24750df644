//! Writes the counterpart, the Secret and the status of each KafkaTopic and KafkaUser.

use super::api::{self, Scope};
use crate::context::{Context, ReconcileError, ignore_not_found};
use crate::dependents::{concurrently, read_cluster};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions,
};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::decoding::Lenient;
use ottla_operator_core::names;
use ottla_operator_core::strimzi::{
    self, Claim, Decision, DeletionStep, Kind, Managers, State, UserDefinition,
};
use serde_json::Value;
use std::collections::BTreeMap;

/// Bounds the memory of pending requests, and the time for which the other controllers wait.
const BATCH_SIZE: usize = 64;

/// An error of one source does not stop the others.
pub(super) async fn serve(
    context: &Context,
    scope: Scope<'_>,
    kind: Kind,
    clusters: &[&Cluster],
    managers: &Managers,
) -> Result<(), ReconcileError> {
    // A source whose label was removed must still lose its finalizer.
    let Some((resource, sources)) = api::list_strimzi(context, scope, kind.of_source()).await? else {
        return Ok(());
    };
    let definition = match kind {
        Kind::User if !clusters.is_empty() => api::read_user_definition(context).await,
        _ => Ok(None),
    };
    // Without the definition, the sources are still served, and revocations wait.
    let (definition, mut first_error) = match definition {
        Ok(definition) => (definition, None),
        Err(error) => (None, Some(error)),
    };
    let definition = definition.as_ref();
    let counterparts = api::list(context, scope, &api::of_ottla(kind.of_counterpart()), "").await?;
    let by_name: BTreeMap<_, _> = counterparts.iter().map(|it| (name_of(it), it)).collect();
    for batch in sources.chunks(BATCH_SIZE) {
        let mut requests = Vec::new();
        for source in batch {
            let existing = by_name.get(&name_of(source)).copied();
            let claim = strimzi::claim(source, existing, clusters, managers);
            let deletion = strimzi::deletion_step(kind, source, existing, &claim, &sources);
            requests.push(
                Pair { context, kind, resource: &resource, source, existing, definition }
                    .reconcile(claim, deletion),
            );
        }
        // A conflict comes with a change, and so with another pass.
        let mut errors = concurrently(requests).await.into_iter().filter_map(Result::err);
        first_error = first_error.or(errors.find(|error| !error.is_conflict()));
        tokio::task::yield_now().await;
    }
    if let Some(definition) = definition {
        let sources: BTreeMap<_, _> = sources.iter().map(|it| (name_of(it), it)).collect();
        for (name, user) in by_name {
            let source = sources.get(&name).copied();
            let Some((step, claim)) = definition.revocation(user, source, clusters, managers) else {
                continue;
            };
            tracing::info!(namespace = name.0, name = name.1, "the KafkaUser was deleted, ending its access");
            // The User stands in for its source, which had the same name.
            let pair = Pair {
                context,
                kind,
                resource: &resource,
                source: user,
                existing: Some(user),
                definition: None,
            };
            first_error =
                first_error.or(pair.take(step, &claim).await.err().filter(|error| !error.is_conflict()));
        }
    }
    first_error.map_or(Ok(()), Err)
}

fn name_of(object: &DynamicObject) -> (Option<String>, String) {
    (object.namespace(), object.name_any())
}

struct Pair<'a> {
    context: &'a Context,
    kind: Kind,
    /// The kind and version of the source.
    resource: &'a ApiResource,
    source: &'a DynamicObject,
    existing: Option<&'a DynamicObject>,
    /// `None` for a KafkaTopic.
    definition: Option<&'a UserDefinition>,
}

impl Pair<'_> {
    async fn reconcile(self, claim: Claim<'_>, deletion: Option<DeletionStep>) -> Result<(), ReconcileError> {
        if let (Claim::Served(..), Some(existing)) = (&claim, self.existing) {
            self.record_definition(existing).await?;
        }
        if let Some(step) = deletion {
            self.take(step, &claim).await?;
        }
        let decision = match claim {
            Claim::Foreign => return Ok(()),
            Claim::Contested => Decision::Leave(State::failed(
                "ResourceConflict",
                "several Clusters have this spec.strimzi.cluster",
            )),
            Claim::Served(cluster, strimzi) => {
                strimzi::decide(self.kind, self.source, self.existing, cluster, strimzi)
            }
        };
        match decision {
            Decision::Leave(state) => self.report(None, &state, &[]).await?,
            Decision::Serve { .. } if self.source.metadata.deletion_timestamp.is_some() => {}
            Decision::Serve { changed, warnings } => match self.apply(changed, &warnings).await {
                Err(error) if error.is_refusal() => {
                    self.report(None, &State::failed("NotSupported", error.to_string()), &[]).await?
                }
                applied => applied?,
            },
        }
        Ok(())
    }

    fn api(&self, resource: &ApiResource) -> Api<Lenient<DynamicObject>> {
        api::api(self.context, self.source.metadata.namespace.as_deref(), resource)
    }

    /// Patches the source or its counterpart, which have the same name.
    async fn patch(
        &self,
        resource: &ApiResource,
        patch: Patch<Value>,
    ) -> Result<Option<DynamicObject>, ReconcileError> {
        let params =
            PatchParams { force: matches!(patch, Patch::Apply(_)), ..PatchParams::apply(names::MANAGER) };
        let written = self
            .context
            .write(&resource.kind, self.api(resource).patch(&self.source.name_any(), &params, &patch))
            .await;
        Ok(ignore_not_found(written)?.map(|Lenient(object)| object))
    }

    async fn apply(&self, changed: Option<Value>, warnings: &[String]) -> Result<(), ReconcileError> {
        let written = match changed {
            Some(changed) => {
                self.patch(&api::of_ottla(self.kind.of_counterpart()), Patch::Apply(changed)).await?
            }
            None => None,
        };
        let Some(counterpart) = written.as_ref().or(self.existing) else { return Ok(()) };
        if self.existing.is_none() {
            self.record_definition(counterpart).await?;
        }
        // The User reports a conflict until it has seen the adopted Secret.
        if self.adopt_secret(counterpart).await? {
            return Ok(());
        }
        self.report(Some(counterpart), &State::of(counterpart), warnings).await
    }

    async fn record_definition(&self, user: &DynamicObject) -> Result<(), ReconcileError> {
        let Some(patch) = self.definition.and_then(|definition| definition.record_in(user)) else {
            return Ok(());
        };
        self.patch(&api::of_ottla(self.kind.of_counterpart()), Patch::Merge(patch)).await.map(drop)
    }

    async fn adopt_secret(&self, user: &DynamicObject) -> Result<bool, ReconcileError> {
        let Some(name) = strimzi::awaited_secret(user) else { return Ok(false) };
        let secrets = self.context.api::<Secret>(user);
        let adopted =
            secrets.get_opt(name).await?.and_then(|secret| strimzi::adopt_user_secret(secret, user));
        let Some(secret) = adopted else { return Ok(false) };
        self.context.write("Secret", secrets.replace(name, &PostParams::default(), &secret)).await?;
        Ok(true)
    }

    async fn report(
        &self,
        served: Option<&DynamicObject>,
        state: &State,
        warnings: &[String],
    ) -> Result<(), ReconcileError> {
        let changed =
            strimzi::source_status(self.kind, self.source, served, state, warnings, Timestamp::now());
        let Some(patch) = changed.map(Patch::Merge) else { return Ok(()) };
        let api = self.api(self.resource);
        let name = self.source.name_any();
        ignore_not_found(
            self.context.write("status", api.patch_status(&name, &PatchParams::default(), &patch)).await,
        )
        .map(drop)
    }

    async fn take(&self, step: DeletionStep, claim: &Claim<'_>) -> Result<(), ReconcileError> {
        let counterparts = api::of_ottla(self.kind.of_counterpart());
        match step {
            DeletionStep::PatchSource(patch) => {
                self.patch(self.resource, Patch::Merge(patch)).await.map(drop)
            }
            DeletionStep::PatchCounterpart(patch) => {
                self.patch(&counterparts, Patch::Merge(patch)).await.map(drop)
            }
            DeletionStep::DeleteCounterpart => self.delete(&counterparts, claim).await,
        }
    }

    async fn delete(&self, resource: &ApiResource, claim: &Claim<'_>) -> Result<(), ReconcileError> {
        let (Claim::Served(cluster, _), Some(counterpart)) = (claim, self.existing) else { return Ok(()) };
        // The Cluster was read before the source, so its policy may have changed before the source was deleted.
        let namespace = cluster.namespace().unwrap_or_default();
        let latest = read_cluster(&self.context.client, &namespace, &cluster.name_any()).await?;
        if latest.is_none_or(|latest| latest.metadata.generation != cluster.metadata.generation) {
            return Ok(());
        }
        let unchanged =
            Preconditions { uid: counterpart.uid(), resource_version: counterpart.resource_version() };
        let params = DeleteParams::default().preconditions(unchanged);
        let deleted = self
            .context
            .write(&resource.kind, self.api(resource).delete(&counterpart.name_any(), &params))
            .await;
        ignore_not_found(deleted).map(drop)
    }
}
