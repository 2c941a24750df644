//! Runs the broker's authorizer on a copy of the cluster's ACLs, to explain its decisions.

use ottla_client::{Admin, ClientError, ConfigResource, ResourceKind};
use ottla_metadata::authorizer::{Authorizer, Requester, Rule};
use ottla_metadata::{Acls, feature};
use ottla_types::acl::{AclFilter, Operation, Resource};
use ottla_types::security::Principal;
use std::net::IpAddr;

#[derive(Debug)]
pub struct Policy {
    acls: Acls,
    authorizer: Authorizer,
}

impl Policy {
    /// Reads the ACLs, and the static settings of one broker.
    pub async fn read(admin: &Admin) -> Result<Self, ClientError> {
        let unusable = |reason: &str| ClientError::Misuse(reason.to_owned());
        let acls = read_acls(admin, metadata_version(admin).await?).await?;
        let cluster = admin.describe_cluster().await?;
        let broker = cluster.brokers.first().ok_or_else(|| unusable("the cluster has no brokers"))?;
        let resource = ConfigResource { kind: ResourceKind::Broker, name: broker.id.to_string() };
        let settings = admin.describe_configs(&resource, None, false).await?;
        let value =
            |key| settings.iter().find(|entry| entry.key == key).and_then(|entry| entry.value.as_deref());
        let super_users =
            value("super.users").ok_or_else(|| unusable("the broker does not disclose super.users"))?;
        let authorizer = Authorizer {
            super_users: Authorizer::parse_super_users(super_users)
                .map_err(|error| unusable(&error.to_string()))?,
            allows_if_no_acl: value("allow.everyone.if.no.acl.found")
                .is_some_and(|it| it.eq_ignore_ascii_case("true")),
        };
        Ok(Self { acls, authorizer })
    }

    pub fn decide(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Rule<'_> {
        self.authorizer.authorize(Some(&self.acls), Requester { principal, host }, operation, resource)
    }
}

/// Kafka has no such feature, and counts as level 0.
async fn metadata_version(admin: &Admin) -> Result<i32, ClientError> {
    let features = admin.describe_features().await?;
    let found = features.iter().find(|known| known.name == feature::METADATA_VERSION);
    Ok(found.map_or(0, |known| known.finalized.into()))
}

async fn read_acls(admin: &Admin, metadata_version: i32) -> Result<Acls, ClientError> {
    let mut acls: Acls = admin.describe_acls(&AclFilter::default()).await?.into_iter().collect();
    acls.set_metadata_version(metadata_version);
    Ok(acls)
}
