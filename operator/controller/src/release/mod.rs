//! The chart's hook Jobs, which apply and delete the Cluster, Topics and Users of a release's values.
//!
//! A resource belongs to its release by a label and has no owner, so no garbage collection or pruning can
//! reach it. It is deleted only by the value `remove` or by `helm uninstall`. See
//! `docs/decisions/0014-chart-resources.md`.

mod apply;
mod uninstall;

pub use apply::apply;
pub use uninstall::uninstall;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Resource, ResourceExt};

/// The label whose value is the name of the release.
const RELEASE_LABEL: &str = "ottla.dev/release";

/// The arguments of both hook Jobs.
#[derive(Debug, Clone, clap::Args)]
pub struct Hook {
    /// Namespace of the ConfigMap and of the resources.
    #[arg(long)]
    pub namespace: String,
    /// The ConfigMap that holds one resource as JSON in each key.
    #[arg(long)]
    pub configmap: String,
    /// The Job that runs this command.
    #[arg(long, env = "JOB_NAME")]
    pub job: Option<String>,
}

fn release_name(values: &ConfigMap) -> &str {
    values.labels().get("app.kubernetes.io/instance").map_or("", String::as_str)
}

/// Charts before 0.3.0 made the ConfigMap the owner instead of setting the label.
fn belongs_to(resource: &impl Resource, values: &ConfigMap) -> bool {
    resource.labels().get(RELEASE_LABEL).is_some_and(|release| release == release_name(values))
        || resource.owner_references().iter().any(|owner| Some(&owner.uid) == values.metadata.uid.as_ref())
}
