//! The requests about tiered storage.

use super::failed;
use crate::api::Context;
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::ErrorCode;
use ottla_types::tier::{RestoreMode, TierRequest, TierResponse};

pub(super) async fn handle(context: &Context, request: TierRequest) -> AdminResponse {
    let result = match (request, &context.broker.tier) {
        (TierRequest::Describe { .. }, None) => Ok(TierResponse::Partitions(Vec::new())),
        (TierRequest::Describe { topic }, Some(tier)) => {
            tier.describe_partitions(topic).await.map(|mut led| {
                led.retain(|partition| context.may_describe_topic(&partition.topic));
                TierResponse::Partitions(led)
            })
        }
        (_, None) => {
            return failed(
                ErrorCode::InvalidConfig,
                format!("broker {} has no ottla.tier.url", context.broker.id()),
            );
        }
        (TierRequest::Restore(restore), Some(tier)) => {
            if restore.mode != RestoreMode::Preview {
                context.audit_change("request restore", &format!("{restore:?}"));
            }
            tier.restore(restore).await.map(TierResponse::Restore)
        }
        (TierRequest::PreviewTakeOver {}, Some(tier)) => {
            Box::pin(tier.preview_take_over()).await.map(TierResponse::TakeOverPreview)
        }
        (TierRequest::Compare {}, Some(tier)) => {
            tier.compare_led_partitions().await.map(|loss| TierResponse::Compared { loss })
        }
        (TierRequest::DescribeReplicas { topic }, Some(tier)) => {
            tier.describe_replicas(&topic).await.map(TierResponse::Replicas)
        }
        (TierRequest::DescribeLocalStarts { topic }, Some(tier)) => {
            tier.describe_local_starts(&topic).await.map(TierResponse::LocalStarts)
        }
        (TierRequest::ReportDamage { partition, last_offset }, Some(tier)) => {
            tier.clone().accept_suspicion(partition, last_offset).await.map(|()| TierResponse::Done {})
        }
        (TierRequest::TakeOver { force }, Some(tier)) => {
            context.audit_change(
                "request take-over",
                &format!("{}, force={force}", context.image().bucket_root()),
            );
            Box::pin(tier.take_over(force)).await.map(|()| TierResponse::Done {})
        }
    };
    result.map_or_else(|error| failed(ErrorCode::PolicyViolation, error.to_string()), AdminResponse::Tier)
}
