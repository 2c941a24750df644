//! DeleteAcls (key 31): deletes the ACLs that filters select, through the controller.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use ottla_controller::{DeletedAcls, Reply, Request};
use ottla_protocol::acl::Carries;
use ottla_types::ApiError;

/// Responds once this broker no longer applies the ACLs.
pub async fn handle(context: &Context, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let filters = request.filters.iter().map(Carries::to_value).collect();
    let results = |reply| if let Reply::DeleteAcls(results) = reply { Some(results) } else { None };
    match super::submit_valid(context, filters, |filters| Request::DeleteAcls { filters }, results).await {
        Ok(results) => {
            DeleteAclsResponse::default().with_filter_results(results.into_iter().map(entry).collect())
        }
        Err(error) => refuse(&request, error),
    }
}

pub fn refuse(request: &DeleteAclsRequest, error: ApiError) -> DeleteAclsResponse {
    DeleteAclsResponse::default().with_filter_results(vec![entry(Err(error)); request.filters.len()])
}

fn entry(deleted: DeletedAcls) -> DeleteAclsFilterResult {
    let entry = DeleteAclsFilterResult::default();
    match deleted {
        Ok(acls) => entry.with_matching_acls(acls.iter().map(Carries::from_value).collect()),
        Err(error) => entry.with_result(Err(error)),
    }
}
