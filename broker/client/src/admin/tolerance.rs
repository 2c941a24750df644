//! The cluster's tolerance for the loss of a zone, a broker or a disk.

use super::Admin;
use super::control::unexpected;
use crate::error::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::tolerance::{Tolerance, TopicRules};
use std::collections::BTreeMap;

impl Admin {
    /// Says what the loss of each zone, broker and disk would stop.
    pub async fn tolerance(&self) -> Result<Tolerance, ClientError> {
        let what = "the cluster's tolerance";
        match self.control(what, &AdminRequest::DescribeTolerance {}).await? {
            AdminResponse::Tolerance(tolerance) => Ok(tolerance),
            other => Err(unexpected(what, &other)),
        }
    }

    /// Returns the minimum ISR and the allowed racks of each topic that the client may describe.
    pub async fn topic_rules(&self) -> Result<BTreeMap<String, TopicRules>, ClientError> {
        let what = "the rules of the topics";
        match self.control(what, &AdminRequest::DescribeTopicRules {}).await? {
            AdminResponse::TopicRules { topics } => Ok(topics),
            other => Err(unexpected(what, &other)),
        }
    }
}
