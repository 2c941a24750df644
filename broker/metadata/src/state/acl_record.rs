//! The metadata records that create and delete ACLs.

use super::error::ReplayError;
use ottla_types::acl::{Acl, InvalidAcl, Operation, PatternType, Permission, ResourceType};

/// Creates an ACL. The enumerations have Kafka's wire codes. Requires metadata version 3.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AccessControlEntry {
    #[prost(int32, tag = "1")]
    pub resource_type: i32,
    #[prost(string, tag = "2")]
    pub resource_name: String,
    #[prost(int32, tag = "3")]
    pub pattern_type: i32,
    #[prost(string, tag = "4")]
    pub principal: String,
    #[prost(string, tag = "5")]
    pub host: String,
    #[prost(int32, tag = "6")]
    pub operation: i32,
    #[prost(int32, tag = "7")]
    pub permission_type: i32,
}

/// Deletes an ACL. Requires metadata version 3.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveAccessControlEntry {
    #[prost(message, required, tag = "1")]
    pub entry: AccessControlEntry,
}

impl From<&Acl> for AccessControlEntry {
    fn from(acl: &Acl) -> Self {
        Self {
            resource_type: acl.resource_type.code().into(),
            resource_name: acl.resource_name.clone(),
            pattern_type: acl.pattern_type.code().into(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code().into(),
            permission_type: acl.permission.code().into(),
        }
    }
}

impl AccessControlEntry {
    pub(super) fn parse(&self) -> Result<Acl, ReplayError> {
        fn code<T>(code: i32, parse: fn(i8) -> Result<T, InvalidAcl>) -> Result<T, ReplayError> {
            i8::try_from(code).ok().and_then(|code| parse(code).ok()).ok_or(ReplayError::UnknownAclCode(code))
        }
        Ok(Acl {
            principal: self.principal.clone(),
            resource_type: code(self.resource_type, ResourceType::from_code)?,
            pattern_type: code(self.pattern_type, PatternType::from_code)?,
            resource_name: self.resource_name.clone(),
            host: self.host.clone(),
            operation: code(self.operation, Operation::from_code)?,
            permission: code(self.permission_type, Permission::from_code)?,
        })
    }
}
