//! The requests about the backup, and about deleted topics.

use super::Admin;
use super::control::unexpected;
use crate::error::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::backup::{DeletedTopic, PeerRequest, PeerResponse, Uploaded};
use ottla_types::tier::{TierRequest, TierResponse};

const UPLOAD: &str = "the upload";

fn uploaded(response: AdminResponse) -> Result<Uploaded, ClientError> {
    match response {
        AdminResponse::Tier(TierResponse::Uploaded(uploaded)) => Ok(uploaded),
        other => Err(unexpected(UPLOAD, &other)),
    }
}

impl Admin {
    /// Makes the present the moment to which a restore returns. This takes up to 20 seconds.
    pub async fn upload_all(&self) -> Result<Uploaded, ClientError> {
        uploaded(self.ask_first_broker(UPLOAD, TierRequest::Upload { is_final: false }).await?)
    }

    /// Passes [`Self::upload_all`] on to the broker that takes the moments.
    pub async fn upload_all_at(&self, broker: i32, is_final: bool) -> Result<Uploaded, ClientError> {
        uploaded(self.ask_broker(broker, UPLOAD, AdminRequest::Tier(TierRequest::Upload { is_final })).await?)
    }

    /// This needs the permission ClusterAction.
    pub async fn ask_about_backup(
        &self,
        broker: i32,
        request: PeerRequest,
    ) -> Result<PeerResponse, ClientError> {
        let what = format!("the backup at broker {broker}");
        match self.ask_broker(broker, &what, AdminRequest::Tier(TierRequest::Backup(request))).await? {
            AdminResponse::Tier(TierResponse::Backup(response)) => Ok(response),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// The deleted topics that the bucket keeps, with the latest deletion last.
    pub async fn deleted_topics(&self) -> Result<Vec<DeletedTopic>, ClientError> {
        const WHAT: &str = "the deleted topics";
        match self.ask_first_broker(WHAT, TierRequest::ListDeleted {}).await? {
            AdminResponse::Tier(TierResponse::Deleted(topics)) => Ok(topics),
            other => Err(unexpected(WHAT, &other)),
        }
    }

    /// Creates the topic `name` with the records of the deleted topic `id`.
    pub async fn undelete_topic(&self, id: &str, name: &str) -> Result<(), ClientError> {
        self.change_deleted(TierRequest::Undelete { id: id.to_owned(), name: name.to_owned() }).await
    }

    pub async fn purge_topic(&self, id: &str) -> Result<(), ClientError> {
        self.change_deleted(TierRequest::Purge { id: id.to_owned() }).await
    }

    async fn change_deleted(&self, request: TierRequest) -> Result<(), ClientError> {
        const WHAT: &str = "the deleted topic";
        match self.ask_first_broker(WHAT, request).await? {
            AdminResponse::Tier(TierResponse::Done {}) => Ok(()),
            other => Err(unexpected(WHAT, &other)),
        }
    }
}
