//! Plans the steps for one User.

use super::access::{DesiredAccess, Difference};
use super::access_key::{self, DesiredKey};
use super::admission::{self, Usage};
use super::record::{Record, RecordChange, Records};
use super::secret::{self, ClientSecret};
use super::status::{Reason, UserState};
use super::{UserPlan, UsersView, validate};
use crate::dependent::{ClusterState, Dependent};
use crate::teams::Admission;
use crate::topic::AdoptionPolicy;
use crate::user::{DeletionPolicy, Managed, User, UserStatus};
use ottla_security::sasl::Password;
use ottla_types::security::Principal;

pub(super) struct Planner<'a> {
    pub user: &'a User,
    /// The status with the entries that the User holds.
    pub before: UserStatus,
    /// Another resource that names or still holds the same principal, and takes precedence.
    pub other_owner: Option<&'a User>,
    pub records: &'a Records,
}

impl Planner<'_> {
    pub(super) fn plan(&self, cluster: ClusterState<'_, &UsersView>, usage: &mut Usage) -> UserPlan {
        let user = self.user;
        let is_retained = user.spec.deletion_policy == DeletionPolicy::Retain;
        if user.is_deleted() && (is_retained || self.before.managed.is_empty()) {
            return self.release(&Reason::Deleting.because("nothing has to be removed from the brokers"));
        }
        let view = match cluster {
            ClusterState::Up(view) => view,
            ClusterState::Missing => {
                return self.release(&Reason::ClusterMissing.because(user.missing_cluster_message()));
            }
            ClusterState::Terminating => {
                let message = format!("Cluster {} is being deleted", user.cluster_name());
                return self.release(&Reason::ClusterMissing.because(message));
            }
            ClusterState::Unreachable(cause) => return self.wait(&Reason::ClusterUnreachable.because(cause)),
            ClusterState::Paused(cause) => return self.wait(&Reason::Paused.because(cause)),
        };
        let held: Option<Principal> = self.before.principal.as_ref().and_then(|name| name.parse().ok());
        let checked = self.check_identity(view).map(|admission| self.check_access(admission, view, usage));
        match (held, checked) {
            (Some(held), _) if user.is_deleted() => self.revoke(&held, view),
            // A mistake in the spec must not take away the access that the user has, nor let its certificate expire.
            (held, Ok(Err(outcome))) if held != Some(user.principal()) => self.wait(&outcome),
            (_, Err(outcome)) => self.wait(&outcome),
            (Some(held), Ok(_)) if held != user.principal() => self.revoke(&held, view),
            (_, Ok(wanted)) => {
                // The record revokes a team's access, even if the operator's rights end with the team's namespace.
                let needs_finalizer = !is_retained && !user.is_of_team();
                UserPlan {
                    add_finalizer: needs_finalizer && !user.has_finalizer(),
                    remove_finalizer: !needs_finalizer && user.has_finalizer(),
                    ..self.grant(wanted, view)
                }
            }
        }
    }

    fn check_identity<'v>(&self, view: &'v UsersView) -> Result<Option<Admission<'v>>, UserState> {
        let admission =
            admission::check_name(self.user, view).map_err(|why| Reason::NotAllowed.because(why))?;
        validate::check_identity(self.user, &view.cluster)?;
        self.check_owner()?;
        self.check_adoption(view)?;
        if admission.is_some()
            && self.before.managed.credentials.is_empty()
            && self.before.certificate_not_after.is_none()
        {
            admission::check_isolation(view)?;
        }
        Ok(admission)
    }

    fn check_access(
        &self,
        admission: Option<Admission<'_>>,
        view: &UsersView,
        usage: &mut Usage,
    ) -> Result<DesiredAccess, UserState> {
        validate::check_access(self.user)?;
        if let Some(admission) = admission {
            admission::check_isolation(view)?;
            admission::check_rights(self.user, admission)?;
            usage.reserve(self.user, admission, self.records)?;
        }
        Ok(DesiredAccess::of(self.user, admission, &self.before.managed, &view.access))
    }

    fn check_owner(&self) -> Result<(), UserState> {
        let (user, principal) = (self.user, self.user.principal());
        if let Some(owner) = self.other_owner {
            let owner = owner.name_seen_from(user);
            return Err(Reason::Conflict.because(format!("User {owner} manages the principal {principal}")));
        }
        match self.records.get(&principal).filter(|record| !record.belongs_to(user) && !self.adopts()) {
            Some(Record { namespace, name, .. }) => Err(Reason::Exists.because(format!(
                "{principal} was left by User {namespace}/{name}; set spec.adoptionPolicy to Adopt to take it over"
            ))),
            None => Ok(()),
        }
    }

    fn check_adoption(&self, view: &UsersView) -> Result<(), UserState> {
        let (user, principal) = (self.user, self.user.principal());
        let exists = view.access.credentials.get(principal.name()).is_some_and(|all| !all.is_empty());
        let is_held = self.before.principal.as_deref() == Some(principal.as_str())
            && !self.before.managed.credentials.is_empty();
        if !exists
            || user.scram_mechanism().is_none()
            || is_held
            || self.adopts()
            || secret::has_password(user, view)
        {
            return Ok(());
        }
        Err(Reason::Exists.because(format!(
            "{principal} already has a password; set spec.adoptionPolicy to Adopt to replace it, and \
             spec.authentication.passwordFrom to keep its value"
        )))
    }

    fn adopts(&self) -> bool {
        self.user.spec.adoption_policy == Some(AdoptionPolicy::Adopt)
    }

    /// The record follows the deletion policy even now, because it decides once the User is gone.
    fn wait(&self, outcome: &UserState) -> UserPlan {
        let deletion_policy = self.user.spec.deletion_policy;
        let record = self
            .records
            .of_user(self.user)
            .and_then(|own| self.records.store(Record { deletion_policy, ..own.clone() }));
        UserPlan { record, status: outcome.report(self.user, self.before.clone()), ..UserPlan::default() }
    }

    fn release(&self, outcome: &UserState) -> UserPlan {
        UserPlan { remove_finalizer: self.user.has_finalizer(), ..self.wait(outcome) }
    }

    /// Removes everything that the User manages for a principal that it gives up.
    fn revoke(&self, principal: &Principal, view: &UsersView) -> UserPlan {
        let user = self.user;
        let status = UserStatus { password_revision: None, ..self.before.clone() };
        let difference =
            Difference::new(principal, &status.managed, &DesiredAccess::default(), None, &view.access);
        if difference.needs_authorization {
            return self.change(principal, status, difference, &authorization_disabled(), view);
        }
        let reason = if user.is_deleted() { Reason::Deleting } else { Reason::Changing };
        let outcome = reason.because(format!("removing the access of {principal}"));
        let plan = self.change(principal, status, difference, &outcome, view);
        UserPlan {
            record: Some(RecordChange::Delete(Record::new(
                user,
                principal,
                Managed::default(),
                &view.cluster,
            ))),
            intended_record: None,
            status: UserStatus { principal: None, ..plan.status },
            remove_finalizer: user.is_deleted() && user.has_finalizer(),
            ..plan
        }
    }

    /// ACLs and quotas are applied even if the Secret has a problem, so that access can always be taken away.
    fn grant(&self, wanted: Result<DesiredAccess, UserState>, view: &UsersView) -> UserPlan {
        let (user, principal) = (self.user, self.user.principal());
        let (secret, problem) = match secret::build(user, view) {
            Ok(mut secret) => {
                let problem = secret.problem.take();
                (Some(secret), problem)
            }
            Err(problem) => (None, Some(problem)),
        };
        let password = secret.as_ref().and_then(|secret| password_to_send(user, &self.before, secret, view));
        let mut status = UserStatus { principal: Some(principal.to_string()), ..self.before.clone() };
        if password.is_some() || user.scram_mechanism().is_none() {
            status.password_revision = None;
        }
        if let Some(inherited) = self.records.get(&principal) {
            status.managed.merge(&inherited.managed);
        }
        if password.is_some() && self.adopts() {
            let existing = view.access.credentials.get(principal.name()).into_iter().flatten();
            status.managed.credentials.extend(existing.map(|mechanism| mechanism.name().to_owned()));
        }
        let (wanted, problem) = match wanted {
            Ok(wanted) => (wanted, problem),
            Err(refusal) => (DesiredAccess::held(user, &status.managed, &view.access), Some(refusal)),
        };
        let stored_key = secret.as_ref().and_then(|secret| secret.access_key.as_ref());
        let (wanted, problem) = match access_key::desired(user, stored_key, &status.managed, view) {
            Ok(key) => (wanted.with_key(key), problem),
            Err(obstacle) => (wanted.with_key(DesiredKey::Unchanged), problem.or(Some(obstacle))),
        };
        let difference = Difference::new(&principal, &status.managed, &wanted, password, &view.access);
        let problem = problem.or_else(|| difference.needs_authorization.then(authorization_disabled));
        let outcome = problem.unwrap_or_else(|| Reason::Ready.because(""));
        let mut plan = self.change(&principal, status, difference, &outcome, view);
        plan.status.secret_name = secret.as_ref().map(|_| user.secret_name().to_owned());
        if let Some(secret) = secret {
            plan.status.password_revision = secret.password.map(|password| password.revision);
            plan.status.certificate_not_after = secret.certificate_not_after;
            plan.secret = secret.changed;
        }
        plan
    }

    fn change(
        &self,
        principal: &Principal,
        status: UserStatus,
        difference: Difference,
        outcome: &UserState,
        view: &UsersView,
    ) -> UserPlan {
        let Difference { changes, during, after, .. } = difference;
        let record = |managed: &Managed| Record::new(self.user, principal, managed.clone(), &view.cluster);
        let intended_record = self.records.store(record(&during));
        let record = (after != during).then(|| RecordChange::Store(record(&after)));
        let intent = (!changes.is_empty()).then(|| {
            let intent = UserStatus { managed: during, ..status.clone() };
            Reason::Changing.because("sending changes to the brokers").report(self.user, intent)
        });
        let status = outcome.report(self.user, UserStatus { managed: after, ..status });
        UserPlan { intent, intended_record, changes, record, status, ..UserPlan::default() }
    }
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

fn authorization_disabled() -> UserState {
    Reason::AuthorizationDisabled.because("ACLs cannot be changed until the Cluster has spec.authorization")
}
