//! The requests about tiered storage and the backup.

use super::failed;
use crate::api::Context;
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::ErrorCode;
use ottla_types::acl::Operation;
use ottla_types::tier::{TierRequest, TierResponse};

pub(super) async fn handle(context: &Context, request: TierRequest) -> AdminResponse {
    let result = match (request, &context.broker.tier) {
        (TierRequest::Describe { .. }, None) => Ok(TierResponse::Partitions(Vec::new())),
        (TierRequest::Describe { topic }, Some(tier)) => {
            tier.describe_partitions(topic).await.map(|mut led| {
                led.retain(|partition| context.may_describe_topic(&partition.topic));
                TierResponse::Partitions(led)
            })
        }
        (TierRequest::Purge { .. }, None) => Ok(TierResponse::Done {}),
        (TierRequest::ListDeleted {}, tier) => {
            let mut deleted = tier.as_ref().map(|tier| tier.deleted_topics()).unwrap_or_default();
            // The ACLs of a topic are often deleted with it.
            let may_undelete = context.has_cluster_permission(Operation::Alter);
            deleted.retain(|topic| may_undelete || context.may_describe_topic(&topic.name));
            Ok(TierResponse::Deleted(deleted))
        }
        (_, None) => {
            return failed(
                ErrorCode::InvalidConfig,
                format!("broker {} has no ottla.tier.url", context.broker.id()),
            );
        }
        (TierRequest::Restore(restore), Some(tier)) => {
            if restore.mode.changes_cluster() {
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
        (TierRequest::Upload { is_final }, Some(tier)) => {
            Box::pin(tier.upload_all(is_final)).await.map(TierResponse::Uploaded)
        }
        (TierRequest::Backup(request), Some(tier)) => {
            Box::pin(tier.answer(request)).await.map(TierResponse::Backup)
        }
        (TierRequest::Undelete { id, name }, Some(tier)) => {
            context.audit_change("request undeletion", &format!("{id} as {name}"));
            tier.undelete(&id, name).await.map(|()| TierResponse::Done {})
        }
        (TierRequest::Purge { id }, Some(tier)) => {
            context.audit_change("request purge", &id);
            Box::pin(tier.erase(&id)).await.map(|()| TierResponse::Done {})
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
