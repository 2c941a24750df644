//! Decides which names and rights the Topics, Users and Groups of other namespaces may claim on a Cluster.

pub mod cleanup;
mod spec;

pub use spec::{Grant, Team};

use crate::dependent::Dependent;
use ottla_types::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};
use ottla_types::quota::QuotaKey;
use ottla_types::security::Principal;
use std::collections::BTreeMap;

/// The rights of one team, which depend on the prefixes of the others.
#[derive(Debug, Clone, Copy)]
pub struct Admission<'a> {
    pub team: &'a Team,
    all: &'a [Team],
}

type Prefixes = fn(&Team) -> &[String];

impl<'a> Admission<'a> {
    #[must_use]
    pub fn find(all: &'a [Team], namespace: &str) -> Option<Self> {
        all.iter().find(|team| team.namespace == namespace).map(|team| Self { team, all })
    }

    /// Returns `None` for a resource in the Cluster's own namespace, which may claim everything.
    ///
    /// # Errors
    /// If the Cluster does not admit the resource's namespace.
    pub fn of(all: &'a [Team], resource: &impl Dependent) -> Result<Option<Self>, String> {
        if !resource.is_of_team() {
            return Ok(None);
        }
        let namespace = resource.own_namespace();
        let refusal = || format!("the Cluster does not list the namespace {namespace} in spec.teams");
        Self::find(all, namespace).map(Some).ok_or_else(refusal)
    }

    #[must_use]
    pub fn owns_topic(&self, name: &str) -> bool {
        self.owns(|team| &team.topic_prefixes, name, PatternType::Literal)
    }

    /// True if the team could allow its own Users this operation on the topic.
    pub(crate) fn may_use_topic(&self, name: &str, operation: Operation) -> bool {
        let covers = |grant: &Grant| grant.covers(ResourceType::Topic, name, PatternType::Literal, operation);
        self.owns_topic(name) || self.team.grants.iter().any(covers)
    }

    pub(crate) fn owns_group(&self, id: &str) -> bool {
        self.owns(|team| &team.group_prefixes, id, PatternType::Literal)
    }

    pub(crate) fn owns_principal(&self, principal: &Principal) -> bool {
        let name = principal.name().strip_prefix("CN=").unwrap_or(principal.name());
        self.owns(|team| &team.user_prefixes, name, PatternType::Literal)
    }

    /// A denial is always allowed, because it affects only the team's own principal.
    pub(crate) fn allows(&self, acl: &Acl) -> bool {
        let owns = |prefixes| self.owns(prefixes, &acl.resource_name, acl.pattern_type);
        let adds_partitions = matches!(acl.operation, Operation::Create | Operation::Alter | Operation::All);
        let is_own = match acl.resource_type {
            ResourceType::Topic if adds_partitions && self.team.max_partitions.is_some() => false,
            ResourceType::Topic => owns(|team| &team.topic_prefixes),
            ResourceType::Group => owns(|team| &team.group_prefixes),
            ResourceType::TransactionalId => owns(|team| &team.transactional_id_prefixes),
            ResourceType::Cluster => acl.operation == Operation::IdempotentWrite,
            ResourceType::DelegationToken | ResourceType::User => false,
        };
        let covers = |grant: &Grant| {
            grant.covers(acl.resource_type, &acl.resource_name, acl.pattern_type, acl.operation)
        };
        is_own || acl.permission == Permission::Deny || self.team.grants.iter().any(covers)
    }

    pub(crate) fn max_quotas(&self) -> BTreeMap<QuotaKey, f64> {
        self.team.max_quotas.unwrap_or_default().limits()
    }

    /// True if every name that matches the pattern has one of the team's prefixes as its longest.
    fn owns(&self, prefixes: Prefixes, name: &str, pattern: PatternType) -> bool {
        let own = prefixes(self.team);
        let matching = own.iter().filter(|prefix| name.starts_with(*prefix));
        let Some(longest) = matching.map(String::len).max() else { return false };
        let overlaps = |other: &str| {
            name.starts_with(other) || pattern == PatternType::Prefixed && other.starts_with(name)
        };
        let mut all = self.all.iter().flat_map(prefixes);
        !all.any(|other| other.len() > longest && overlaps(other) && !own.contains(other))
    }
}

impl Grant {
    fn covers(&self, resource: ResourceType, name: &str, pattern: PatternType, operation: Operation) -> bool {
        let is_literal = pattern == PatternType::Literal;
        let covers_name = match self.pattern_type {
            PatternType::Literal => self.name == WILDCARD || is_literal && name == self.name,
            PatternType::Prefixed => name != WILDCARD && name.starts_with(&self.name),
        };
        let covers_operation = |granted: &Operation| match (*granted, operation) {
            (Operation::All, _) | (Operation::Read | Operation::Write, Operation::Describe) => true,
            (granted, claimed) => granted == claimed,
        };
        self.resource == resource && covers_name && self.operations.iter().any(covers_operation)
    }
}

/// Explains that a name is outside the prefixes in `field` of a team.
pub(crate) fn foreign_name(name: &str, field: &str, prefixes: &[String]) -> String {
    if prefixes.iter().any(|prefix| name.starts_with(prefix)) {
        format!("{name:?} matches a longer prefix of another team")
    } else {
        format!(
            "{name:?} must begin with one of this namespace's {field} in the Cluster's spec.teams: {prefixes:?}"
        )
    }
}
