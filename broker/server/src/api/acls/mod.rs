//! Handlers that describe, create and delete ACLs (KIP-140).

pub mod create_acls;
pub mod delete_acls;
pub mod describe_acls;

use crate::api::Context;
use ottla_controller::{Reply, Request};
use ottla_types::acl::InvalidAcl;
use ottla_types::{ApiError, ErrorCode};

type Results<R> = Vec<Result<R, ApiError>>;

/// As in Kafka, a broker without an authorizer neither stores nor shows ACLs that it would not enforce.
fn require_authorizer(context: &Context) -> Result<(), ApiError> {
    if context.has_authorizer() {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker"))
}

fn invalid(error: &InvalidAcl) -> ApiError {
    ApiError::new(error.code(), error.to_string())
}

/// Submits the well-formed `items`, and returns a result for every item in its original position.
async fn submit_valid<T: Clone, R>(
    context: &Context,
    items: Vec<Result<T, InvalidAcl>>,
    request: fn(Vec<T>) -> Request,
    results: fn(Reply) -> Option<Results<R>>,
) -> Result<Results<R>, ApiError> {
    require_authorizer(context)?;
    let reply = context.submit(request(items.iter().flatten().cloned().collect())).await?;
    let mut results = results(reply).ok_or(ErrorCode::UnknownServerError)?.into_iter();
    let merged = items.iter().map(|item| match item {
        Ok(_) => results.next().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into())),
        Err(error) => Err(invalid(error)),
    });
    Ok(merged.collect())
}
