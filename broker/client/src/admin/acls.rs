//! Describes, creates and deletes ACLs (KIP-140).

use super::{Admin, check_error, missing};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use ottla_protocol::acl::{Carries, from_resources};
use ottla_types::acl::{Acl, AclFilter, InvalidAcl};

/// Keeps each request well below the number of ACLs that a controller changes at once.
const ITEMS_PER_REQUEST: usize = 2_000;

impl Admin {
    /// Returns the ACLs that `filter` selects, sorted. The default filter selects all.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        let response = self.client.any().await?.send(DescribeAclsRequest::from_value(filter)).await?;
        check_error(response.error_code, response.error_message.as_ref())
            .map_err(|error| ClientError::refused("ACLs", error))?;
        let mut acls = from_resources(&response.resources).map_err(unreadable)?;
        acls.sort_unstable();
        Ok(acls)
    }

    /// Creates any number of ACLs and returns a result for each, in order. An existing ACL is a success.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<Result<(), ApiError>>, ClientError> {
        let mut results = Vec::with_capacity(acls.len());
        for chunk in acls.chunks(ITEMS_PER_REQUEST) {
            let request =
                CreateAclsRequest::default().with_creations(chunk.iter().map(Carries::from_value).collect());
            let response = self
                .send_to_controller(request, |response| response.results.first().map_or(0, |r| r.error_code))
                .await?;
            if response.results.len() != chunk.len() {
                return Err(missing("ACLs"));
            }
            let created = response.results.iter();
            results
                .extend(created.map(|result| check_error(result.error_code, result.error_message.as_ref())));
        }
        Ok(results)
    }

    /// Deletes the ACLs that the filters select, and returns them for each filter, in order.
    /// [`AclFilter::from`] selects a single ACL.
    pub async fn delete_acls(
        &self,
        filters: &[AclFilter],
    ) -> Result<Vec<Result<Vec<Acl>, ApiError>>, ClientError> {
        let mut results = Vec::with_capacity(filters.len());
        for chunk in filters.chunks(ITEMS_PER_REQUEST) {
            let request =
                DeleteAclsRequest::default().with_filters(chunk.iter().map(Carries::from_value).collect());
            let response = self
                .send_to_controller(request, |response| {
                    response.filter_results.first().map_or(0, |result| result.error_code)
                })
                .await?;
            if response.filter_results.len() != chunk.len() {
                return Err(missing("ACLs"));
            }
            for result in &response.filter_results {
                let acls = result.matching_acls.iter().map(Carries::to_value).collect::<Result<_, _>>();
                let acls = acls.map_err(unreadable)?;
                results.push(check_deletion(result).map(|()| acls));
            }
        }
        Ok(results)
    }
}

fn check_deletion(result: &DeleteAclsFilterResult) -> Result<(), ApiError> {
    check_error(result.error_code, result.error_message.as_ref())?;
    result.matching_acls.iter().try_for_each(|acl| check_error(acl.error_code, acl.error_message.as_ref()))
}

fn unreadable(error: InvalidAcl) -> ClientError {
    ClientError::Protocol { what: "ACLs".to_owned(), reason: error.to_string() }
}
