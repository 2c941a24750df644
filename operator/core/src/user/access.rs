//! The ACLs and quotas of a User.

use ottla_types::acl::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD};
use ottla_types::quota::QuotaKey;
use ottla_types::security::Principal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Allows or denies operations on the resources that match a name.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AclRule {
    /// The type of the resources.
    #[schemars(with = "String", extend("enum" = ResourceType::VALUES))]
    pub resource: ResourceType,
    /// The name of a resource, a prefix, or `*` for all. It is required except for `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// Whether `name` is a whole name or a prefix.
    #[serde(default = "literal")]
    #[schemars(with = "String", extend("enum" = PatternType::VALUES))]
    pub pattern_type: PatternType,
    /// The operations, such as `Read`, `Write` or `All`. Allowing `Read` or `Write` also allows `Describe`.
    #[schemars(
        with = "Vec<String>",
        length(min = 1, max = 14),
        extend("items" = {"type": "string", "enum": Operation::VALUES})
    )]
    pub operations: Vec<Operation>,
    /// The IP address of the client as brokers see it, its network such as `10.0.0.0/8`, or `*` for any.
    #[serde(default = "any_host")]
    #[schemars(length(min = 1, max = 45))]
    pub host: String,
    /// A rule that denies overrides every rule that allows.
    #[serde(rename = "type", default = "allow")]
    #[schemars(with = "String", extend("enum" = Permission::VALUES))]
    pub permission: Permission,
}

pub(crate) const fn literal() -> PatternType {
    PatternType::Literal
}

fn any_host() -> String {
    WILDCARD.to_owned()
}

const fn allow() -> Permission {
    Permission::Allow
}

impl AclRule {
    /// One ACL for each operation.
    pub fn acls(&self, principal: &Principal) -> impl Iterator<Item = Acl> {
        let default_name = if self.resource == ResourceType::Cluster { CLUSTER_NAME } else { "" };
        self.operations.iter().map(move |&operation| Acl {
            principal: principal.to_string(),
            resource_type: self.resource,
            pattern_type: self.pattern_type,
            resource_name: self.name.as_deref().unwrap_or(default_name).to_owned(),
            host: self.host.clone(),
            operation,
            permission: self.permission,
        })
    }

    /// The reverse of [`Self::acls`]. Neighbours that differ only in their operation become one rule.
    #[must_use]
    pub fn group<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Vec<Self> {
        let mut rules: Vec<Self> = Vec::new();
        for acl in acls {
            let mut rule = Self {
                resource: acl.resource_type,
                name: Some(acl.resource_name.clone()),
                pattern_type: acl.pattern_type,
                operations: rules.last().map(|last| last.operations.clone()).unwrap_or_default(),
                host: acl.host.clone(),
                permission: acl.permission,
            };
            if rules.pop_if(|last| *last == rule).is_none() {
                rule.operations.clear();
            }
            rule.operations.push(acl.operation);
            rules.push(rule);
        }
        rules
    }
}

/// The client quotas of a user.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Quotas {
    /// Bytes per second that the user may produce to each broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub producer_byte_rate: Option<i64>,
    /// Bytes per second that the user may fetch from each broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub consumer_byte_rate: Option<i64>,
    /// The time that each broker may spend on the user's requests, where 100 is one thread.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0.001))]
    pub request_percentage: Option<f64>,
    /// Partitions per second that the user may create or delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0.001))]
    pub controller_mutation_rate: Option<f64>,
}

impl Quotas {
    /// The limits that are set, by Kafka's keys.
    #[must_use]
    pub fn limits(&self) -> BTreeMap<QuotaKey, f64> {
        let all = [
            (QuotaKey::ProducerByteRate, self.producer_byte_rate.map(|rate| rate as f64)),
            (QuotaKey::ConsumerByteRate, self.consumer_byte_rate.map(|rate| rate as f64)),
            (QuotaKey::RequestPercentage, self.request_percentage),
            (QuotaKey::ControllerMutationRate, self.controller_mutation_rate),
        ];
        all.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }
}
