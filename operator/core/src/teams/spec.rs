//! The entries of a Cluster's `spec.teams`.

use crate::dependent::DNS_LABEL;
use crate::user::Quotas;
use kube::KubeSchema;
use ottla_types::acl::{Operation, PatternType, ResourceType};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A prefix can match neither the wildcard nor an internal topic.
const PREFIX: &str = r"^[a-zA-Z0-9][!-)+-~]*$";

/// The names and rights that the resources of one namespace may claim. A name that matches the prefixes
/// of several teams belongs to those with the longest.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Team {
    /// The team's namespace, which the operator must watch.
    #[schemars(length(min = 1, max = 63), regex(pattern = DNS_LABEL))]
    pub namespace: String,
    /// Prefixes of the topics that the team may manage, grant access to and use for dead letters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), inner(length(max = 200), regex(pattern = PREFIX)))]
    pub topic_prefixes: Vec<String>,
    /// Prefixes of the groups that the team may configure and grant access to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), inner(length(max = 200), regex(pattern = PREFIX)))]
    pub group_prefixes: Vec<String>,
    /// Prefixes of the transactional ids that the team may grant access to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), inner(length(max = 200), regex(pattern = PREFIX)))]
    pub transactional_id_prefixes: Vec<String>,
    /// Prefixes of the names of the team's principals, without `User:` and `CN=`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), inner(length(max = 200), regex(pattern = PREFIX)))]
    pub user_prefixes: Vec<String>,
    /// Further rights that the team may give its Users, such as reading a topic of another team.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub grants: Vec<Grant>,
    /// Maximum number of partitions in all topics of the team. With this limit, the topic operations `Create`,
    /// `Alter` and `All` need an entry in `grants`, because clients could use them to exceed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_000_000))]
    pub max_partitions: Option<i32>,
    /// Maximum number of principals.
    #[serde(default = "default_max_users")]
    #[schemars(range(min = 0, max = 1_000_000))]
    pub max_users: i32,
    /// Maximum number of ACLs of all principals. Each operation of a rule is one ACL.
    #[serde(default = "default_max_acls")]
    #[schemars(range(min = 0, max = 1_000_000))]
    pub max_acls: i32,
    /// The highest quotas of each User, which also apply to a User that sets none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_quotas: Option<Quotas>,
}

const fn default_max_users() -> i32 {
    100
}

const fn default_max_acls() -> i32 {
    2000
}

/// Operations that a team may allow on the resources that match a name.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Grant {
    /// The type of the resources.
    #[schemars(with = "String", extend("enum" = ResourceType::VALUES))]
    pub resource: ResourceType,
    /// The name of a resource, a prefix, or `*` for all and for the `Cluster`.
    #[schemars(length(min = 1, max = 255))]
    pub name: String,
    /// Whether `name` is a whole name or a prefix.
    #[serde(default = "crate::user::literal")]
    #[schemars(with = "String", extend("enum" = PatternType::VALUES))]
    pub pattern_type: PatternType,
    /// The operations, such as `Read`, `Write` or `All`.
    #[schemars(
        with = "Vec<String>",
        length(min = 1, max = 14),
        extend("items" = {"type": "string", "enum": Operation::VALUES})
    )]
    pub operations: Vec<Operation>,
}
