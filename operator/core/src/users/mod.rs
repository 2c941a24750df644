//! Plans the changes for a cluster's Users: their Secrets, and their credentials, ACLs and quotas on the brokers.
//!
//! All Users of a cluster are planned against one observation, so that admin requests can be batched. Apart from
//! new passwords and keys, a plan depends only on that observation.
//!
//! Invariants:
//! - An entry is recorded in `status.managed` before it is created, and only recorded entries are removed.
//! - A password is stored in the Secret before it is sent to the brokers, and is sent once.
//! - A principal belongs to at most one User, and a privileged one to none.
//! - A Secret that the operator did not create for the User is never written.

mod access;
mod client_settings;
mod plan_user;
mod secret;
mod status;
#[cfg(test)]
mod tests;
mod validate;

pub use access::{AccessChanges, AccessView};
pub use secret::{SECRET_SELECTOR, cluster_of_secret};
pub use status::{Reason, refused};

use crate::certificates::Authority;
use crate::cluster::Cluster;
use crate::dependent::{self, ClusterState};
use crate::user::{User, UserStatus};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeMap;

/// The observed state of a cluster whose brokers respond.
pub struct UsersView {
    pub cluster: Cluster,
    pub access: AccessView,
    /// The Secrets that the Users name, as far as they exist.
    pub secrets: BTreeMap<String, Secret>,
    /// The CAs that clients trust, unless a public CA signs the listeners' certificates.
    pub ca_bundle: Option<String>,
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
    pub changes: AccessChanges,
    /// The status to store once the brokers have accepted `changes`.
    pub status: UserStatus,
    pub remove_finalizer: bool,
}

/// Returns one plan per resource, in order. The plans are computed lazily, because each may generate a key.
pub fn plan<'a>(
    resources: &'a [&'a User],
    cluster: ClusterState<'a, &'a UsersView>,
) -> impl Iterator<Item = UserPlan> + 'a {
    // A User that is being deleted keeps its principal until it has removed its entries.
    let is_newcomer = |user: &User| plan_user::held_principal(user) != Some(user.principal());
    let owners = dependent::owners(resources, User::principal, is_newcomer);
    resources.iter().enumerate().map(move |(index, user)| {
        let other_owner = owners.get(&user.principal()).filter(|owner| **owner != index);
        plan_user::plan(user, other_owner.and_then(|owner| resources.get(*owner).copied()), cluster)
    })
}
