//! Converts ACLs and their filters to and from the messages of DescribeAcls, CreateAcls and DeleteAcls.

use kafka_protocol::messages::DescribeAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::DeleteAclsMatchingAcl;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::protocol::StrBytes;
use ottla_types::acl::{
    Acl, AclFilter, InvalidAcl, Operation, PatternFilter, PatternType, Permission, ResourceType,
};

/// The code of `ANY` in each of the four enumerations.
const ANY: i8 = 1;
/// The code of Kafka's `PatternType.MATCH`.
const MATCH: i8 = 2;

/// A message that carries a `T`.
pub trait Carries<T> {
    fn from_value(value: &T) -> Self;

    /// Fails if a code has no meaning in its field.
    fn to_value(&self) -> Result<T, InvalidAcl>;
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn unless_any<T>(code: i8, parse: fn(i8) -> Result<T, InvalidAcl>) -> Result<Option<T>, InvalidAcl> {
    (code != ANY).then(|| parse(code)).transpose()
}

/// The messages differ only in the name of the field for the pattern type.
macro_rules! acl_messages {
    ($($message:ident: $pattern_type:ident;)*) => {$(
        impl Carries<Acl> for $message {
            fn from_value(acl: &Acl) -> Self {
                let mut message = Self::default()
                    .with_principal(text(&acl.principal))
                    .with_resource_type(acl.resource_type.code())
                    .with_resource_name(text(&acl.resource_name))
                    .with_host(text(&acl.host))
                    .with_operation(acl.operation.code())
                    .with_permission_type(acl.permission.code());
                message.$pattern_type = acl.pattern_type.code();
                message
            }

            fn to_value(&self) -> Result<Acl, InvalidAcl> {
                Ok(Acl {
                    principal: self.principal.to_string(),
                    resource_type: ResourceType::from_code(self.resource_type)?,
                    pattern_type: PatternType::from_code(self.$pattern_type)?,
                    resource_name: self.resource_name.to_string(),
                    host: self.host.to_string(),
                    operation: Operation::from_code(self.operation)?,
                    permission: Permission::from_code(self.permission_type)?,
                })
            }
        }
    )*};
}

acl_messages! {
    AclCreation: resource_pattern_type;
    DeleteAclsMatchingAcl: pattern_type;
}

macro_rules! filter_messages {
    ($($message:ident),*) => {$(
        impl Carries<AclFilter> for $message {
            fn from_value(filter: &AclFilter) -> Self {
                let pattern = match filter.pattern {
                    PatternFilter::Any => ANY,
                    PatternFilter::Match => MATCH,
                    PatternFilter::Exactly(pattern_type) => pattern_type.code(),
                };
                Self::default()
                    .with_principal_filter(filter.principal.as_deref().map(text))
                    .with_resource_type_filter(filter.resource_type.map_or(ANY, ResourceType::code))
                    .with_pattern_type_filter(pattern)
                    .with_resource_name_filter(filter.resource_name.as_deref().map(text))
                    .with_host_filter(filter.host.as_deref().map(text))
                    .with_operation(filter.operation.map_or(ANY, Operation::code))
                    .with_permission_type(filter.permission.map_or(ANY, Permission::code))
            }

            fn to_value(&self) -> Result<AclFilter, InvalidAcl> {
                Ok(AclFilter {
                    principal: self.principal_filter.as_deref().map(str::to_owned),
                    resource_type: unless_any(self.resource_type_filter, ResourceType::from_code)?,
                    pattern: match self.pattern_type_filter {
                        ANY => PatternFilter::Any,
                        MATCH => PatternFilter::Match,
                        code => PatternFilter::Exactly(PatternType::from_code(code)?),
                    },
                    resource_name: self.resource_name_filter.as_deref().map(str::to_owned),
                    host: self.host_filter.as_deref().map(str::to_owned),
                    operation: unless_any(self.operation, Operation::from_code)?,
                    permission: unless_any(self.permission_type, Permission::from_code)?,
                })
            }
        }
    )*};
}

filter_messages!(DescribeAclsRequest, DeleteAclsFilter);

/// Groups ACLs by their resource pattern, as a DescribeAcls response does.
pub fn to_resources<'a>(acls: &'a mut [&Acl]) -> impl Iterator<Item = DescribeAclsResource> + 'a {
    fn pattern(acl: &Acl) -> (ResourceType, PatternType, &str) {
        (acl.resource_type, acl.pattern_type, &acl.resource_name)
    }
    let entry = |acl: &&Acl| {
        AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    };
    acls.sort_by_key(|acl| pattern(acl));
    let sorted: &'a [&'a Acl] = acls;
    sorted.chunk_by(|a, b| pattern(a) == pattern(b)).map(move |group| {
        let (resource_type, pattern_type, name) = pattern(group[0]);
        DescribeAclsResource::default()
            .with_resource_type(resource_type.code())
            .with_pattern_type(pattern_type.code())
            .with_resource_name(text(name))
            .with_acls(group.iter().map(entry).collect())
    })
}

/// The inverse of [`to_resources`].
pub fn from_resources(resources: &[DescribeAclsResource]) -> Result<Vec<Acl>, InvalidAcl> {
    let entries =
        resources.iter().flat_map(|resource| resource.acls.iter().map(move |entry| (resource, entry)));
    let acls = entries.map(|(resource, entry)| {
        Ok(Acl {
            principal: entry.principal.to_string(),
            resource_type: ResourceType::from_code(resource.resource_type)?,
            pattern_type: PatternType::from_code(resource.pattern_type)?,
            resource_name: resource.resource_name.to_string(),
            host: entry.host.to_string(),
            operation: Operation::from_code(entry.operation)?,
            permission: Permission::from_code(entry.permission_type)?,
        })
    });
    acls.collect()
}
