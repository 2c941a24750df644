//! The cluster's tolerance for the loss of a zone, a broker or a disk.

use super::Admin;
use super::control::unexpected;
use crate::error::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::tolerance::{Tolerance, TopicRules};
use std::collections::BTreeMap;

impl Admin {
    /// Says what the loss of each zone, broker and disk would stop. Returns `None` if the broker that was asked
    /// runs 0.4.0 or earlier, in which case the tolerance is unknown.
    pub async fn tolerance(&self) -> Result<Option<Tolerance>, ClientError> {
        let what = "the cluster's tolerance";
        match self.control_if_known(what, &AdminRequest::DescribeTolerance {}).await? {
            Some(AdminResponse::Tolerance(tolerance)) => Ok(Some(tolerance)),
            Some(other) => Err(unexpected(what, &other)),
            None => Ok(None),
        }
    }

    /// Returns the minimum ISR and the allowed racks of each topic that the client may describe. Returns `None`
    /// if the broker that was asked runs 0.4.0 or earlier, in which case no topic has allowed racks.
    pub async fn topic_rules(&self) -> Result<Option<BTreeMap<String, TopicRules>>, ClientError> {
        let what = "the rules of the topics";
        match self.control_if_known(what, &AdminRequest::DescribeTopicRules {}).await? {
            Some(AdminResponse::TopicRules { topics }) => Ok(Some(topics)),
            Some(other) => Err(unexpected(what, &other)),
            None => Ok(None),
        }
    }
}
