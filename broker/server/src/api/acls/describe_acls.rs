//! DescribeAcls (key 29): the ACLs in this broker's metadata that a filter selects.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_node::network::Response;
use ottla_node::process::blocking;
use ottla_protocol::acl::{Carries, to_resources};
use ottla_protocol::list_response::Entries;
use ottla_types::ApiError;

/// Listing this many ACLs would block a network thread for milliseconds.
const HEAVY_ACLS: usize = 5_000;

pub fn handle(context: &Context, request: &DescribeAclsRequest) -> Response {
    describe(context, request).unwrap_or_else(|error| context.reply(refuse(error)))
}

pub fn refuse(error: ApiError) -> DescribeAclsResponse {
    DescribeAclsResponse::default().with_result(Err(error))
}

fn describe(context: &Context, request: &DescribeAclsRequest) -> Result<Response, ApiError> {
    super::require_authorizer(context)?;
    let filter = request.to_value().map_err(|error| super::invalid(&error))?;
    let image = context.image();
    let mut acls: Vec<_> = image.acls().candidates(&filter).filter(|acl| filter.matches(acl)).collect();
    let mut resources = Entries::new(context.version);
    blocking::run_if(acls.len() >= HEAVY_ACLS, || resources.extend(to_resources(&mut acls)));
    Ok(context.reply_with_list(DescribeAclsResponse::default(), resources))
}
