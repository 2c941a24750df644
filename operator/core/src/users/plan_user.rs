//! Plans the steps for one User.

use super::access::{DesiredAccess, Difference};
use super::secret::{self, ClientSecret};
use super::status::{Reason, UserState};
use super::{UserPlan, UsersView, validate};
use crate::dependent::{ClusterState, Dependent};
use crate::user::{DeletionPolicy, User, UserStatus};
use kube::ResourceExt;
use ottla_security::sasl::Password;
use ottla_types::security::Principal;

/// The principal for which the User may have created entries.
pub(super) fn held_principal(user: &User) -> Option<Principal> {
    user.status.as_ref()?.principal.as_ref()?.parse().ok()
}

pub(super) fn plan(
    user: &User,
    other_owner: Option<&User>,
    cluster: ClusterState<'_, &UsersView>,
) -> UserPlan {
    let before = user.status.clone().unwrap_or_default();
    let name = user.cluster_name();
    let is_retained = user.spec.deletion_policy == DeletionPolicy::Retain;
    if user.is_deleted() && (is_retained || before.managed.is_empty()) {
        return release(user, &Reason::Deleting.because("nothing has to be removed from the brokers"));
    }
    let view = match cluster {
        ClusterState::Up(view) => view,
        ClusterState::Missing => {
            let message = format!("Cluster {name} not found in this namespace; check spec.clusterRef");
            return release(user, &Reason::ClusterMissing.because(message));
        }
        ClusterState::Terminating => {
            return release(
                user,
                &Reason::ClusterMissing.because(format!("Cluster {name} is being deleted")),
            );
        }
        ClusterState::Unreachable(cause) => return wait(user, &Reason::ClusterUnreachable.because(cause)),
        ClusterState::Paused(cause) => return wait(user, &Reason::Paused.because(cause)),
    };
    let checked = validate::check(user, &view.cluster).and_then(|()| check_owner(user, other_owner));
    match (held_principal(user), checked) {
        (Some(held), _) if user.is_deleted() => revoke(user, &held, view),
        // A mistake in the spec must not take away the access that the user has.
        (_, Err(outcome)) => wait(user, &outcome),
        (Some(held), Ok(())) if held != user.principal() && !before.managed.is_empty() => {
            revoke(user, &held, view)
        }
        (_, Ok(())) => {
            let (add_finalizer, remove_finalizer) =
                (!is_retained && !user.has_finalizer(), is_retained && user.has_finalizer());
            UserPlan { add_finalizer, remove_finalizer, ..grant(user, before, view) }
        }
    }
}

fn check_owner(user: &User, other_owner: Option<&User>) -> Result<(), UserState> {
    let Some(owner) = other_owner else { return Ok(()) };
    Err(Reason::Conflict.because(format!(
        "User {} manages the principal {}",
        owner.name_any(),
        user.principal()
    )))
}

fn wait(user: &User, outcome: &UserState) -> UserPlan {
    UserPlan { status: outcome.report(user, user.status.clone().unwrap_or_default()), ..UserPlan::default() }
}

fn release(user: &User, outcome: &UserState) -> UserPlan {
    UserPlan { remove_finalizer: user.has_finalizer(), ..wait(user, outcome) }
}

/// Removes everything that the User created for a principal that it gives up.
fn revoke(user: &User, principal: &Principal, view: &UsersView) -> UserPlan {
    let status = UserStatus { password_revision: None, ..user.status.clone().unwrap_or_default() };
    let difference =
        Difference::new(principal, &status.managed, &DesiredAccess::default(), None, &view.access);
    let reason = if user.is_deleted() { Reason::Deleting } else { Reason::Changing };
    let outcome = if difference.needs_authorization {
        authorization_disabled()
    } else {
        reason.because(format!("removing the access of {principal}"))
    };
    let remove_finalizer = user.is_deleted() && user.has_finalizer() && !difference.needs_authorization;
    UserPlan { remove_finalizer, ..change(user, status, difference, &outcome) }
}

/// ACLs and quotas are applied even if the Secret has a problem, so that access can always be taken away.
fn grant(user: &User, before: UserStatus, view: &UsersView) -> UserPlan {
    let principal = user.principal();
    let (secret, problem) = match secret::build(user, view) {
        Ok(mut secret) => {
            let problem = secret.problem.take();
            (Some(secret), problem)
        }
        Err(problem) => (None, Some(problem)),
    };
    let password = secret.as_ref().and_then(|secret| password_to_send(user, &before, secret, view));
    let mut status = UserStatus { principal: Some(principal.to_string()), ..before };
    if password.is_some() || user.scram_mechanism().is_none() {
        status.password_revision = None;
    }
    let difference =
        Difference::new(&principal, &status.managed, &DesiredAccess::of(user), password, &view.access);
    let problem = problem.or_else(|| difference.needs_authorization.then(authorization_disabled));
    let outcome = problem.unwrap_or_else(|| ready(difference.foreign_acls));
    let mut plan = change(user, status, difference, &outcome);
    plan.status.secret_name = secret.as_ref().map(|_| user.secret_name().to_owned());
    if let Some(secret) = secret {
        plan.status.password_revision = secret.password.map(|password| password.revision);
        plan.status.certificate_not_after = secret.certificate_not_after;
        plan.secret = secret.changed;
    }
    plan
}

/// Brokers do not disclose credentials, so one is written only if its password changed or the credential was lost.
fn password_to_send(
    user: &User,
    status: &UserStatus,
    secret: &ClientSecret,
    view: &UsersView,
) -> Option<Password> {
    let (mechanism, current) = (user.scram_mechanism()?, secret.password.as_ref()?);
    let exists = view.access.credentials.get(user.user_name()).is_some_and(|all| all.contains(&mechanism));
    let is_current = status.password_revision.as_ref() == Some(&current.revision)
        && status.managed.credentials.iter().any(|name| name == mechanism.name());
    (!exists || !is_current).then(|| current.password.clone())
}

fn change(user: &User, status: UserStatus, difference: Difference, outcome: &UserState) -> UserPlan {
    let Difference { changes, during, after, .. } = difference;
    let intent = (!changes.is_empty()).then(|| {
        let intent = UserStatus { managed: during, ..status.clone() };
        Reason::Changing.because("sending changes to the brokers").report(user, intent)
    });
    let status = outcome.report(user, UserStatus { managed: after, ..status });
    UserPlan { intent, changes, status, ..UserPlan::default() }
}

fn ready(foreign_acls: usize) -> UserState {
    Reason::Ready.because(match foreign_acls {
        0 => String::new(),
        count => {
            format!("{count} of the ACLs were not created by this resource, and it will not remove them")
        }
    })
}

fn authorization_disabled() -> UserState {
    Reason::AuthorizationDisabled.because("ACLs cannot be changed until the Cluster has spec.authorization")
}
