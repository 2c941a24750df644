//! The admission webhook that refuses an unsafe `helm rollback`. It sends only reads and dry runs.
//!
//! Helm starts a rollback by creating a Secret with the whole target revision. Refusing that Secret is the
//! only way to stop the rollback without locking the release, and needs nothing from the target's chart.

mod revision;
mod server;

pub(crate) use server::serve;

use super::kinds;
use super::rollback::Rehearsal;
use crate::context::{ReconcileError, is_optional_kind_missing};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Api, DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use ottla_operator_core::release::Definitions;
use revision::Revision;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Shorter than the webhook's timeout, after which the API server might admit the rollback.
const TIMEOUT: Duration = Duration::from_secs(25);
/// The most objections or notes in one response.
const MAX_LINES: usize = 20;
const PAGE_SIZE: u32 = 250;

static CURRENT: LazyLock<Definitions> = LazyLock::new(Definitions::current);

pub(crate) struct Guard {
    pub client: Client,
    /// The watched namespaces, or none for all.
    pub namespaces: Vec<String>,
    /// The directory with `tls.crt`, `tls.key` and `token`.
    pub certificates: PathBuf,
}

impl Guard {
    /// Returns the `response` of an AdmissionReview. A rollback that cannot be checked is refused.
    async fn review(&self, uid: &str, secret: &Secret) -> Value {
        let result = tokio::time::timeout(TIMEOUT, self.check(secret)).await;
        let late =
            |_| Err(anyhow::anyhow!("the operator or the API server took over {TIMEOUT:?}; try again"));
        let (mut objections, mut notes) = match result.unwrap_or_else(late) {
            Ok(rehearsal) => (rehearsal.objections, rehearsal.notes),
            Err(error) => (vec![format!("the revision cannot be checked: {error}")], Vec::new()),
        };
        objections.truncate(MAX_LINES);
        notes.truncate(MAX_LINES);
        tracing::info!(revision = secret.name_any(), ?objections, "reviewed a Helm rollback");
        if objections.is_empty() {
            return json!({"uid": uid, "allowed": true, "warnings": notes});
        }
        let message = format!(
            "this rollback is not safe, and nothing was changed:\n- {}\nUse helm upgrade with the values that \
             you want, or see docs/kubernetes/upgrade.md",
            objections.join("\n- ")
        );
        json!({"uid": uid, "allowed": false, "status": {"code": 403, "message": message}})
    }

    async fn check(&self, secret: &Secret) -> anyhow::Result<Rehearsal> {
        // Parsing the definitions must not keep the operator's only thread from renewing the Lease.
        let stored = secret.clone();
        let (revision, current) = spawn_blocking(move || (Revision::decode(&stored), &*CURRENT)).await?;
        let revision = revision?;
        if revision.is_outdated {
            let objection = "its chart is older than 0.5.0, whose brokers are the first to read the metadata";
            return Ok(Rehearsal::refusal(objection.to_owned()));
        }
        let mut rehearsal = Rehearsal::run(&self.client, &revision.values).await?;
        if self.has_failed(secret, &revision).await? {
            rehearsal
                .objections
                .push("the revision never deployed; choose another from helm history".to_owned());
        }
        if !revision.definitions.is_empty() {
            rehearsal.objections.extend(self.unsupported(&revision, current).await?);
        }
        Ok(rehearsal)
    }

    /// The image of a failed revision may not exist, so that its Job would lock the release. The operator can
    /// read the history only if it watches the release's namespace.
    async fn has_failed(&self, secret: &Secret, revision: &Revision) -> kube::Result<bool> {
        let Some(name) = &revision.source else { return Ok(false) };
        let secrets = Api::<Secret>::namespaced(self.client.clone(), &secret.namespace().unwrap_or_default());
        let is_failure = |status: &String| status == "failed" || status.starts_with("pending");
        match secrets.get_metadata(name).await {
            Ok(source) => Ok(source.labels().get("status").is_some_and(is_failure)),
            Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Checks every watched resource against the revision's operator, whether or not the values name it.
    async fn unsupported(
        &self,
        revision: &Revision,
        current: &Definitions,
    ) -> Result<Vec<String>, ReconcileError> {
        let mut found = Vec::new();
        for (kind, api) in self.apis() {
            let mut params = ListParams::default().limit(PAGE_SIZE);
            while found.len() < MAX_LINES {
                let page = match api.list(&params).await {
                    Err(error) if is_optional_kind_missing(&kind, &error) => break,
                    page => page?,
                };
                found.extend(page.iter().filter_map(|resource| revision.objection(current, &kind, resource)));
                let Some(token) = page.metadata.continue_.filter(|token| !token.is_empty()) else { break };
                params = params.continue_token(&token);
            }
        }
        Ok(found)
    }

    fn apis(&self) -> Vec<(String, Api<DynamicObject>)> {
        let mut apis = Vec::new();
        for kind in kinds() {
            let each =
                self.namespaces.iter().map(|name| Api::namespaced_with(self.client.clone(), name, &kind));
            let all = self.namespaces.is_empty().then(|| Api::all_with(self.client.clone(), &kind));
            apis.extend(each.chain(all).map(|api| (kind.kind.clone(), api)));
        }
        apis
    }
}
