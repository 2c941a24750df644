//! Reads the traffic, sizes and lag that a broker keeps in memory, and declares what Kubernetes manages.

use super::control::{exchange, unexpected};
use crate::activity::{Activity, ManagedKind, ManagedResources, Query};
use crate::{Admin, ClientError};
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};

impl Admin {
    /// Returns one broker's part of the answer. Older Ottla versions fail with `INVALID_REQUEST`.
    pub async fn activity(&self, broker: i32, query: Query) -> Result<Activity, ClientError> {
        let what = format!("the activity of broker {broker}");
        match self.ask_broker(broker, &what, AdminRequest::DescribeActivity(query)).await? {
            AdminResponse::Activity(activity) => Ok(activity),
            other => Err(unexpected(&what, &other)),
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
