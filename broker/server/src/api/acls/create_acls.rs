//! CreateAcls (key 30): adds ACLs through the controller.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use ottla_controller::{Reply, Request};
use ottla_metadata::diagnostics::quote;
use ottla_node::network::RepeatLimit;
use ottla_protocol::acl::Carries;
use ottla_types::ApiError;
use ottla_types::acl::{Acl, HostPattern, Resource};

/// Responds once this broker enforces the ACLs.
pub async fn handle(context: &Context, request: CreateAclsRequest) -> CreateAclsResponse {
    let acls: Vec<_> = request.creations.iter().map(Carries::to_value).collect();
    warn_of_lockout(context, acls.iter().flatten());
    // Kafka accepts a host name, and scripts rely on that. The controller refuses a malformed network.
    let names_host = |acl: &&Acl| {
        acl.validate().is_ok() && !acl.names_network() && acl.host.parse::<HostPattern>().is_err()
    };
    if let Some(acl) = acls.iter().flatten().find(names_host) {
        ottla_node::authorization::warn_of_ineffective_acl(acl);
    }
    let results = |reply| if let Reply::CreateAcls(results) = reply { Some(results) } else { None };
    match super::submit_valid(context, acls, |acls| Request::CreateAcls { acls }, results).await {
        Ok(results) => {
            let results = results.into_iter();
            let results = results.map(|result| AclCreationResult::default().with_result(result.map(drop)));
            CreateAclsResponse::default().with_results(results.collect())
        }
        Err(error) => refuse(&request, error),
    }
}

pub fn refuse(request: &CreateAclsRequest, error: ApiError) -> CreateAclsResponse {
    let refused = AclCreationResult::default().with_result(Err(error));
    CreateAclsResponse::default().with_results(vec![refused; request.creations.len()])
}

/// With `allow.everyone.if.no.acl.found`, the first ACL of a resource locks out all other principals.
fn warn_of_lockout<'a>(context: &Context, acls: impl Iterator<Item = &'a Acl>) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    if !context.broker.config.authorizer.as_ref().is_some_and(|authorizer| authorizer.allows_if_no_acl) {
        return;
    }
    let image = context.image();
    for acl in acls.filter(|acl| acl.validate().is_ok()) {
        let resource = Resource { resource_type: acl.resource_type, name: &acl.resource_name };
        if image.acls().covering(resource).next().is_none() && LIMIT.pass(resource).is_some() {
            tracing::warn!(
                "creating the first ACL for {}: allow.everyone.if.no.acl.found no longer applies to it, so every \
                 principal that uses it needs an ACL",
                quote(&resource.to_string())
            );
        }
    }
}
