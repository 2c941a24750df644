//! Access control lists: their entries, and the filters that select them (KIP-11, KIP-140, KIP-290).

mod codes;
mod filter;
mod host;

pub use codes::{Operation, PatternType, Permission, ResourceType, UnknownName};
pub use filter::{AclFilter, PatternFilter};
pub use host::{HostPattern, InvalidHost};

use crate::ErrorCode;
use std::fmt;
use std::net::IpAddr;

/// The literal resource name, and the host, that match everything.
pub const WILDCARD: &str = "*";
/// The principal that matches every principal, of any type.
pub const WILDCARD_PRINCIPAL: &str = "User:*";
/// The only name of a [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The maximum length of an ACL's resource name, principal and host. Kafka has no such limit.
pub const MAX_TEXT_BYTES: usize = 4096;

/// The object of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Resource<'a> {
    pub resource_type: ResourceType,
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    pub const CLUSTER: Resource<'static> =
        Resource { resource_type: ResourceType::Cluster, name: CLUSTER_NAME };

    #[must_use]
    pub const fn topic(name: &'a str) -> Self {
        Self { resource_type: ResourceType::Topic, name }
    }

    #[must_use]
    pub const fn group(name: &'a str) -> Self {
        Self { resource_type: ResourceType::Group, name }
    }

    #[must_use]
    pub const fn transactional_id(name: &'a str) -> Self {
        Self { resource_type: ResourceType::TransactionalId, name }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.resource_type, self.name)
    }
}

/// Allows or denies one operation on the resources of a pattern to a principal (Kafka's `AclBinding`).
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct Acl {
    /// `Type:name`, or [`WILDCARD_PRINCIPAL`]. The first field, so that sorted ACLs are grouped by it.
    pub principal: String,
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    /// A name or a prefix. The literal name [`WILDCARD`] matches every resource of the type.
    pub resource_name: String,
    /// The client's IP address, its network, or [`WILDCARD`]. As in Kafka, a host name never matches.
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

/// The reason why an ACL cannot be created, or a filter cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    #[error("Invalid {field} {code}")]
    Code { field: &'static str, code: i8 },
    #[error("Invalid empty resource name")]
    EmptyName,
    #[error("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")]
    ClusterName,
    #[error("Could not parse the principal {0:?}; expected the form Type:name, such as User:alice")]
    Principal(String),
    #[error("The resource name, principal and host must each be at most {MAX_TEXT_BYTES} bytes long")]
    TooLong,
}

impl InvalidAcl {
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        ErrorCode::InvalidRequest
    }
}

impl Acl {
    /// Allows `operation` on exactly `resource`, from any host.
    #[must_use]
    pub fn allow(principal: &str, operation: Operation, resource: Resource<'_>) -> Self {
        Self {
            principal: principal.to_owned(),
            resource_type: resource.resource_type,
            pattern_type: PatternType::Literal,
            resource_name: resource.name.to_owned(),
            host: WILDCARD.to_owned(),
            operation,
            permission: Permission::Allow,
        }
    }

    /// Checks what a broker checks before it creates an ACL.
    pub fn validate(&self) -> Result<(), InvalidAcl> {
        if [&self.resource_name, &self.principal, &self.host].iter().any(|text| text.len() > MAX_TEXT_BYTES) {
            Err(InvalidAcl::TooLong)
        } else if self.resource_type == ResourceType::Cluster && self.resource_name != CLUSTER_NAME {
            Err(InvalidAcl::ClusterName)
        } else if self.resource_name.is_empty() {
            Err(InvalidAcl::EmptyName)
        } else if !self.principal.contains(':') {
            Err(InvalidAcl::Principal(self.principal.clone()))
        } else {
            Ok(())
        }
    }

    /// True if the pattern covers a resource of its type that has this name.
    #[must_use]
    pub fn covers_name(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.resource_name == name || self.resource_name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.resource_name),
        }
    }

    /// True if the host covers this client, in a cluster whose feature level allows networks.
    #[must_use]
    pub fn covers_host(&self, host: IpAddr) -> bool {
        self.host.parse().is_ok_and(|pattern: HostPattern| pattern.contains(host))
    }

    /// True if the host is meant as a network, even if it is malformed.
    #[must_use]
    pub fn names_network(&self) -> bool {
        self.host.contains('/')
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, resource_type, pattern_type, resource_name, host, operation, permission } =
            self;
        write!(
            f,
            "{permission} {principal} {operation} on {resource_type}:{pattern_type}:{resource_name} from {host}"
        )
    }
}
