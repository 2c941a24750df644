//! Runs the broker's authorizer on a copy of the cluster's ACLs, to explain its decisions.

use ottla_client::{Admin, ClientError, ConfigResource, ResourceKind};
use ottla_metadata::authorizer::{Authorizer, Requester, Rule};
use ottla_metadata::{Acls, feature};
use ottla_types::acl::{Acl, AclFilter, HostPattern, Operation, Resource};
use ottla_types::security::Principal;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

#[derive(Debug)]
pub struct Policy {
    acls: Acls,
    authorizer: Authorizer,
    /// The ACLs that name an address or a network.
    with_hosts: Vec<Acl>,
}

#[derive(Debug)]
pub enum Verdict<'a> {
    Allowed(Rule<'a>),
    Denied(Rule<'a>),
    /// The client's address decides, and has not been given.
    Depends {
        allowed: Rule<'a>,
        denied: Rule<'a>,
    },
}

impl Verdict<'_> {
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Allowed(_) => "allowed",
            Self::Denied(_) => "denied",
            Self::Depends { .. } => "depends on the address",
        }
    }
}

/// Shows the reason.
impl fmt::Display for Verdict<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allowed(rule) | Self::Denied(rule) => write!(formatter, "{rule}"),
            Self::Depends { allowed, denied } => {
                write!(formatter, "from some: {allowed}; from others: {denied}")
            }
        }
    }
}

/// The first address of each range in which no pattern begins or ends. They stand for all addresses.
fn samples(hosts: impl Iterator<Item = HostPattern>) -> BTreeSet<IpAddr> {
    let after = |last| match last {
        IpAddr::V4(last) => IpAddr::V4(Ipv4Addr::from_bits(last.to_bits().wrapping_add(1))),
        IpAddr::V6(last) => IpAddr::V6(Ipv6Addr::from_bits(last.to_bits().wrapping_add(1))),
    };
    let bounds = hosts.filter_map(|host| match host {
        HostPattern::Any => None,
        HostPattern::Address(address) => Some([address, after(address)]),
        HostPattern::Network(network) => Some([network.network(), after(network.broadcast())]),
    });
    bounds.flatten().chain([Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]).collect()
}

impl Policy {
    /// Reads the ACLs, and the static settings of one broker.
    pub async fn read(admin: &Admin) -> Result<Self, ClientError> {
        let unusable = |reason: &str| ClientError::Misuse(reason.to_owned());
        let all = admin.describe_acls(&AclFilter::default()).await?;
        let with_hosts = all.iter().filter(|acl| acl.host.parse() != Ok(HostPattern::Any)).cloned().collect();
        let mut acls: Acls = all.into_iter().collect();
        acls.set_metadata_version(metadata_version(admin).await?);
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
        Ok(Self { acls, authorizer, with_hosts })
    }

    /// Without `host`, the verdict holds for every address, or says that it does not.
    pub fn decide(
        &self,
        principal: &Principal,
        host: Option<IpAddr>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict<'_> {
        let covering = self.with_hosts.iter().filter(|acl| acl.covers_name(resource.name));
        let hosts = host
            .map_or_else(|| samples(covering.filter_map(|acl| acl.host.parse().ok())), |host| [host].into());
        let (mut allowed, mut denied) = (None, None);
        for host in hosts {
            let rule = self.authorizer.authorize(
                Some(&self.acls),
                Requester { principal, host },
                operation,
                resource,
            );
            _ = if rule.allows() { &mut allowed } else { &mut denied }.get_or_insert(rule);
        }
        match (allowed, denied) {
            (Some(allowed), Some(denied)) => Verdict::Depends { allowed, denied },
            (Some(rule), None) => Verdict::Allowed(rule),
            (None, rule) => Verdict::Denied(rule.expect("there is at least one address")),
        }
    }
}

/// Kafka has no such feature, and counts as level 0.
async fn metadata_version(admin: &Admin) -> Result<i32, ClientError> {
    let features = admin.describe_features().await?;
    let found = features.iter().find(|known| known.name == feature::METADATA_VERSION);
    Ok(found.map_or(0, |known| known.finalized.into()))
}
