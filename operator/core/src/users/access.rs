//! Compares the credentials, ACLs and quotas that a User wants with those that the brokers have.

use super::access_key::DesiredKey;
use crate::teams::Admission;
use crate::user::{AclRule, Managed, User};
use ottla_metadata::authorizer::includes;
use ottla_security::access_key::fingerprint;
use ottla_security::sasl::Password;
use ottla_types::acl::{Acl, Permission};
use ottla_types::quota::QuotaKey;
use ottla_types::scram::ScramMechanism;
use ottla_types::security::{AccessSecret, Principal};
use std::collections::{BTreeMap, BTreeSet};

/// The credentials, ACLs and quotas of all users of a cluster. Users are keyed by the names of their principals.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AccessView {
    pub credentials: BTreeMap<String, BTreeSet<ScramMechanism>>,
    /// The fingerprint of each access key; `None` unless [`super::uses_access_keys`].
    pub access_keys: Option<BTreeMap<String, String>>,
    /// `None` if authorization is disabled.
    pub acls: Option<BTreeSet<Acl>>,
    pub quotas: BTreeMap<String, BTreeMap<QuotaKey, f64>>,
}

/// The changes on the brokers for one principal.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AccessChanges {
    /// The name of the principal, without `User:`.
    pub user: String,
    pub delete_credentials: Vec<ScramMechanism>,
    pub set_credential: Option<(ScramMechanism, Password)>,
    pub delete_access_key: bool,
    pub set_access_key: Option<AccessSecret>,
    pub create_acls: Vec<Acl>,
    pub delete_acls: Vec<Acl>,
    /// The new limit for each key; `None` removes the limit.
    pub quotas: BTreeMap<QuotaKey, Option<f64>>,
}

impl AccessChanges {
    /// True for a new ACL that allows only a part of what a deleted one does.
    #[must_use]
    pub fn narrows(&self, created: &Acl) -> bool {
        self.delete_acls.iter().any(|deleted| includes(deleted, created))
    }

    /// True for a deleted ACL that allows something which no new one does.
    #[must_use]
    pub fn revokes(&self, deleted: &Acl) -> bool {
        deleted.permission == Permission::Allow
            && !self.create_acls.iter().any(|created| includes(created, deleted))
    }

    /// Drops all changes but the removal of ACLs that allow something, which need no record and no Secret.
    pub fn keep_restrictions(&mut self) {
        let Self { user, mut delete_acls, .. } = std::mem::take(self);
        delete_acls.retain(|acl| acl.permission == Permission::Allow);
        *self = Self { user, delete_acls, ..Self::default() };
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.delete_credentials.is_empty()
            && self.set_credential.is_none()
            && !self.delete_access_key
            && self.set_access_key.is_none()
            && self.create_acls.is_empty()
            && self.delete_acls.is_empty()
            && self.quotas.is_empty()
    }
}

/// The entries that a principal should have. The default is none at all.
#[derive(Debug, Default)]
pub(super) struct DesiredAccess {
    mechanism: Option<ScramMechanism>,
    access_key: DesiredKey,
    acls: BTreeSet<Acl>,
    quotas: BTreeMap<QuotaKey, f64>,
    /// A team does not adopt a denial, which it could then remove.
    adopts_denials: bool,
}

impl DesiredAccess {
    /// The ACLs and quotas that a User holds, which stay while those of its spec are refused.
    pub(super) fn held(user: &User, managed: &Managed, view: &AccessView) -> Self {
        let principal = user.principal();
        let mut quotas = view.quotas.get(principal.name()).cloned().unwrap_or_default();
        quotas.retain(|key, _| managed.has_quota(*key));
        Self {
            mechanism: user.scram_mechanism(),
            access_key: DesiredKey::Unchanged,
            acls: acls_of(&managed.acls, &principal),
            quotas,
            adopts_denials: false,
        }
    }

    pub(super) fn of(
        user: &User,
        admission: Option<Admission<'_>>,
        managed: &Managed,
        view: &AccessView,
    ) -> Self {
        let mut quotas = admission.map(|admission| admission.max_quotas()).unwrap_or_default();
        // The team's default does not replace a lower quota that an administrator has set.
        let existing = view.quotas.get(user.principal().name());
        quotas.retain(|key, max| {
            managed.has_quota(*key) || existing.and_then(|all| all.get(key)).is_none_or(|value| *value > *max)
        });
        quotas.extend(user.spec.quotas.unwrap_or_default().limits());
        Self {
            mechanism: user.scram_mechanism(),
            access_key: DesiredKey::Unchanged,
            acls: acls_of(&user.spec.acls, &user.principal()),
            quotas,
            adopts_denials: admission.is_none(),
        }
    }

    pub(super) fn with_key(self, access_key: DesiredKey) -> Self {
        Self { access_key, ..self }
    }
}

/// The changes for a principal, and the entries that its User manages before and after they are accepted.
#[derive(Debug, Default)]
pub(super) struct Difference {
    pub changes: AccessChanges,
    pub during: Managed,
    pub after: Managed,
    /// ACLs have to be created or deleted, but authorization is disabled.
    pub needs_authorization: bool,
}

impl Difference {
    /// `password` is set if the brokers do not have the current one.
    pub(super) fn new(
        principal: &Principal,
        managed: &Managed,
        wanted: &DesiredAccess,
        password: Option<Password>,
        view: &AccessView,
    ) -> Self {
        let mut difference = Self::default();
        principal.name().clone_into(&mut difference.changes.user);
        difference.compare_credentials(&managed.credentials, wanted.mechanism, password);
        difference.compare_access_key(managed.has_access_key(), &wanted.access_key, view);
        difference.compare_quotas(&managed.quotas, &wanted.quotas, view.quotas.get(principal.name()));
        match &view.acls {
            Some(existing) => difference.compare_acls(&acls_of(&managed.acls, principal), wanted, existing),
            None => {
                difference.needs_authorization = !wanted.acls.is_empty() || !managed.acls.is_empty();
                (difference.during.acls, difference.after.acls) =
                    (managed.acls.clone(), managed.acls.clone());
            }
        }
        difference
    }

    fn compare_credentials(
        &mut self,
        managed: &[String],
        wanted: Option<ScramMechanism>,
        password: Option<Password>,
    ) {
        self.changes.set_credential = wanted.zip(password);
        for mechanism in ScramMechanism::ALL {
            let (name, is_wanted) = (mechanism.name().to_owned(), wanted == Some(mechanism));
            let is_written = is_wanted && self.changes.set_credential.is_some();
            if !is_written && !managed.contains(&name) {
                continue;
            }
            self.during.credentials.push(name.clone());
            if is_wanted {
                self.after.credentials.push(name);
            } else {
                self.changes.delete_credentials.push(mechanism);
            }
        }
    }

    fn compare_access_key(&mut self, is_managed: bool, wanted: &DesiredKey, view: &AccessView) {
        let stays = match wanted {
            DesiredKey::Absent => false,
            DesiredKey::Unchanged => is_managed,
            DesiredKey::Present(key) => {
                let existing = view.access_keys.as_ref().and_then(|all| all.get(&self.changes.user));
                // The controller deletes a key with its user's last password, as when the mechanism changes.
                let is_current =
                    existing == Some(&fingerprint(key)) && self.changes.delete_credentials.is_empty();
                self.changes.set_access_key = (!is_current).then(|| key.clone());
                true
            }
        };
        self.changes.delete_access_key = is_managed && !stays;
        self.during.credentials.extend((is_managed || stays).then(|| Managed::ACCESS_KEY.to_owned()));
        self.after.credentials.extend(stays.then(|| Managed::ACCESS_KEY.to_owned()));
    }

    fn compare_quotas(
        &mut self,
        managed: &[String],
        wanted: &BTreeMap<QuotaKey, f64>,
        existing: Option<&BTreeMap<QuotaKey, f64>>,
    ) {
        for key in QuotaKey::ALL {
            let (name, value) = (key.name().to_owned(), wanted.get(&key));
            let is_managed = managed.contains(&name);
            let must_change = match value {
                Some(_) => value != existing.and_then(|existing| existing.get(&key)),
                None => is_managed,
            };
            if must_change {
                self.changes.quotas.insert(key, value.copied());
            }
            if value.is_some() || is_managed {
                self.after.quotas.extend(value.map(|_| name.clone()));
                self.during.quotas.push(name);
            }
        }
    }

    /// Deletions do not depend on `existing`, because the broker that reported it may lag behind.
    fn compare_acls(&mut self, managed: &BTreeSet<Acl>, desired: &DesiredAccess, existing: &BTreeSet<Acl>) {
        let wanted = &desired.acls;
        self.changes.create_acls = wanted.iter().filter(|acl| !existing.contains(acl)).cloned().collect();
        self.changes.delete_acls = managed.difference(wanted).cloned().collect();
        let adopted =
            wanted.iter().filter(|acl| desired.adopts_denials || acl.permission == Permission::Allow);
        let during: BTreeSet<&Acl> = managed.iter().chain(&self.changes.create_acls).chain(adopted).collect();
        self.after.acls = AclRule::group(during.iter().copied().filter(|acl| wanted.contains(acl)));
        self.during.acls = AclRule::group(during);
    }
}

pub(super) fn acls_of(rules: &[AclRule], principal: &Principal) -> BTreeSet<Acl> {
    rules.iter().flat_map(|rule| rule.acls(principal)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::acl::{Operation, PatternType, Resource};

    fn literal(operation: Operation, name: &str) -> Acl {
        Acl::allow("User:alice", operation, Resource::topic(name))
    }

    fn prefixed(operation: Operation, name: &str) -> Acl {
        Acl { pattern_type: PatternType::Prefixed, ..literal(operation, name) }
    }

    fn narrows_and_revokes(old: &Acl, new: &Acl) -> (bool, bool) {
        let changes = AccessChanges {
            delete_acls: vec![old.clone()],
            create_acls: vec![new.clone()],
            ..Default::default()
        };
        (changes.narrows(new), changes.revokes(old))
    }

    #[test]
    fn only_access_that_the_new_spec_lacks_is_revoked() {
        use Operation::{All, Describe, Read, Write};
        let orders = literal(Read, "orders");
        let narrow_and_wide = [
            (orders.clone(), prefixed(Read, "orders")),
            (orders.clone(), literal(All, "orders")),
            (literal(Describe, "orders"), orders.clone()),
            (prefixed(Read, "orders"), prefixed(Read, "ord")),
            (prefixed(Read, "*"), literal(Read, "*")),
            (Acl { host: "10.0.0.1".to_owned(), ..orders.clone() }, orders.clone()),
        ];
        for (narrow, wide) in narrow_and_wide {
            assert_eq!(narrows_and_revokes(&narrow, &wide), (false, false), "{narrow} to {wide}");
            assert_eq!(narrows_and_revokes(&wide, &narrow), (true, true), "{wide} to {narrow}");
        }
        let denial = Acl { permission: Permission::Deny, ..orders.clone() };
        for other in [literal(Write, "orders"), prefixed(Read, "pay"), denial] {
            assert_eq!(narrows_and_revokes(&orders, &other), (false, true), "{other}");
        }
    }
}
