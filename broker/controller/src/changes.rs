//! Describes the changes that a client's controller request makes, for the audit log.
//!
//! Invariant: a description contains no secret.

use crate::{AlterOp, Reply, Request, ScramAlteration, TopicRef};
use ottla_metadata::ConfigResource;
use ottla_metadata::diagnostics::Examples;
use ottla_types::move_plan::NewMovePlan;
use ottla_types::scram::ScramMechanism;
use ottla_types::settings::{broker, group, topic};
use std::collections::BTreeSet;

/// The changes of one request, all of the same kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// A fixed phrase such as `create ACL`.
    pub action: &'static str,
    /// One description for each changed item. It contains text that the client chose.
    pub details: Vec<String>,
}

impl Changes {
    fn new(action: &'static str, details: impl IntoIterator<Item = String>) -> Self {
        Self { action, details: details.into_iter().collect() }
    }

    /// The changes that `request` attempts.
    #[must_use]
    pub fn requested(request: &Request) -> Self {
        match request {
            Request::CreateTopics { validate_only: true, .. }
            | Request::CreatePartitions { validate_only: true, .. }
            | Request::IncrementalAlterConfigs { validate_only: true, .. }
            | Request::AlterConfigs { validate_only: true, .. }
            | Request::AlterClientQuotas { validate_only: true, .. }
            | Request::UpdateFeatures { validate_only: true, .. }
            | Request::DescribeMovePlans
            | Request::DescribeSessions => Self::default(),
            Request::Metered { request, .. } => Self::requested(request),
            Request::AlterClientQuotas { alterations, .. } => {
                Self::new("alter quotas", alterations.iter().map(ToString::to_string))
            }
            Request::CreateAcls { acls } => Self::new("create ACL", acls.iter().map(ToString::to_string)),
            Request::DeleteAcls { filters } => {
                Self::new("delete ACL", filters.iter().map(|filter| format!("{filter:?}")))
            }
            Request::AlterScramCredentials(alterations) => {
                // The reply has one result for each user.
                let mut users = BTreeSet::new();
                let first = alterations.iter().filter(|alteration| users.insert(&alteration.user));
                Self::new("alter credential", first.map(credential))
            }
            Request::SetAccessKey { user, secret } => {
                let verb = if secret.is_some() { "Set" } else { "Delete" };
                Self::new("alter credential", [format!("{verb} access key of user {user}")])
            }
            Request::CreateTopics { topics, .. } => {
                Self::new("create topic", topics.iter().map(|topic| topic.name.clone()))
            }
            Request::DeleteTopics { topics } => Self::new("delete topic", topics.iter().map(topic_name)),
            Request::CreatePartitions { topics, .. } => {
                Self::new("create partitions", topics.iter().map(|topic| topic.name.clone()))
            }
            Request::IncrementalAlterConfigs { resources, .. } => {
                let details = resources.iter().map(|(resource, changes)| {
                    settings(resource, changes.iter().map(|it| (it.op, &*it.key, it.value.as_deref())))
                });
                Self::new("alter configs", details)
            }
            Request::AlterConfigs { resources, .. } => {
                let details = resources.iter().map(|(resource, values)| {
                    settings(
                        resource,
                        values.iter().map(|(key, value)| (AlterOp::Set, &**key, value.as_deref())),
                    )
                });
                Self::new("replace configs", details)
            }
            Request::Reassign { moves, .. } => Self::new(
                "reassign",
                moves.iter().map(|(partition, to)| match to {
                    Some(to) => format!("{partition} to {:?}", to.iter().map(|id| id.0).collect::<Vec<_>>()),
                    None => format!("{partition} cancelled"),
                }),
            ),
            Request::SubmitMovePlan(plan) | Request::SubmitProposal { plan, .. } => {
                Self::new("submit move plan", [move_plan(plan)])
            }
            Request::AlterMovePlan { name, action } => {
                Self::new("alter move plan", [format!("{name}: {action:?}")])
            }
            Request::AskPermit(permit) if permit.dry_run => Self::default(),
            Request::ElectLeaders { .. }
            | Request::UpdateFeatures { .. }
            | Request::UnregisterBroker { .. }
            | Request::CordonBroker { .. }
            | Request::AskPermit(_)
            | Request::PermitAll { .. }
            | Request::ReleasePermit { .. }
            | Request::PreferVoter { .. } => Self::new("administer cluster", [format!("{request:?}")]),
            // Brokers make these requests on their own behalf.
            Request::RegisterBroker(_)
            | Request::BrokerHeartbeat(_)
            | Request::SuspectBroker { .. }
            | Request::AlterPartition { .. }
            | Request::AssignReplicas(_)
            | Request::Mirror { .. }
            | Request::Tier(_)
            | Request::ReportLogs(_)
            | Request::AllocateProducerIds { .. } => Self::default(),
        }
    }

    /// Narrows the requested changes to those that `reply` confirms.
    #[must_use]
    pub fn applied(self, reply: &Reply) -> Self {
        let action = self.action;
        match reply {
            _ if self.details.is_empty() => self,
            Reply::Metered { reply, .. } => self.applied(reply),
            Reply::AlterClientQuotas(results) => self.select(results.iter().map(Result::is_ok)),
            Reply::CreateAcls(results) => self.select(results.iter().map(|result| *result == Ok(true))),
            Reply::DeleteAcls(results) => {
                let deleted: BTreeSet<_> = results.iter().flatten().flatten().collect();
                Self::new(action, deleted.into_iter().map(ToString::to_string))
            }
            Reply::CreateTopics(results) => Self::new(action, succeeded(results)),
            Reply::CreatePartitions(results) => Self::new(action, succeeded(results)),
            Reply::DeleteTopics(results) => {
                Self::new(action, results.iter().flat_map(|(_, result)| result).map(|(_, name)| name.clone()))
            }
            Reply::AlterConfigs(results) => self.select(results.iter().map(|(_, result)| result.is_ok())),
            Reply::AlterScramCredentials(results) => {
                self.select(results.iter().map(|(_, result)| result.is_ok()))
            }
            Reply::Reassign(results) => self.select(results.iter().map(|(_, result)| result.is_ok())),
            Reply::UpdateFeatures(Err(_))
            | Reply::UnregisterBroker(Err(_))
            | Reply::MovePlan(Err(_))
            | Reply::Mirror(Err(_))
            | Reply::SetAccessKey(Err(_))
            | Reply::CordonBroker(Err(_))
            | Reply::ReleasePermit(Err(_))
            | Reply::PreferVoter(Err(_))
            | Reply::Permit(crate::permit::PermitReply::Refused(_)) => Self::default(),
            _ => self,
        }
    }

    /// Keeps the items whose flag is set; the flags are in request order.
    fn select(self, is_applied: impl Iterator<Item = bool>) -> Self {
        let details = self.details.into_iter().zip(is_applied);
        Self::new(self.action, details.filter_map(|(detail, is_applied)| is_applied.then_some(detail)))
    }
}

fn succeeded<T, E>(results: &[(String, Result<T, E>)]) -> impl Iterator<Item = String> {
    results.iter().filter(|(_, result)| result.is_ok()).map(|(name, _)| name.clone())
}

fn move_plan(NewMovePlan { name, reason, moves, limits }: &NewMovePlan) -> String {
    let topics: BTreeSet<&str> = moves.iter().map(|planned| &*planned.topic).collect();
    let topics: Examples = topics.into_iter().map(str::to_owned).collect();
    format!("{name}: {} partitions of {topics} with {limits:?}: {reason}", moves.len())
}

fn credential(alteration: &ScramAlteration) -> String {
    let verb = if alteration.credential.is_some() { "Set" } else { "Delete" };
    let mechanism =
        ScramMechanism::from_id(alteration.mechanism.into()).map_or("SCRAM", ScramMechanism::name);
    format!("{verb} {mechanism} of user {}", alteration.user)
}

fn topic_name(topic: &TopicRef) -> String {
    match topic {
        TopicRef::Name(name) => name.clone(),
        TopicRef::Id(id) => id.to_string(),
    }
}

/// Shows a value only if its setting is known not to be sensitive.
fn settings<'a>(
    resource: &ConfigResource,
    changes: impl Iterator<Item = (AlterOp, &'a str, Option<&'a str>)>,
) -> String {
    let changes = changes.map(|(op, key, value)| {
        let setting = topic::lookup(key).or_else(|| group::lookup(key)).or_else(|| broker::lookup(key));
        match value.filter(|_| op != AlterOp::Delete) {
            None => format!("{op:?} {key}"),
            Some(value) if setting.is_some_and(|setting| !setting.is_sensitive()) => {
                format!("{op:?} {key}={value}")
            }
            Some(_) => format!("{op:?} {key}=[hidden]"),
        }
    });
    format!("{:?} {}: {}", resource.kind, resource.name, changes.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::ErrorCode;

    fn replace(validate_only: bool) -> Request {
        let value = |key: &str| (key.to_owned(), Some("5".to_owned()));
        let resources = vec![
            (ConfigResource::topic("a"), vec![value("retention.ms")]),
            (ConfigResource::all_brokers(), vec![value("ssl.key.password"), value("no.such.key")]),
        ];
        Request::AlterConfigs { resources, validate_only, compared: Vec::new() }
    }

    #[test]
    fn sensitive_and_unknown_settings_have_their_values_hidden() {
        assert_eq!(
            Changes::requested(&replace(false)).details,
            [
                "Topic a: Set retention.ms=5",
                "Broker : Set ssl.key.password=[hidden], Set no.such.key=[hidden]"
            ]
        );
    }

    #[test]
    fn rejected_and_merely_validated_items_are_not_changes() {
        let reply = Reply::AlterConfigs(vec![
            (ConfigResource::topic("a"), Ok(())),
            (ConfigResource::all_brokers(), Err(ErrorCode::InvalidConfig.into())),
        ]);
        let applied = |validate_only| Changes::requested(&replace(validate_only)).applied(&reply).details;
        assert_eq!(applied(false), ["Topic a: Set retention.ms=5"]);
        assert_eq!(applied(true), [""; 0]);
    }
}
