//! Describes and changes mirrors.

use super::refused;
use crate::api::Context;
use ottla_mirror_core::not_found;
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::acl::Operation;
use ottla_types::mirror::{HandoverMode, HandoverRequest, MirrorAction, MirrorRequest, MirrorResponse};
use ottla_types::{ApiError, ErrorCode};

pub(super) async fn handle(context: &Context, request: MirrorRequest) -> AdminResponse {
    // An administrator acts on all topics of a mirror, and so must see them.
    let sees_all = context.has_cluster_permission(Operation::Alter);
    let response = match request {
        MirrorRequest::Describe { name } => describe(context, name, sees_all).await,
        MirrorRequest::DescribeOrigins {} => {
            let image = context.image();
            let visible = image.mirror_topics().filter(|(topic, _)| context.may_describe_topic(&topic.name));
            Ok(MirrorResponse::Origins(
                visible.map(|(topic, copy)| image.topic_origin(&topic.name, copy)).collect(),
            ))
        }
        MirrorRequest::Alter { name, action, consent } => alter(context, &name, action, consent).await,
        MirrorRequest::HandOver { name, request } => hand_over(context, &name, request).await,
    };
    response.map_or_else(refused, AdminResponse::Mirror)
}

async fn describe(
    context: &Context,
    name: Option<String>,
    sees_all: bool,
) -> Result<MirrorResponse, ApiError> {
    let (image, mut mirrors) = (context.image(), Vec::new());
    let selected: Vec<_> = match name {
        Some(name) => vec![image.mirrors().get(&name).ok_or_else(not_found)?],
        None => image.mirrors().values().collect(),
    };
    for mirror in selected {
        let mut status = context.broker.mirrors.describe(&mirror.record).await;
        if !sees_all {
            status.topics.retain(|topic| context.may_describe_topic(&topic.name));
            // These name topics, groups and principals.
            status.started.clear();
            for groups in [&mut status.groups_at_source, &mut status.split_groups] {
                groups.truncate(1);
                groups.fill("(needs Alter on the cluster)".to_owned());
            }
            for handover in &mut status.handovers {
                handover.topics.retain(|topic| context.may_describe_topic(topic));
                handover.unknown_loss.retain(|topic, _| context.may_describe_topic(topic));
                handover.groups.clear();
                handover.queues.clear();
            }
            status.warnings.truncate(1);
            status
                .warnings
                .fill("the mirror has warnings, which need Alter on the cluster to be shown".to_owned());
        }
        mirrors.push(status);
    }
    Ok(MirrorResponse::Mirrors(mirrors))
}

async fn hand_over(
    context: &Context,
    name: &str,
    request: HandoverRequest,
) -> Result<MirrorResponse, ApiError> {
    let is_change = request.mode != HandoverMode::Check;
    let audit = is_change.then(|| context.begin_audit_of("alter mirror", || format!("{name}: {request:?}")));
    let report = Box::pin(context.broker.mirrors.hand_over(name, &request)).await;
    if let Some(audit) = audit
        && !report.as_ref().is_err_and(may_have_had_effect)
    {
        audit.conclude(report.as_ref().is_ok_and(|report| report.blockers.is_empty()));
    }
    report.map(|report| MirrorResponse::Handover(Box::new(report))).map_err(|error| match error.code {
        // A client takes this code for a broker that does not know the request.
        ErrorCode::InvalidRequest => ApiError { code: ErrorCode::InvalidConfig, ..error },
        _ => error,
    })
}

fn may_have_had_effect(error: &ApiError) -> bool {
    error.code.is_retriable() && error.code != ErrorCode::UnknownTopicOrPartition
}

async fn alter(
    context: &Context,
    name: &str,
    action: MirrorAction,
    consent: Option<String>,
) -> Result<MirrorResponse, ApiError> {
    let audit = context.begin_audit_of("alter mirror", || match &action {
        MirrorAction::Create { config } | MirrorAction::Update { config } => {
            format!(
                "{name}: {action:?} from {}",
                config.0.get("bootstrap.servers").map_or("", String::as_str)
            )
        }
        _ => format!("{name}: {action:?}"),
    });
    let altered = Box::pin(context.broker.mirrors.alter(name, action, consent.as_deref())).await;
    if !altered.as_ref().is_err_and(may_have_had_effect) {
        audit.conclude(altered.is_ok());
    }
    altered.map(|it| MirrorResponse::Altered {
        topics: it.topics,
        warnings: it.warnings,
        left_out: it.left_out,
    })
}
