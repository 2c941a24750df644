//! Describes and changes mirrors.

use super::Admin;
use super::control::unexpected;
use crate::ClientError;
use crate::mirror::Altered;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::mirror::{MirrorAction, MirrorRequest, MirrorResponse, MirrorStatus, TopicOrigin};

impl Admin {
    /// Reports on all mirrors, sorted by name.
    pub async fn mirrors(&self) -> Result<Vec<MirrorStatus>, ClientError> {
        self.describe_mirrors("the mirrors", None).await
    }

    /// Fails with `RESOURCE_NOT_FOUND` if the mirror does not exist.
    pub async fn mirror(&self, name: &str) -> Result<MirrorStatus, ClientError> {
        let what = format!("mirror {name}");
        self.describe_mirrors(&what, Some(name.to_owned())).await?.pop().ok_or_else(|| super::missing(&what))
    }

    async fn describe_mirrors(
        &self,
        what: &str,
        name: Option<String>,
    ) -> Result<Vec<MirrorStatus>, ClientError> {
        match self.control(what, &AdminRequest::Mirror(MirrorRequest::Describe { name })).await? {
            AdminResponse::Mirror(MirrorResponse::Mirrors(mirrors)) => Ok(mirrors),
            other => Err(unexpected(what, &other)),
        }
    }

    /// Lists the topics that are or were mirrored into this cluster.
    pub async fn topic_origins(&self) -> Result<Vec<TopicOrigin>, ClientError> {
        let what = "the origins of topics";
        match self.control(what, &AdminRequest::Mirror(MirrorRequest::DescribeOrigins {})).await? {
            AdminResponse::Mirror(MirrorResponse::Origins(origins)) => Ok(origins),
            other => Err(unexpected(what, &other)),
        }
    }

    /// Returns once the change is stored. A promotion or a stop continues until its topics are `STOPPED`.
    pub async fn alter_mirror(&self, name: &str, action: MirrorAction) -> Result<Altered, ClientError> {
        self.alter_mirror_with_consent(name, action, None).await
    }

    /// `consent` is the token with which a refusal of the same action has named the records that it discards.
    pub async fn alter_mirror_with_consent(
        &self,
        name: &str,
        action: MirrorAction,
        consent: Option<String>,
    ) -> Result<Altered, ClientError> {
        let (what, name) = (format!("mirror {name}"), name.to_owned());
        match self
            .control(&what, &AdminRequest::Mirror(MirrorRequest::Alter { name, action, consent }))
            .await?
        {
            AdminResponse::Mirror(MirrorResponse::Altered { topics, warnings, left_out }) => {
                Ok(Altered { topics, warnings, left_out })
            }
            other => Err(unexpected(&what, &other)),
        }
    }
}
