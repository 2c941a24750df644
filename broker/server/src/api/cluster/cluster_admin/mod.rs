//! ClusterAdmin (key 10005): Ottla's own admin API; see [`ottla_protocol::cluster_admin`].
//!
//! The API is served on the same listeners as Kafka's admin APIs. A status needs Describe on the cluster, and
//! a change needs Alter. Responses name only the topics and groups that the client may describe.

mod activity;
mod availability;
mod backup;
mod balance;
mod disconnect;
mod jobs;
mod mirrors;
mod move_plans;
mod report;
mod status;
mod tier;
mod tolerance;

use crate::api::Context;
use bytes::Bytes;
use ottla_controller::balance::Call;
use ottla_controller::{MAX_PERMIT_MS, PermitReply, Reply, Request, permit};
use ottla_node::network::Response;
use ottla_node::process::blocking;
use ottla_protocol::cluster_admin::{
    self as wire, AdminRequest, AdminResponse, PermitDecision, PermitRequest, Reason, ReasonKind, Reasons,
};
use ottla_security::access_key::fingerprint;
use ottla_types::acl::{Operation, Resource};
use ottla_types::mirror::MirrorRequest;
use ottla_types::move_plan::NewMovePlan;
use ottla_types::tier::TierRequest;
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, TopicIdPartition};
use std::time::Duration;

/// The controller timeout during a full cluster shutdown. It is short because the quorum may already be lost.
const CLUSTER_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest permit that can be requested on a broker's behalf. The broker renews it when it begins to
/// stop.
const MAX_RESERVATION_MS: i64 = 600_000;

/// A malformed request gets an error response instead of a disconnect.
pub async fn handle(context: &Context, body: &Bytes) -> Response {
    let response = match decode(context, body).and_then(|request| authorize(context, request)) {
        Ok(request) => execute(context, request).await,
        Err((code, message)) => failed(code, message),
    };
    // The response has no field for the throttle time, but the connection is paused like any other.
    context.throttle_time_ms();
    let body = response.encode();
    ottla_protocol::encode_raw_response(context.key, context.correlation_id, &body)
        .map_or(Response::Close, Response::bytes)
}

fn decode(context: &Context, body: &Bytes) -> Result<AdminRequest, (ErrorCode, String)> {
    let version = context.version;
    if version != wire::VERSION {
        let message = format!("version {version} of ClusterAdmin is unsupported; use {}", wire::VERSION);
        return Err((ErrorCode::UnsupportedVersion, message));
    }
    let too_large = || (ErrorCode::InvalidRequest, format!("request too large: {} bytes", body.len()));
    if body.len() <= wire::MAX_REQUEST_BYTES {
        return wire::from_bytes(body).map_err(|error| (ErrorCode::InvalidRequest, error));
    }
    if body.len() > wire::MAX_PLAN_REQUEST_BYTES {
        return Err(too_large());
    }
    // Only a plan, a declaration or a broker's request may be this large, so it is decoded only for those who may send one.
    if ![Operation::Alter, Operation::ClusterAction].into_iter().any(|it| context.has_cluster_permission(it))
    {
        authorize(context, AdminRequest::SubmitMovePlan(NewMovePlan::default()))?;
    }
    let request = blocking::run_if(true, || wire::from_bytes(body)).ok();
    request
        .filter(|request| {
            matches!(
                request,
                AdminRequest::SubmitMovePlan(_)
                    | AdminRequest::Balance(_)
                    | AdminRequest::DeclareManaged { .. }
                    | AdminRequest::Tier(TierRequest::Backup(_))
            )
        })
        .ok_or_else(too_large)
}

fn authorize(context: &Context, request: AdminRequest) -> Result<AdminRequest, (ErrorCode, String)> {
    let operations = match &request {
        AdminRequest::BackUpMetadata { .. } => backup::PERMISSIONS,
        // The response has only the topics that the client may describe.
        AdminRequest::Mirror(MirrorRequest::DescribeOrigins {})
        | AdminRequest::DescribeActivity(_)
        | AdminRequest::Tier(TierRequest::Describe { .. } | TierRequest::ListDeleted {}) => &[],
        // A broker passes this request on to the first one.
        AdminRequest::Tier(TierRequest::Upload { is_final })
            if *is_final || context.has_cluster_permission(Operation::ClusterAction) =>
        {
            &[Operation::ClusterAction]
        }
        // The permissions are those on the group and the topic.
        AdminRequest::Jobs(_) => &[],
        AdminRequest::CheckMetadata {}
        | AdminRequest::Mirror(MirrorRequest::Describe { .. })
        | AdminRequest::DescribeBroker {}
        | AdminRequest::DescribeLimits {}
        | AdminRequest::DescribeAccessKeys {}
        | AdminRequest::DescribeCluster {}
        | AdminRequest::DescribeTolerance {}
        | AdminRequest::DescribeTopicRules {}
        | AdminRequest::DescribeMovePlans {}
        | AdminRequest::Balance(_)
        | AdminRequest::AskPermit(PermitRequest { dry_run: true, .. }) => &[Operation::Describe],
        AdminRequest::AskPermit(_)
        | AdminRequest::PermitAll { .. }
        | AdminRequest::ReleasePermit { .. }
        | AdminRequest::Disconnect { .. }
        | AdminRequest::SetAccessKey { .. }
        | AdminRequest::Cordon { .. }
        | AdminRequest::DeclareManaged { .. }
        | AdminRequest::SubmitMovePlan(_)
        | AdminRequest::Mirror(MirrorRequest::Alter { .. } | MirrorRequest::HandOver { .. })
        | AdminRequest::AlterMovePlan { .. }
        | AdminRequest::ApproveProposal(_)
        | AdminRequest::Tier(
            TierRequest::Restore(_)
            | TierRequest::TakeOver { .. }
            | TierRequest::PreviewTakeOver {}
            | TierRequest::Upload { .. }
            | TierRequest::Undelete { .. }
            | TierRequest::Purge { .. },
        )
        | AdminRequest::Unregister { .. } => &[Operation::Alter],
        // Brokers ask each other.
        AdminRequest::Tier(
            TierRequest::Compare {}
            | TierRequest::DescribeReplicas { .. }
            | TierRequest::DescribeLocalStarts { .. }
            | TierRequest::ReportDamage { .. }
            | TierRequest::Backup(_),
        ) => &[Operation::ClusterAction],
    };
    let is_allowed = |operation| match request {
        // The CLI sends this before every listing and continues without it, so a denial is not an incident.
        AdminRequest::CheckMetadata {} => context.has_cluster_permission(operation),
        _ => context.authorize(operation, Resource::CLUSTER).is_ok(),
    };
    let Some(operation) = operations.iter().find(|operation| !is_allowed(**operation)) else {
        return Ok(request);
    };
    let message =
        format!("{} lacks the {operation} permission on the cluster", context.connection.principal());
    Err((ErrorCode::ClusterAuthorizationFailed, message))
}

async fn execute(context: &Context, request: AdminRequest) -> AdminResponse {
    let command = match request {
        AdminRequest::CheckMetadata {} => {
            return AdminResponse::Metadata(report::check_metadata(context).await);
        }
        AdminRequest::DescribeBroker {} => {
            return AdminResponse::Broker(Box::new(report::describe_broker(context).await));
        }
        AdminRequest::DescribeLimits {} => {
            return AdminResponse::Limits { near: context.broker.limits.near() };
        }
        AdminRequest::DescribeActivity(query) => return activity::describe(context, query).await,
        AdminRequest::DeclareManaged { kind, resources } => {
            context.broker.activity.managed.replace(kind, resources, context.broker.clock.now_ms());
            return AdminResponse::Done {};
        }
        AdminRequest::BackUpMetadata { with_mirror_credentials } => {
            return backup::take(context, with_mirror_credentials).await;
        }
        AdminRequest::Disconnect { principal } => return disconnect::close(context, &principal).await,
        AdminRequest::DescribeAccessKeys {} => {
            let image = context.image();
            let keys =
                image.access_keys().iter().map(|(user, secret)| (user.to_string(), fingerprint(secret)));
            return AdminResponse::AccessKeys { users: keys.collect() };
        }
        AdminRequest::SetAccessKey { ref user, ref secret } => {
            Request::SetAccessKey { user: user.clone(), secret: secret.clone() }
        }
        AdminRequest::DescribeMovePlans {} => {
            return move_plans::forward(context, Request::DescribeMovePlans).await;
        }
        AdminRequest::SubmitMovePlan(plan) => {
            return move_plans::forward(context, Request::SubmitMovePlan(plan)).await;
        }
        AdminRequest::AlterMovePlan { name, action } => {
            return move_plans::forward(context, Request::AlterMovePlan { name, action }).await;
        }
        AdminRequest::Balance(query) => return balance::forward(context, Call::Query(query)).await,
        AdminRequest::ApproveProposal(approval) => {
            return balance::forward(context, Call::Prepare(approval)).await;
        }
        AdminRequest::Jobs(request) => return jobs::handle(context, *request).await,
        AdminRequest::Mirror(request) => return mirrors::handle(context, request).await,
        AdminRequest::Tier(request) => return tier::handle(context, request).await,
        // The round trip to the controller also proves that this broker's metadata is current.
        AdminRequest::DescribeCluster {}
        | AdminRequest::DescribeTolerance {}
        | AdminRequest::DescribeTopicRules {} => Request::DescribeSessions,
        AdminRequest::AskPermit(ref request) => Request::AskPermit(acquire_command(request)),
        AdminRequest::PermitAll { duration_ms, ref reason } => {
            tracing::warn!(reason, duration_ms, "full cluster shutdown requested: all brokers may stop");
            Request::PermitAll { duration_ms, reason: reason.clone() }
        }
        AdminRequest::ReleasePermit { broker, epoch } => {
            Request::ReleasePermit { broker: BrokerId(broker), epoch }
        }
        AdminRequest::Cordon { broker, cordoned } => {
            Request::CordonBroker { broker: BrokerId(broker), cordoned }
        }
        AdminRequest::Unregister { broker, force } => {
            Request::UnregisterBroker { broker: BrokerId(broker), only_if_unused: !force }
        }
    };
    submit(context, request, command).await
}

async fn submit(context: &Context, request: AdminRequest, command: Request) -> AdminResponse {
    let metadata = &context.broker.metadata;
    let audit = context.begin_audit(&command);
    let submitted = match request {
        AdminRequest::PermitAll { .. } => metadata.submit_within(command, CLUSTER_SHUTDOWN_TIMEOUT).await,
        _ => metadata.submit(command).await,
    };
    audit.finish(&submitted);
    let reply = match (submitted, &request) {
        (Ok(reply), _) => reply,
        (Err(code), AdminRequest::PermitAll { duration_ms, .. }) => {
            let time = (*duration_ms).clamp(1, MAX_PERMIT_MS).unsigned_abs();
            context.broker.shutdown_clearance.grant_for(Duration::from_millis(time));
            return failed(code, "no active controller has answered: this broker alone may stop".to_owned());
        }
        (Err(code), _) => return failed(code, "no active controller has answered".to_owned()),
    };
    match (reply, request) {
        (Reply::Sessions(sessions), AdminRequest::DescribeTolerance {}) => {
            tolerance::describe(context, &sessions)
        }
        (Reply::Sessions(_), AdminRequest::DescribeTopicRules {}) => tolerance::topic_rules(context),
        (Reply::Sessions(sessions), _) => {
            let controller = context.broker.metadata.controller();
            let static_settings = &context.broker.config.static_settings;
            AdminResponse::Cluster(status::build(
                &context.image(),
                &sessions,
                controller,
                static_settings,
                &context.listener,
                |topic| context.may_describe_topic(topic),
            ))
        }
        (Reply::Permit(reply), AdminRequest::AskPermit(request)) => {
            log_permit(&request, &reply);
            AdminResponse::Permit(permit_decision(context, reply, &request))
        }
        (Reply::PermitAll, _) => AdminResponse::Done {},
        (
            Reply::ReleasePermit(result)
            | Reply::CordonBroker(result)
            | Reply::UnregisterBroker(result)
            | Reply::SetAccessKey(result),
            _,
        ) => result.map_or_else(refused, |()| AdminResponse::Done {}),
        _ => failed(ErrorCode::UnknownServerError, "unexpected response from the controller".to_owned()),
    }
}

/// Logs granted permits for auditing, forced ones at error level.
fn log_permit(request: &PermitRequest, reply: &PermitReply) {
    let (broker, reason) = (request.broker, &request.reason);
    match reply {
        _ if request.dry_run => {}
        PermitReply::Granted { epoch, overridden } if overridden.is_empty() => {
            tracing::info!(broker, epoch, reason, "restart permit");
        }
        PermitReply::Granted { epoch, overridden } => {
            let first = overridden.named.first().map(ToString::to_string).unwrap_or_default();
            let reasons = overridden.total;
            tracing::error!(
                broker,
                epoch,
                reason,
                reasons,
                first,
                "RESTART PERMIT FORCED: safety checks were overridden"
            );
        }
        PermitReply::Held { epoch } => tracing::info!(broker, epoch, reason, "restart permit renewed"),
        PermitReply::NotNeeded | PermitReply::Refused(_) => {}
    }
}

fn failed(code: ErrorCode, message: String) -> AdminResponse {
    AdminResponse::Failed { code: code.code(), message }
}

fn refused(error: ottla_types::ApiError) -> AdminResponse {
    failed(error.code, error.message.unwrap_or_else(|| error.code.to_string()))
}

fn acquire_command(request: &PermitRequest) -> ottla_controller::AcquirePermit {
    ottla_controller::AcquirePermit {
        broker: BrokerId(request.broker),
        broker_epoch: request.broker_epoch.map_or(BrokerEpoch::NONE, BrokerEpoch),
        duration_ms: request.duration_ms.min(MAX_RESERVATION_MS),
        is_stopping: false,
        force: request.force,
        dry_run: request.dry_run,
        reason: request.reason.clone(),
        single_replica: request.single_replica,
    }
}

fn permit_decision(context: &Context, reply: PermitReply, request: &PermitRequest) -> PermitDecision {
    let expires_in_ms = request.duration_ms.clamp(1, MAX_RESERVATION_MS);
    match reply {
        PermitReply::Granted { epoch, overridden } => {
            PermitDecision::Granted { epoch, expires_in_ms, overridden: reasons_of(context, overridden) }
        }
        PermitReply::Held { epoch } => PermitDecision::Held { epoch, expires_in_ms },
        PermitReply::NotNeeded => PermitDecision::NotNeeded {},
        PermitReply::Refused(reasons) => PermitDecision::Refused(reasons_of(context, reasons)),
    }
}

fn reasons_of(context: &Context, reasons: permit::Blockers) -> Reasons {
    let named = reasons.named.iter().map(|reason| reason_of(context, reason));
    Reasons { total: reasons.total, named: named.collect() }
}

fn reason_of(context: &Context, reason: &permit::Blocker) -> Reason {
    use permit::Blocker;
    let image = context.image();
    let of = |kind, id: &TopicIdPartition, message: String| match image
        .topic(id.topic_id)
        .filter(|topic| context.may_describe_topic(&topic.name))
    {
        Some(topic) => Reason {
            kind,
            message: format!("{}-{} {message}", topic.name, id.partition),
            topic: Some(topic.name.to_string()),
            partition: Some(id.partition),
        },
        None => Reason { kind, message: format!("a partition {message}"), topic: None, partition: None },
    };
    let plain = |kind| Reason { kind, message: reason.to_string(), topic: None, partition: None };
    match reason {
        Blocker::UnknownBroker(_) => plain(ReasonKind::UnknownBroker),
        Blocker::StaleBrokerEpoch { .. } => plain(ReasonKind::StaleBrokerEpoch),
        Blocker::OtherPermit { .. } => plain(ReasonKind::OtherPermit),
        Blocker::Quorum { .. } => plain(ReasonKind::Quorum),
        Blocker::NotEnoughInSync { partition, remaining, required } => of(
            ReasonKind::NotEnoughInSync,
            partition,
            format!("would have {remaining} in-sync replicas and needs {required}"),
        ),
        Blocker::NoSpareReplica { partition, replicas, required, move_away } => {
            let (kind, what) = if *move_away {
                (ReasonKind::MoveAwayFirst, "its replica has to move away first")
            } else {
                (ReasonKind::NoSpareReplica, "the policy refuses")
            };
            let text = format!("can never spare a replica, having {replicas} and needing {required}: {what}");
            of(kind, partition, text)
        }
    }
}
