//! Reads the traffic, sizes and lag that a broker keeps in memory, and declares what Kubernetes manages.

use super::control::{exchange, unexpected};
use super::coordinator::CoordinatorKey::Group;
use crate::activity::{Activity, GroupProgress, ManagedKind, ManagedResources, Query};
use crate::{Admin, ClientError};
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::ErrorCode;

impl Admin {
    /// Returns one broker's part of the answer. Older Ottla versions fail with `INVALID_REQUEST`.
    pub async fn activity(&self, broker: i32, query: Query) -> Result<Activity, ClientError> {
        let what = format!("the activity of broker {broker}");
        match self.ask_broker(broker, &what, AdminRequest::DescribeActivity(query)).await? {
            AdminResponse::Activity(activity) => Ok(activity),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Asks the group's coordinator, and retries while the coordinator moves or loads. Returns `None` if the
    /// coordinator is Kafka or an older Ottla version, which do not know the query.
    pub async fn group_progress(&self, group: &str) -> Result<Option<GroupProgress>, ClientError> {
        let what = format!("the progress of group {group}");
        let request = AdminRequest::DescribeActivity(Query::Progress { group: group.to_owned() });
        let timeout = self.client.options().request_timeout;
        let response = self
            .with_coordinator(Group(group), async |connection, _| {
                // Kafka would close the connection, which cannot be told from a failure.
                if !connection.is_ottla() {
                    return Ok(None);
                }
                exchange(&connection, &what, &request, timeout).await.map(Some)
            })
            .await;
        match response {
            Ok(Some(AdminResponse::Activity(activity))) => Ok(Some(activity.progress)),
            Ok(Some(other)) => Err(unexpected(&what, &other)),
            Ok(None) => Ok(None),
            Err(error) => match error.code() {
                Some(ErrorCode::InvalidRequest | ErrorCode::UnsupportedVersion) => Ok(None),
                _ => Err(error),
            },
        }
    }

    /// Replaces one broker's list of managed topics or users, which lasts for an hour or until its restart. Older
    /// Ottla versions fail with `INVALID_REQUEST`.
    pub async fn declare_managed(
        &self,
        broker: i32,
        kind: ManagedKind,
        resources: ManagedResources,
    ) -> Result<(), ClientError> {
        let what = format!("the managed resources of broker {broker}");
        self.ask_broker(broker, &what, AdminRequest::DeclareManaged { kind, resources }).await.map(drop)
    }

    pub(super) async fn ask_broker(
        &self,
        broker: i32,
        what: &str,
        request: AdminRequest,
    ) -> Result<AdminResponse, ClientError> {
        exchange(&self.client.broker(broker).await?, what, &request, self.client.options().request_timeout)
            .await
    }
}
