//! Returns a backup of the metadata.

use super::failed;
use crate::api::Context;
use ottla_controller::Request;
use ottla_node::process::blocking;
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::ErrorCode;
use ottla_types::acl::Operation;

/// A backup holds every credential and sensitive setting, which otherwise only brokers receive.
pub const PERMISSIONS: &[Operation] =
    &[Operation::Alter, Operation::DescribeConfigs, Operation::ClusterAction];

/// The backup includes every change that was acknowledged before the request.
pub async fn take(context: &Context, with_mirror_credentials: bool) -> AdminResponse {
    let metadata = &context.broker.metadata;
    // Without an authorizer, only the listener separates brokers from clients.
    if !context.broker.authorization.is_enabled()
        && *context.connection.listener != *context.broker.config.inter_broker_listener
    {
        let message = "without an authorizer, only the inter-broker listener serves backups";
        return failed(ErrorCode::ClusterAuthorizationFailed, message.to_owned());
    }
    let committed = metadata.quorum_status().await.map_or(u64::MAX, |status| status.committed);
    // The controller answers after committing one more entry, which this broker must have applied.
    if metadata.submit(Request::DescribeSessions).await.is_err() || metadata.image().offset() <= committed {
        return failed(
            ErrorCode::NotController,
            "no active controller has confirmed the metadata".to_owned(),
        );
    }
    let mut image = metadata.image().without_access_keys();
    if !with_mirror_credentials {
        image = image.without_mirror_secrets(ottla_client::mirror::holds_secret);
    }
    tracing::info!(principal = %context.connection.principal(), offset = image.offset(), "sending a metadata backup");
    let extent = if with_mirror_credentials { ", with the credentials of mirrors" } else { "" };
    context.audit_change("back up metadata", &format!("offset {}{extent}", image.offset()));
    blocking::run_if(true, || AdminResponse::Backup(ottla_metadata::recovery::encode_backup(&image).into()))
}
