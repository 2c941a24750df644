//! Keeps producers from writing to topics of a source. Repeating an operation has no further effect.

use super::{Source, fence_acl};
use crate::{Admin, AlterOp, ApiError, ClientError, ConfigResource, ResourceKind};
use ottla_types::ErrorCode;
use ottla_types::acl::{Acl, AclFilter, ResourceType};
use ottla_types::mirror::settings::READ_ONLY;

const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const TOPICS_PER_REQUEST: usize = 200;

impl Source {
    /// Sets `ottla.read.only` on the topics of an Ottla source. Any other source gets a [`fence_acl`], which does
    /// not apply to its super users.
    ///
    /// # Errors
    /// Fails before any change with `SECURITY_DISABLED` if an ACL is needed and the source has no authorizer, and
    /// with `POLICY_VIOLATION` if the ACL could lock out readers.
    pub async fn fence(&self, topics: &[String]) -> Result<(), ClientError> {
        if self.has_mirrors().await? {
            return set_read_only(self.admin(), topics, true).await;
        }
        self.check_fence_acls(topics).await?;
        let acls: Vec<_> = topics.iter().map(|topic| fence_acl(topic)).collect();
        let created: Result<(), _> = self.admin().create_acls(&acls).await?.into_iter().collect();
        created.map_err(|error| ClientError::refused("fencing the source", error))
    }

    /// Lifts the fences of [`Source::fence`]. A topic without one is left alone.
    pub async fn unfence(&self, topics: &[String]) -> Result<(), ClientError> {
        if self.has_mirrors().await? {
            return set_read_only(self.admin(), topics, false).await;
        }
        let acls = self.acls().await?.unwrap_or_default();
        let fences = topics.iter().map(|topic| fence_acl(topic)).filter(|fence| acls.contains(fence));
        let filters: Vec<_> = fences.map(AclFilter::from).collect();
        if filters.is_empty() {
            return Ok(());
        }
        let deleted: Result<Vec<_>, _> = self.admin().delete_acls(&filters).await?.into_iter().collect();
        deleted.map(drop).map_err(|error| ClientError::refused("lifting the source's fence", error))
    }

    /// Fails if an ACL cannot fence `topics` safely.
    pub(super) async fn check_fence_acls(&self, topics: &[String]) -> Result<(), ClientError> {
        let refuse = |code, message| {
            Err(ClientError::refused(
                "the source cannot be fenced",
                ApiError { code, message: Some(message) },
            ))
        };
        let Some(acls) = self.acls().await? else {
            let message = "it has no authorizer; stop its producers yourself, and promote without a fence";
            return refuse(ErrorCode::SecurityDisabled, message.to_owned());
        };
        let Some(topic) = first_without_acl(topics, &acls) else { return Ok(()) };
        if !self.may_allow_everyone().await {
            return Ok(());
        }
        let message = format!(
            "topic {topic} has no ACL, so one that denies Write would end {ALLOW_EVERYONE} for its readers, \
             including the mirror; allow them Read and DescribeConfigs first, or promote without a fence"
        );
        refuse(ErrorCode::PolicyViolation, message)
    }

    /// Kafka lists an authorizer's setting only if it is set, and hides its value.
    pub(super) async fn may_allow_everyone(&self) -> bool {
        let Ok(brokers) = self.admin().client().broker_ids().await else { return true };
        for broker in brokers {
            let resource = ConfigResource { kind: ResourceKind::Broker, name: broker.to_string() };
            let Ok(entries) = self.admin().describe_configs(&resource, None, false).await else {
                return true;
            };
            if entries
                .iter()
                .any(|entry| entry.key == ALLOW_EVERYONE && entry.value.as_deref() != Some("false"))
            {
                return true;
            }
        }
        false
    }
}

/// Ignores topics that do not exist.
pub(super) async fn set_read_only(
    admin: &Admin,
    topics: &[String],
    is_read_only: bool,
) -> Result<(), ClientError> {
    let change = if is_read_only { AlterOp::Set("true".to_owned()) } else { AlterOp::Delete };
    let change = vec![(READ_ONLY.to_owned(), change)];
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        let changes: Vec<_> =
            chunk.iter().map(|topic| (ConfigResource::topic(topic), change.clone())).collect();
        for (topic, altered) in admin.alter_configs_of(&changes).await? {
            if let Some(error) =
                altered.err().filter(|error| error.code != ErrorCode::UnknownTopicOrPartition)
            {
                return Err(ClientError::refused(format!("{READ_ONLY} of topic {}", topic.name), error));
            }
        }
    }
    Ok(())
}

pub(super) fn first_without_acl<'a>(topics: &'a [String], acls: &[Acl]) -> Option<&'a String> {
    let has_acl = |topic: &str| {
        acls.iter().any(|acl| acl.resource_type == ResourceType::Topic && acl.covers_name(topic))
    };
    topics.iter().find(|topic| !has_acl(topic))
}
