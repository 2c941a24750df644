//! Selects ACLs for DescribeAcls and DeleteAcls.

use super::{Acl, Operation, PatternType, Permission, ResourceType};

/// Kafka's `AclBindingFilter`. `None` matches any value, so the default selects all ACLs.
///
/// Principal, host and operation are compared literally: `User:*`, `*` and `All` select only themselves.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AclFilter {
    pub principal: Option<String>,
    pub resource_type: Option<ResourceType>,
    pub pattern: PatternFilter,
    pub resource_name: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

/// How the resource name of a filter is compared with the pattern of an ACL.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum PatternFilter {
    /// Selects literal and prefixed patterns that have exactly this name.
    #[default]
    Any,
    /// Selects every pattern that covers a resource with this name, including the wildcard.
    Match,
    /// Selects the patterns of one type that have exactly this name.
    Exactly(PatternType),
}

impl AclFilter {
    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let name = self.resource_name.as_deref();
        let has_name = name.is_none_or(|name| name == acl.resource_name);
        let has_pattern = match self.pattern {
            PatternFilter::Any => has_name,
            PatternFilter::Match => name.is_none_or(|name| acl.covers_name(name)),
            PatternFilter::Exactly(pattern_type) => has_name && pattern_type == acl.pattern_type,
        };
        has_pattern
            && self.resource_type.is_none_or(|wanted| wanted == acl.resource_type)
            && self.principal.as_ref().is_none_or(|wanted| *wanted == acl.principal)
            && self.host.as_ref().is_none_or(|wanted| *wanted == acl.host)
            && self.operation.is_none_or(|wanted| wanted == acl.operation)
            && self.permission.is_none_or(|wanted| wanted == acl.permission)
    }
}

/// The filter that selects this ACL and no other.
impl From<Acl> for AclFilter {
    fn from(acl: Acl) -> Self {
        Self {
            principal: Some(acl.principal),
            resource_type: Some(acl.resource_type),
            pattern: PatternFilter::Exactly(acl.pattern_type),
            resource_name: Some(acl.resource_name),
            host: Some(acl.host),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}
