//! DescribeAcls (key 29): the ACLs in this broker's metadata that a filter selects.

use crate::api::Context;
use crate::api::errors::WithResult;
use crate::process::blocking;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_core::controller::ApiError;
use ottla_protocol::acl::{Carries, to_resources};

/// Listing this many ACLs would block a network thread for milliseconds.
const HEAVY_ACLS: usize = 5_000;

pub fn handle(context: &Context, request: &DescribeAclsRequest) -> DescribeAclsResponse {
    describe(context, request).unwrap_or_else(refuse)
}

pub fn refuse(error: ApiError) -> DescribeAclsResponse {
    DescribeAclsResponse::default().with_result(Err(error))
}

fn describe(context: &Context, request: &DescribeAclsRequest) -> Result<DescribeAclsResponse, ApiError> {
    super::require_authorizer(context)?;
    let filter = request.to_value().map_err(|error| super::invalid(&error))?;
    let image = context.image();
    let acls: Vec<_> = image.acls().candidates(&filter).filter(|acl| filter.matches(acl)).collect();
    let resources = blocking::run_if(acls.len() >= HEAVY_ACLS, || to_resources(acls));
    Ok(DescribeAclsResponse::default().with_resources(resources))
}
