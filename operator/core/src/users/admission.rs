//! Checks the Users of teams against the rights and the limits that the Cluster gives their namespaces.

use super::UsersView;
use super::access::acls_of;
use super::record::{Record, Records};
use super::status::{Reason, UserState};
use crate::cluster::Cluster;
use crate::dependent::Dependent;
use crate::teams::{self, Admission};
use crate::user::User;
use std::collections::BTreeMap;

/// Returns the rights of the User's team, if the principal is one of that team's.
pub(super) fn check_name<'a>(user: &User, view: &'a UsersView) -> Result<Option<Admission<'a>>, String> {
    match Admission::of(&view.cluster.spec.teams, user)? {
        Some(admission) if !admission.owns_principal(&user.principal()) => {
            Err(teams::foreign_name(user.user_name(), "userPrefixes", &admission.team.user_prefixes))
        }
        admission => Ok(admission),
    }
}

/// The principal of a User, unless it is privileged or outside the prefixes of the User's team.
#[must_use]
pub fn claimed_principal(user: &User, cluster: &Cluster) -> Option<String> {
    let (principal, admission) = (user.principal(), Admission::of(&cluster.spec.teams, user).ok()?);
    super::validate::check_principal(&principal, cluster).ok()?;
    admission.is_none_or(|it| it.owns_principal(&principal)).then(|| principal.to_string())
}

pub(super) fn check_isolation(view: &UsersView) -> Result<(), UserState> {
    let authorization = view.cluster.spec.enabled_authorization();
    if view.access.acls.is_none() || authorization.is_none_or(|it| it.allow_everyone_if_no_acl_found) {
        return Err(Reason::AuthorizationDisabled.because(
            "Users of other namespaces need a Cluster with spec.authorization, and without allowEveryoneIfNoAclFound",
        ));
    }
    Ok(())
}

pub(super) fn check_rights(user: &User, admission: Admission<'_>) -> Result<(), UserState> {
    let principal = user.principal();
    for (index, rule) in user.spec.acls.iter().enumerate() {
        if let Some(acl) = rule.acls(&principal).find(|acl| !admission.allows(acl)) {
            return Err(Reason::NotAllowed.because(format!(
                "spec.acls[{index}]: {} on {} {:?} ({}) is outside this namespace's prefixes, overlaps those of another \
                 team or evades maxPartitions; it needs an entry in grants in the Cluster's spec.teams",
                acl.operation, acl.resource_type, acl.resource_name, acl.pattern_type
            )));
        }
    }
    let wanted = user.spec.quotas.unwrap_or_default().limits();
    match admission.max_quotas().iter().find(|(key, max)| wanted.get(key).is_some_and(|value| value > max)) {
        Some((key, max)) => Err(Reason::LimitExceeded.because(format!(
            "spec.quotas: maxQuotas in the Cluster's spec.teams limits {} to {max}",
            key.name()
        ))),
        None => Ok(()),
    }
}

/// The numbers of principals and of ACLs that each namespace holds, or gets from an earlier plan.
pub(super) struct Usage(BTreeMap<String, [usize; 2]>);

impl Usage {
    pub(super) fn new(records: &Records) -> Self {
        let mut usage: BTreeMap<String, [usize; 2]> = BTreeMap::new();
        for record in records.iter() {
            let [users, acls] = usage.entry(record.namespace.clone()).or_default();
            *users += 1;
            *acls += count_acls(record);
        }
        Self(usage)
    }

    /// A User that needs no more than it holds is never refused.
    pub(super) fn reserve(
        &mut self,
        user: &User,
        admission: Admission<'_>,
        records: &Records,
    ) -> Result<(), UserState> {
        let (principal, team) = (user.principal(), admission.team);
        let held = records.of_user(user).or(records.get(&principal));
        let more_acls = acls_of(&user.spec.acls, &principal).len().saturating_sub(held.map_or(0, count_acls));
        let used = self.0.entry(user.own_namespace().to_owned()).or_default();
        let add = |used: usize, more: usize, field: &str, max: i32| {
            let total = used + more;
            if more == 0 || i32::try_from(total).is_ok_and(|total| total <= max) {
                return Ok(total);
            }
            let message = format!(
                "{field} in the Cluster's spec.teams is {max}, but this namespace would have {total}"
            );
            Err(Reason::LimitExceeded.because(message))
        };
        let [users, acls] = *used;
        *used = [
            add(users, held.is_none().into(), "maxUsers", team.max_users)?,
            add(acls, more_acls, "maxAcls", team.max_acls)?,
        ];
        Ok(())
    }
}

fn count_acls(record: &Record) -> usize {
    record.managed.acls.iter().map(|rule| rule.operations.len()).sum()
}
