//! The flags that name resources, and the ACLs or filters that they stand for.

use clap::Args;
use ottla_types::acl::{
    Acl, AclFilter, HostPattern, InvalidHost, Operation, PatternFilter, PatternType, Permission, Resource,
    ResourceType, WILDCARD,
};
use ottla_types::security::Principal;

#[derive(Debug, Args)]
pub(super) struct ResourceArgs {
    /// A topic, or `*` for all. Repeatable.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A consumer group, or `*` for all. Repeatable.
    #[arg(long, value_name = "ID")]
    group: Vec<String>,
    /// A transactional id, or `*` for all. Repeatable.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster as a whole.
    #[arg(long)]
    cluster: bool,
}

impl ResourceArgs {
    pub(super) fn resources(&self) -> Vec<Resource<'_>> {
        let topics = self.topic.iter().map(|name| Resource::topic(name));
        let groups = self.group.iter().map(|name| Resource::group(name));
        let ids = self.transactional_id.iter().map(|name| Resource::transactional_id(name));
        topics.chain(groups).chain(ids).chain(self.cluster.then_some(Resource::CLUSTER)).collect()
    }

    /// One filter for each resource, or `base` itself if there is none.
    pub(super) fn filters(&self, base: AclFilter) -> Vec<AclFilter> {
        let resources = self.resources();
        if resources.is_empty() {
            return vec![base];
        }
        let of_resource = |resource: Resource<'_>| AclFilter {
            resource_type: Some(resource.resource_type),
            resource_name: Some(resource.name.to_owned()),
            ..base.clone()
        };
        resources.into_iter().map(of_resource).collect()
    }
}

#[derive(Debug, Args)]
pub(super) struct EntryArgs {
    /// A principal such as `User:alice`, or `User:*` for everyone. Repeatable.
    #[arg(long, required = true, value_parser = ottla_admin::input::principal)]
    principal: Vec<Principal>,
    #[command(flatten)]
    resources: ResourceArgs,
    /// Treat the names as prefixes.
    #[arg(long)]
    prefixed: bool,
    /// Comma-separated operations, such as read, write, describe or all.
    #[arg(long, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// The operations that a producer needs.
    #[arg(long, requires = "topic")]
    producer: bool,
    /// The operations that a member of a consumer group needs.
    #[arg(long, requires_all = ["topic", "group"])]
    consumer: bool,
    /// Deny the operations instead of allowing them.
    #[arg(long)]
    deny: bool,
    /// The IP address of the client, or its network, such as 10.0.0.0/8. Repeatable.
    #[arg(long, default_value = WILDCARD, value_name = "IP", value_parser = host)]
    host: Vec<String>,
}

fn host(text: &str) -> Result<String, InvalidHost> {
    text.parse::<HostPattern>().map(|_| text.to_owned())
}

impl EntryArgs {
    /// Every combination of the flags. Fails if one of them would have no effect.
    pub(super) fn acls(&self) -> Result<Vec<Acl>, String> {
        let mut acls = Vec::new();
        for resource in self.resources.resources() {
            for operation in self.operations(resource.resource_type)? {
                for principal in &self.principal {
                    acls.extend(self.host.iter().map(|host| Acl {
                        pattern_type: self.pattern_type(resource.resource_type),
                        host: host.clone(),
                        permission: if self.deny { Permission::Deny } else { Permission::Allow },
                        ..Acl::allow(principal.as_str(), operation, resource)
                    }));
                }
            }
        }
        if acls.is_empty() {
            return Err("name a resource with --topic, --group, --transactional-id or --cluster".to_owned());
        }
        acls.sort_unstable();
        acls.dedup();
        Ok(acls)
    }

    /// The filters for all ACLs of the principals, limited to the resources if there are any.
    pub(super) fn broad_filters(&self) -> Vec<AclFilter> {
        let pattern =
            if self.prefixed { PatternFilter::Exactly(PatternType::Prefixed) } else { PatternFilter::Any };
        let of_principal = |principal: &Principal| {
            self.resources.filters(AclFilter {
                principal: Some(principal.to_string()),
                pattern,
                ..AclFilter::default()
            })
        };
        self.principal.iter().flat_map(of_principal).collect()
    }

    fn pattern_type(&self, resource_type: ResourceType) -> PatternType {
        if self.prefixed && resource_type != ResourceType::Cluster {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        }
    }

    /// The shorthands stand for the same operations as in `kafka-acls`.
    fn operations(&self, resource_type: ResourceType) -> Result<Vec<Operation>, String> {
        use Operation::{All, Create, Describe, Read, Write};
        let (producer, consumer): (&[_], &[_]) = match resource_type {
            ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
            ResourceType::Group => (&[], &[Read]),
            ResourceType::TransactionalId => (&[Write, Describe], &[]),
            _ => (&[], &[]),
        };
        let is_supported =
            |operation: &Operation| *operation == All || resource_type.operations().contains(operation);
        if let Some(operation) = self.operation.iter().find(|operation| !is_supported(operation)) {
            return Err(format!("the operation {operation} does not apply to a {resource_type}"));
        }
        let mut operations = self.operation.clone();
        operations.extend(producer.iter().filter(|_| self.producer));
        operations.extend(consumer.iter().filter(|_| self.consumer));
        if operations.is_empty() {
            return Err(format!("choose the operations on the {resource_type} with --operation"));
        }
        Ok(operations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        entry: EntryArgs,
    }

    fn acls(flags: &str) -> Result<Vec<String>, String> {
        let command = Command::parse_from(format!("acl --principal User:a {flags}").split(' '));
        Ok(command.entry.acls()?.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn the_consumer_shorthand_covers_the_topic_and_the_group() {
        assert_eq!(
            acls("--consumer --topic t --group g --prefixed --host 10.0.0.1").unwrap(),
            [
                "Allow User:a Read on Topic:Prefixed:t from 10.0.0.1",
                "Allow User:a Describe on Topic:Prefixed:t from 10.0.0.1",
                "Allow User:a Read on Group:Prefixed:g from 10.0.0.1",
            ]
        );
    }

    #[test]
    fn flags_that_would_have_no_effect_are_refused() {
        assert_eq!(
            acls("--group g --operation write").unwrap_err(),
            "the operation Write does not apply to a Group"
        );
        assert!(acls("--producer --topic t --group g").unwrap_err().contains("--operation"));
        assert!(acls("--operation read").unwrap_err().contains("--topic"));
    }
}
