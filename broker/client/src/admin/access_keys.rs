//! The access keys with which users sign SQS requests.

use super::Admin;
use super::control::unexpected;
use crate::error::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::ErrorCode;
use ottla_types::security::AccessSecret;
use std::collections::BTreeMap;

impl Admin {
    /// The fingerprint of each user's secret. Apache Kafka has no keys, and neither has Ottla 0.5.0, which refuses
    /// the request as unknown.
    pub async fn access_keys(&self) -> Result<BTreeMap<String, String>, ClientError> {
        let what = "the access keys";
        if !self.client.any().await?.is_ottla() {
            return Ok(BTreeMap::new());
        }
        match self.control(what, &AdminRequest::DescribeAccessKeys {}).await {
            Ok(AdminResponse::AccessKeys { users }) => Ok(users),
            Ok(other) => Err(unexpected(what, &other)),
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Ok(BTreeMap::new()),
            Err(error) => Err(error),
        }
    }

    /// Without a secret, this deletes the user's key if there is one.
    pub async fn set_access_key(&self, user: &str, secret: Option<AccessSecret>) -> Result<(), ClientError> {
        let what = format!("the access key of user {user}");
        match self.control(&what, &AdminRequest::SetAccessKey { user: user.to_owned(), secret }).await? {
            AdminResponse::Done {} => Ok(()),
            other => Err(unexpected(&what, &other)),
        }
    }
}
