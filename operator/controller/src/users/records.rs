//! Reads and writes the ConfigMaps that record what Users manage, and applies revocations.

use super::observe::Observation;
use crate::context::{Context, ReconcileError, ignore_not_found};
use crate::dependents::{Failures, Snapshot, concurrently, list_pages};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams};
use ottla_operator_core::dependent::{Dependent, is_plain_name};
use ottla_operator_core::names;
use ottla_operator_core::user::User;
use ottla_operator_core::users::{self, Record, RecordChange, Records};
use std::collections::HashSet;

/// The records of one Cluster.
#[derive(Clone, Copy)]
pub(super) struct RecordStore<'a> {
    pub context: &'a Context,
    pub namespace: &'a str,
    pub cluster: &'a str,
}

impl RecordStore<'_> {
    fn api(self) -> Api<ConfigMap> {
        Api::namespaced(self.context.client.clone(), self.namespace)
    }

    pub(super) async fn read(self, users: &Snapshot<User>) -> Result<Records, ReconcileError> {
        if !(users.is_complete(self.namespace)
            && is_plain_name(self.namespace)
            && is_plain_name(self.cluster))
        {
            return Ok(Records::default());
        }
        let params = ListParams::default().labels(&Record::selector(self.cluster));
        Ok(list_pages(&self.api(), params, |map| Record::from_config_map(&map, self.cluster))
            .await?
            .into_iter()
            .collect())
    }

    pub(super) async fn write(self, change: RecordChange) -> Result<(), ReconcileError> {
        let (api, what) = (self.api(), "user record");
        match change {
            RecordChange::Store(record) => {
                let (params, patch) = (
                    PatchParams::apply(names::MANAGER).force(),
                    Patch::Apply(record.to_config_map(self.cluster)),
                );
                self.context
                    .write(what, api.patch(&record.object_name(self.cluster), &params, &patch))
                    .await
                    .map(drop)
            }
            RecordChange::Delete(record) => {
                let (name, params) = (record.object_name(self.cluster), DeleteParams::default());
                ignore_not_found(self.context.write(what, api.delete(&name, &params)).await).map(drop)
            }
        }
    }

    /// Notes in the records of teams whether their Users still exist, for the time when the brokers return.
    pub(super) async fn mark_orphans(
        self,
        records: &Records,
        users: &Snapshot<User>,
        failures: &mut Failures,
    ) {
        let is_orphaned = orphan_test(users);
        let mut writes = Vec::new();
        for record in records.iter().filter(|record| record.namespace != self.namespace) {
            if is_orphaned(record) != record.is_orphaned {
                writes.push(self.write(RecordChange::Store(Record {
                    is_orphaned: !record.is_orphaned,
                    ..record.clone()
                })));
            }
        }
        for result in concurrently(writes).await {
            failures.keep(result);
        }
    }

    /// Returns true if a record has changed, which outdates `records` and `observation`.
    pub(super) async fn revoke(
        self,
        records: &Records,
        users: &Snapshot<User>,
        observation: &Observation,
        failures: &mut Failures,
    ) -> Result<bool, ReconcileError> {
        let mut revocations = users::revocations(records, &observation.view, orphan_test(users));
        let changes: Vec<_> =
            revocations.iter().map(|it| it.changes.clone()).filter(|it| !it.is_empty()).collect();
        if !changes.is_empty() {
            let refused =
                self.context.write("revoke access", observation.admin.alter_access(changes)).await?;
            revocations.retain(|it| !refused.contains_key(&it.changes.user));
            for (user, why) in refused {
                failures.keep::<()>(Err(format!("cannot revoke the access of User:{user}: {why}").into()));
            }
        }
        let mut writes = Vec::new();
        for revocation in revocations {
            if !revocation.changes.is_empty() {
                let (namespace, cluster, user) = (self.namespace, self.cluster, &revocation.changes.user);
                tracing::info!(namespace, cluster, user, "revoked access whose User or admission is gone");
            }
            writes.push(self.write(revocation.record));
        }
        Ok(concurrently(writes).await.into_iter().filter_map(|result| failures.keep(result)).count() > 0)
    }
}

/// Tells whether the User of a record is known not to exist. A record is written only for a cached User, so the
/// cache cannot lag behind it.
fn orphan_test(users: &Snapshot<User>) -> impl Fn(&Record) -> bool {
    let present: HashSet<String> = users.resources.iter().map(|user| user.qualified_name()).collect();
    move |record| {
        let is_known = users.is_complete(&record.namespace) || record.is_orphaned;
        is_known && !present.contains(&format!("{}/{}", record.namespace, record.name))
    }
}
