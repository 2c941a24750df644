//! Plans the changes for a cluster's Users: their Secrets, and their credentials, ACLs and quotas on the brokers.
//!
//! All Users of a cluster are planned against one observation, so that admin requests can be batched. Apart from
//! new passwords and keys, a plan depends only on that observation.
//!
//! Invariants:
//! - An entry is in the principal's [`Record`] before it is created, and only recorded entries are removed.
//! - A password is stored in the Secret before it is sent to the brokers, and is sent once.
//! - An access key is stored in the Secret first too, and is sent whenever the brokers have another fingerprint.
//! - A principal belongs to at most one User, and a privileged one to none.
//! - A Secret that the operator did not create for the User is never written.

mod access;
mod access_key;
mod admission;
mod client_settings;
pub(crate) mod pkcs12;
mod plan_user;
mod record;
mod revocation;
mod secret;
pub(crate) mod secret_metadata;
mod status;
#[cfg(test)]
mod tests;
mod validate;

pub use access::{AccessChanges, AccessView};
pub use access_key::uses_access_keys;
pub use admission::claimed_principal;
pub use record::{Record, RecordChange, Records, cluster_id};
pub use revocation::{Revocation, revocations};
pub use secret::MAX_PASSWORD_BYTES;
pub use secret_metadata::{SECRET_SELECTOR, cluster_of_secret};
pub use status::{Reason, refused};
pub(crate) use validate::is_cluster_secret;

use crate::certificates::Authority;
use crate::cluster::Cluster;
use crate::dependent::{self, ClusterState, Dependent};
use crate::user::{User, UserStatus};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeMap;

/// The observed state of a cluster whose brokers respond.
pub struct UsersView {
    pub cluster: Cluster,
    pub access: AccessView,
    /// The Secrets that the Users name, by namespace and name, or the errors of reading them.
    pub secrets: BTreeMap<(String, String), Result<Secret, String>>,
    /// The data of the ConfigMap with the CAs that clients trust.
    pub ca_bundles: BTreeMap<String, String>,
    pub clients_ca: Option<Authority>,
    pub now: Timestamp,
}

/// The steps for one User, in the order of their fields.
#[derive(Default)]
pub struct UserPlan {
    pub add_finalizer: bool,
    /// A Secret to create, or to replace if it has a `resourceVersion`.
    pub secret: Option<Secret>,
    /// The status to store before `changes` are sent; `None` if there are none.
    pub intent: Option<UserStatus>,
    pub intended_record: Option<RecordChange>,
    pub changes: AccessChanges,
    pub record: Option<RecordChange>,
    /// The status to store once the brokers have accepted `changes`.
    pub status: UserStatus,
    pub remove_finalizer: bool,
}

impl UserPlan {
    /// The name of the principal that `user` holds and may change, without `User:`.
    #[must_use]
    pub fn managed_name(&self, user: &User) -> Option<&str> {
        let refusals = [Reason::Conflict, Reason::Exists, Reason::NotAllowed, Reason::ReservedPrincipal];
        let is_refused = refusals.iter().any(|reason| reason.is_in(&self.status));
        self.status.principal.as_ref()?.strip_prefix("User:").filter(|_| !is_refused && !user.is_deleted())
    }
}

/// Returns one plan per resource, in order. The plans are computed lazily, because each may generate a key.
///
/// [`revocations`] must have been applied to `records`. Earlier resources take precedence at a team's limit.
pub fn plan<'a>(
    resources: &'a [&'a User],
    records: &'a Records,
    cluster: ClusterState<'a, &'a UsersView>,
) -> impl Iterator<Item = UserPlan> + 'a {
    let claim = |user: &User| match cluster {
        ClusterState::Up(view) => admission::check_name(user, view).is_ok().then(|| user.principal()),
        _ => None,
    };
    // A User that is being deleted keeps its principal until it has removed its entries.
    let is_newcomer = |user: &User| records.status_of(user).principal != Some(user.principal().to_string());
    let mut owners = dependent::owners(resources, claim, is_newcomer);
    let holders = resources
        .iter()
        .enumerate()
        .filter_map(|(index, user)| Some((records.of_user(user)?.principal(), index)));
    owners.extend(holders);
    let mut usage = admission::Usage::new(records);
    resources.iter().enumerate().map(move |(index, user)| {
        let other_owner = owners.get(&user.principal()).filter(|owner| **owner != index);
        let other_owner = other_owner.and_then(|owner| resources.get(*owner).copied());
        plan_user::Planner { user, before: records.status_of(user), other_owner, records }
            .plan(cluster, &mut usage)
    })
}
