//! The requests about tiered storage.

use super::Admin;
use super::control::{exchange, unexpected};
use crate::error::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::TopicIdPartition;
use ottla_types::tier::{
    LocalStart, Restore, RestoreState, TakeOverPreview, TierRequest, TierResponse, TieredPartition,
    TieredReplica,
};
use std::time::Duration;

/// The time in which the present owner of a bucket may show that it is running, on top of the request timeout.
const ROLL_CALL_TIMEOUT: Duration = Duration::from_secs(15);

impl Admin {
    /// The tiered partitions that one broker leads.
    pub async fn tiered_partitions(
        &self,
        broker: i32,
        topic: Option<&str>,
    ) -> Result<Vec<TieredPartition>, ClientError> {
        let what = format!("the tiered partitions of broker {broker}");
        let request = TierRequest::Describe { topic: topic.map(str::to_owned) };
        match self.ask_broker(broker, &what, AdminRequest::Tier(request)).await? {
            AdminResponse::Tier(TierResponse::Partitions(partitions)) => Ok(partitions),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// The replicas of a topic at one broker. This needs the permission ClusterAction.
    pub async fn tiered_replicas(&self, broker: i32, topic: &str) -> Result<Vec<TieredReplica>, ClientError> {
        let what = format!("the replicas of broker {broker}");
        let request = TierRequest::DescribeReplicas { topic: topic.to_owned() };
        match self.ask_broker(broker, &what, AdminRequest::Tier(request)).await? {
            AdminResponse::Tier(TierResponse::Replicas(replicas)) => Ok(replicas),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Where one broker's logs of a topic begin. This needs the permission ClusterAction.
    pub async fn local_starts(&self, broker: i32, topic: &str) -> Result<Vec<LocalStart>, ClientError> {
        let what = format!("the replicas of broker {broker}");
        let request = TierRequest::DescribeLocalStarts { topic: topic.to_owned() };
        match self.ask_broker(broker, &what, AdminRequest::Tier(request)).await? {
            AdminResponse::Tier(TierResponse::LocalStarts(starts)) => Ok(starts),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Tells a partition's leader that the object which ends with `last_offset` seems damaged. This needs the
    /// permission ClusterAction.
    pub async fn report_bucket_damage(
        &self,
        leader: i32,
        partition: TopicIdPartition,
        last_offset: i64,
    ) -> Result<(), ClientError> {
        let what = format!("the report of damage to broker {leader}");
        let request = TierRequest::ReportDamage { partition, last_offset };
        match self.ask_broker(leader, &what, AdminRequest::Tier(request)).await? {
            AdminResponse::Tier(TierResponse::Done {}) => Ok(()),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Plans or runs the restore of this cluster from its bucket. Repeat the call for as long as it returns `Running`.
    /// A call after an error continues where the restore has stopped.
    pub async fn restore(&self, restore: Restore) -> Result<RestoreState, ClientError> {
        const WHAT: &str = "the restore";
        match self.ask_first_broker(WHAT, TierRequest::Restore(restore)).await? {
            AdminResponse::Tier(TierResponse::Restore(state)) => Ok(state),
            other => Err(unexpected(WHAT, &other)),
        }
    }

    /// Makes this cluster the owner of its folder in the bucket. The previous owner stops uploading and deleting.
    /// `force` accepts that it is still running, and the loss of the records that only it has.
    pub async fn take_over_bucket(&self, force: bool) -> Result<(), ClientError> {
        const WHAT: &str = "the bucket";
        match self.ask_first_broker(WHAT, TierRequest::TakeOver { force }).await? {
            AdminResponse::Tier(TierResponse::Done {}) => Ok(()),
            other => Err(unexpected(WHAT, &other)),
        }
    }

    /// What [`Self::take_over_bucket`] would find. This changes nothing.
    pub async fn preview_take_over(&self) -> Result<TakeOverPreview, ClientError> {
        const WHAT: &str = "the bucket";
        match self.ask_first_broker(WHAT, TierRequest::PreviewTakeOver {}).await? {
            AdminResponse::Tier(TierResponse::TakeOverPreview(preview)) => Ok(preview),
            other => Err(unexpected(WHAT, &other)),
        }
    }

    /// Describes some records in the bucket that a leader at `broker` lacks, if there are any. This needs the
    /// permission ClusterAction.
    pub async fn compare_with_bucket(&self, broker: i32) -> Result<Option<String>, ClientError> {
        let what = format!("the tiered partitions of broker {broker}");
        match self.ask_broker(broker, &what, AdminRequest::Tier(TierRequest::Compare {})).await? {
            AdminResponse::Tier(TierResponse::Compared { loss }) => Ok(loss),
            other => Err(unexpected(&what, &other)),
        }
    }

    pub(super) async fn ask_first_broker(
        &self,
        what: &str,
        request: TierRequest,
    ) -> Result<AdminResponse, ClientError> {
        let first = self.client().broker_ids().await?.into_iter().min();
        let no_broker = || ClientError::Protocol {
            what: what.to_owned(),
            reason: "the cluster has no active broker".to_owned(),
        };
        let mut timeout = self.client().options().request_timeout;
        if matches!(request, TierRequest::TakeOver { .. }) {
            timeout += ROLL_CALL_TIMEOUT;
        }
        let connection = self.client.broker(first.ok_or_else(no_broker)?).await?;
        exchange(&connection, what, &AdminRequest::Tier(request), timeout).await
    }
}
