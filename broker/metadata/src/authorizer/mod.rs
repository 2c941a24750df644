//! Decides whether a principal may perform an operation, as Kafka's `StandardAuthorizer` does (KIP-801).
//!
//! 1. A super user may do everything.
//! 2. An ACL applies if its pattern covers the resource, and its principal and host cover the requester.
//! 3. An applicable Deny for the operation wins over an applicable Allow.
//! 4. If no pattern covers the resource, for any principal, `allow.everyone.if.no.acl.found` decides.
//! 5. Everything else is denied.

#[cfg(test)]
mod tests;

use crate::Acls;
use ottla_types::acl::{
    Acl, Operation, PatternType, Permission, Resource, ResourceType, WILDCARD, WILDCARD_PRINCIPAL,
};
use ottla_types::security::Principal;
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// The name that Kafka's `Authorizer.authorizeByResourceType` tries first. It usually has no ACLs, and then
/// stands for all the resources that `allow.everyone.if.no.acl.found` opens.
const ARBITRARY_NAME: &str = "hardcode";

/// The static part of the policy. The ACLs are in the metadata image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// The value of `super.users`.
    pub super_users: BTreeSet<Principal>,
    /// The value of `allow.everyone.if.no.acl.found`.
    pub allows_if_no_acl: bool,
}

/// The identity and the address of a client.
#[derive(Debug, Clone, Copy)]
pub struct Requester<'a> {
    pub principal: &'a Principal,
    pub host: IpAddr,
}

/// The rule that decided a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule<'a> {
    SuperUser,
    Acl(&'a Acl),
    /// The resource has no ACLs, and `allow.everyone.if.no.acl.found` is set.
    DefaultAllow,
    /// No ACL allows the operation.
    DefaultDeny,
    /// The broker has not loaded the ACLs yet, and the principal is not a super user.
    NotLoaded,
}

impl Rule<'_> {
    #[must_use]
    pub fn allows(self) -> bool {
        match self {
            Self::SuperUser | Self::DefaultAllow => true,
            Self::Acl(acl) => acl.permission == Permission::Allow,
            Self::DefaultDeny | Self::NotLoaded => false,
        }
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("super.users"),
            Self::Acl(acl) => acl.fmt(f),
            Self::DefaultAllow => f.write_str("allow.everyone.if.no.acl.found"),
            Self::DefaultDeny => f.write_str("no ACL allows it"),
            Self::NotLoaded => f.write_str("only super.users are allowed until the ACLs are loaded"),
        }
    }
}

impl Authorizer {
    /// Parses the value of `super.users`, whose separator is `;` because certificate subjects contain commas.
    pub fn parse_super_users(
        text: &str,
    ) -> Result<BTreeSet<Principal>, ottla_types::security::InvalidPrincipal> {
        text.split(';').map(str::trim).filter(|user| !user.is_empty()).map(str::parse).collect()
    }

    /// Decides one operation. `acls` is `None` while a starting broker's metadata may be incomplete.
    #[must_use]
    pub fn authorize<'a>(
        &self,
        acls: Option<&'a Acls>,
        requester: Requester<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Rule<'a> {
        if self.super_users.contains(requester.principal) {
            return Rule::SuperUser;
        }
        let Some(acls) = acls else { return Rule::NotLoaded };
        let (mut has_acls, mut allowing) = (false, None);
        for pattern in acls.covering(resource) {
            has_acls = true;
            for acl in requester.applicable(acls, pattern) {
                match acl.permission {
                    Permission::Deny if names(acl, operation) => return Rule::Acl(acl),
                    Permission::Allow if implies(acl, operation) => allowing = Some(acl),
                    Permission::Deny | Permission::Allow => {}
                }
            }
        }
        match allowing {
            Some(acl) => Rule::Acl(acl),
            None if !has_acls && self.allows_if_no_acl => Rule::DefaultAllow,
            None => Rule::DefaultDeny,
        }
    }

    /// Decides whether `operation` is allowed on at least one resource of a type, existing or not (KIP-679).
    /// Only the requester's own ACLs and those of `User:*` are read.
    #[must_use]
    pub fn authorize_any<'a>(
        &self,
        acls: &'a Acls,
        requester: Requester<'_>,
        operation: Operation,
        resource_type: ResourceType,
    ) -> Rule<'a> {
        let arbitrary = Resource { resource_type, name: ARBITRARY_NAME };
        let rule = self.authorize(Some(acls), requester, operation, arbitrary);
        if rule.allows() {
            return rule;
        }
        let own = requester.names().into_iter().flat_map(|principal| acls.of_principal(principal));
        let mut allowing = own.filter(|acl| {
            acl.permission == Permission::Allow
                && acl.resource_type == resource_type
                && names(acl, operation)
                && acls.applies_to_host(acl, requester.host)
        });
        let effective = allowing.find(|acl| !is_overridden(acls, requester, operation, acl));
        effective.map_or(Rule::DefaultDeny, |acl| Rule::Acl(acl))
    }
}

/// True if a single Deny covers every resource that `allow` covers.
fn is_overridden(acls: &Acls, requester: Requester<'_>, operation: Operation, allow: &Acl) -> bool {
    let denies = |pattern| {
        requester
            .applicable(acls, pattern)
            .any(|acl| acl.permission == Permission::Deny && names(acl, operation))
    };
    let resource = Resource { resource_type: allow.resource_type, name: &allow.resource_name };
    let wildcard = acls.of_pattern(PatternType::Literal, Resource { name: WILDCARD, ..resource });
    match allow.pattern_type {
        PatternType::Literal if resource.name == WILDCARD => denies(wildcard),
        PatternType::Literal => acls.covering(resource).any(denies),
        PatternType::Prefixed => denies(wildcard) || acls.of_prefixes(resource).any(denies),
    }
}

impl<'r> Requester<'r> {
    /// The principals in ACLs that stand for this requester.
    fn names(self) -> [&'r str; 2] {
        [self.principal.as_str(), WILDCARD_PRINCIPAL]
    }

    /// Selects this requester's ACLs from a list that is sorted by principal.
    fn applicable<'a>(self, all: &'a Acls, acls: &'a [Arc<Acl>]) -> impl Iterator<Item = &'a Acl> {
        let own = self.names().into_iter().flat_map(move |principal| {
            let first = acls.partition_point(|acl| acl.principal.as_str() < principal);
            acls[first..].iter().take_while(move |acl| acl.principal == principal)
        });
        own.map(|acl| &**acl).filter(move |acl| all.applies_to_host(acl, self.host))
    }
}

fn names(acl: &Acl, operation: Operation) -> bool {
    acl.operation == operation || acl.operation == Operation::All
}

/// Only an Allow implies other operations: denying Read does not deny Describe.
fn implies(allow: &Acl, operation: Operation) -> bool {
    use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    names(allow, operation)
        || matches!(
            (allow.operation, operation),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
}

/// True if both ACLs allow something, and `wide` allows everything that `narrow` does.
#[must_use]
pub fn includes(wide: &Acl, narrow: &Acl) -> bool {
    let names_all = |acl: &Acl| acl.pattern_type == PatternType::Literal && acl.resource_name == WILDCARD;
    let has_many_names = narrow.pattern_type == PatternType::Prefixed;
    let covers_names = names_all(wide)
        || !names_all(narrow)
            && wide.covers_name(&narrow.resource_name)
            && (wide.pattern_type == PatternType::Prefixed || !has_many_names);
    [wide.permission, narrow.permission] == [Permission::Allow; 2]
        && wide.principal == narrow.principal
        && wide.resource_type == narrow.resource_type
        && covers_names
        && (wide.host == narrow.host || wide.host == WILDCARD)
        && implies(wide, narrow.operation)
}
