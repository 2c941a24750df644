//! The permissions that the brokers ask for in each change.
//!
//! The console grants nothing by this table. It leaves out the buttons that would fail, and explains a denial.

use super::segments;
use crate::error::Error;
use crate::visit::Visit;
use hyper::StatusCode;
use ottla_admin::rights::{self, Rights};
use ottla_client::{ClientError, GroupDescription};
use ottla_types::acl::Operation;
use std::time::Duration;

/// A page offers every change rather than wait longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The user's rights on the one resource that a page is about.
pub type Known = Option<(Scope, Rights)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Topic,
    Group,
    Cluster,
}

/// The operation that a change needs on the resource of its page.
fn operation_of(path: &str) -> Option<(Scope, Operation)> {
    Some(match segments(path)[..] {
        ["topics", _, "produce"] => (Scope::Topic, Operation::Write),
        ["topics", _, "grow"] => (Scope::Topic, Operation::Alter),
        ["topics", _, "setting"] => (Scope::Topic, Operation::AlterConfigs),
        ["topics", _, "delete" | "empty"] => (Scope::Topic, Operation::Delete),
        ["groups", "reset" | "retry" | "run"] => (Scope::Group, Operation::Read),
        ["groups", "delete" | "discard" | "cancel" | "purge"] => (Scope::Group, Operation::Delete),
        ["groups", "pause" | "limit" | "filter"] => (Scope::Group, Operation::AlterConfigs),
        ["access", "password" | "delete"] | ["access", "acls", _] | ["balance", "approve"] => {
            (Scope::Cluster, Operation::Alter)
        }
        ["access", "quotas", _] => (Scope::Cluster, Operation::AlterConfigs),
        _ => return None,
    })
}

/// All that a page or a change needs, in words.
fn in_words(path: &str) -> Option<String> {
    let words = match segments(path)[..] {
        ["new-topic"] => "Create on the topic or on the cluster",
        ["topics", _, "settings"] => "Describe and DescribeConfigs on the topic",
        ["topics", _] | ["topics", _, "traffic" | "partitions"] => "Describe on the topic",
        ["topics", _, "record" | "resend" | "download" | "export"] => "Read on the topic",
        ["groups", "show" | "members"] => "Describe on the group and on its topics",
        ["groups", "jobs"] => "Describe on the group, and Read on its topics and on its dead-letter topic",
        ["groups", "reset" | "run"] => "Read on the group and on its topics",
        ["groups", "filter"] => "AlterConfigs on the group and, for a declared queue, Read on its topics",
        ["groups", "retry"] => "Read on the group and on its dead-letter topic",
        ["groups", "discard"] => "Delete on the group, and Read on its dead-letter topic",
        ["groups", "cancel" | "purge"] => "Delete on the group, and Read on its topics",
        ["transactions", "abort"] => {
            "Alter on the cluster, Read on the topic, and Describe on __transaction_state and \
             on all transactional ids"
        }
        ["transactions", "terminate"] => "Write on the transactional id",
        ["balance" | "brokers" | "mirrors" | "access"] | ["access", "acls"] => "Describe on the cluster",
        ["access", "quotas"] => "DescribeConfigs on the cluster",
        ["brokers", _] | ["access", "check"] => "Describe and DescribeConfigs on the cluster",
        _ => {
            let (scope, operation) = operation_of(path)?;
            return Some(format!("{operation} on the {}", format!("{scope:?}").to_lowercase()));
        }
    };
    Some(words.to_owned())
}

/// Adds the permissions to a denial that does not name them yet.
pub fn explain(path: &str, error: Error) -> Error {
    match in_words(path) {
        Some(permissions) => error.naming(&permissions),
        None => error,
    }
}

/// Whether the brokers have said that they would deny the change at `url`.
pub fn is_denied(visit: &Visit, url: &str) -> bool {
    let path = url.split('?').next().unwrap_or(url);
    let both = operation_of(path).zip(visit.rights.get());
    both.is_some_and(|((needed, operation), (known, rights))| needed == known && rights.lack(operation))
}

/// The answer instead of a form that [`is_denied`].
pub fn denial() -> Error {
    Error::new(StatusCode::FORBIDDEN, format!("You are not authorized.{}", crate::error::ACL_ADVICE))
}

/// Looks up the rights on a topic or on the cluster. Those on a group need its coordinator.
pub async fn look_up(visit: &Visit) {
    match segments(&visit.path)[..] {
        ["topics", topic, ..] => remember(visit, Scope::Topic, rights::on_topic(visit.admin(), topic)).await,
        ["access" | "balance", ..] => {
            remember(visit, Scope::Cluster, rights::on_cluster(visit.admin())).await
        }
        _ => {}
    }
}

pub async fn look_up_group(visit: &Visit, group: &GroupDescription) {
    remember(visit, Scope::Group, rights::on_group(visit.admin(), group)).await;
}

async fn remember(visit: &Visit, scope: Scope, lookup: impl Future<Output = Result<Rights, ClientError>>) {
    // A cluster with an authorizer always needs a login.
    if visit.app.gateway.config.needs_login
        && visit.may_change()
        && let Ok(Ok(rights)) = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await
    {
        visit.rights.set(Some((scope, rights)));
    }
}
