//! Submits a handover.

use super::Admin;
use super::control::unexpected;
use crate::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::mirror::{HandoverReport, HandoverRequest, MirrorRequest, MirrorResponse};

impl Admin {
    /// Returns a refusal as the report's blockers.
    pub async fn hand_over(
        &self,
        mirror: &str,
        request: &HandoverRequest,
    ) -> Result<HandoverReport, ClientError> {
        let what = format!("mirror {mirror}");
        let body = MirrorRequest::HandOver { name: mirror.to_owned(), request: request.clone() };
        match self.control(&what, &AdminRequest::Mirror(body)).await? {
            AdminResponse::Mirror(MirrorResponse::Handover(report)) => Ok(*report),
            other => Err(unexpected(&what, &other)),
        }
    }
}
