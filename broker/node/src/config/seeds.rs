//! The configured addresses at which a starting broker looks for its peers.

use ottla_types::BrokerId;
use std::collections::BTreeSet;
use std::time::Duration;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between warnings about a name that does not resolve.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The quorum settings that locate the other brokers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Seeds {
    /// `controller.quorum.voters`: ids and addresses.
    pub voters: Vec<(BrokerId, String)>,
    /// `controller.quorum.bootstrap.servers`: addresses, or one name for all.
    pub servers: Vec<String>,
    /// A name in `servers` may stand for brokers that are not in the DNS yet.
    pub(crate) has_shared_name: bool,
    /// An entry of `servers` is this node's own address.
    pub(crate) names_self: bool,
    /// This node has no listener for the quorum, so it can only join a cluster.
    pub only_joins: bool,
    /// `ottla.founding.brokers`: the size of the founding electorate, or 0 to count the configured brokers.
    pub founders: usize,
}

impl Seeds {
    /// True for a standalone broker.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty() && self.servers.is_empty()
    }

    /// True if a seed may be another broker than `me`.
    pub fn names_other_than(&self, me: BrokerId) -> bool {
        !self.servers.is_empty() || self.voters.iter().any(|(id, _)| *id != me)
    }

    /// True if the seeds are certain to list, or to resolve to, more brokers than `me`.
    pub fn reach_beyond(&self, me: BrokerId) -> bool {
        self.has_shared_name || self.servers.len() > 1 || self.voters.iter().any(|(id, _)| *id != me)
    }

    /// The seeds whose broker ids are known without a handshake.
    pub fn voters(&self) -> &[(BrokerId, String)] {
        &self.voters
    }

    /// The host that [`Seeds::addresses`] replaces with its IP addresses.
    pub fn shared_host(&self) -> Option<&str> {
        let [name] = self.servers.as_slice() else { return None };
        Some(name.rsplit_once(':')?.0)
    }

    /// The hosts among the seeds at which other nodes may connect to `me`.
    pub fn hosts_that_may_reach(&self, me: BrokerId) -> impl Iterator<Item = &str> {
        let own = self.voters.iter().filter(move |(id, _)| *id == me).map(|(_, address)| address);
        // If one of several servers is the advertised address of this node, the others belong to other nodes.
        let servers = self.servers.iter().filter(|_| !self.names_self);
        own.chain(servers).filter_map(|address| Some(address.rsplit_once(':')?.0.trim_matches(['[', ']'])))
    }

    /// The current addresses of all seeds, without duplicates.
    pub async fn addresses(&self) -> Vec<String> {
        let mut addresses: BTreeSet<String> = self.voters.iter().map(|(_, at)| at.clone()).collect();
        match self.servers.as_slice() {
            // A single name may resolve to all brokers, as that of a headless Service does.
            [name] if !Self::is_local(name) => match resolve(name).await {
                Ok(found) => addresses.extend(found),
                Err(error) => tracing::debug!(name, %error, "the bootstrap name does not resolve yet"),
            },
            several => addresses.extend(several.iter().cloned()),
        }
        addresses.into_iter().collect()
    }

    /// `localhost` is one node, even if it also resolves to an IPv6 address at which nothing listens.
    fn is_local(address: &str) -> bool {
        address.starts_with("localhost:")
    }

    /// The size of the founding electorate, given the current number of `addresses` and how many of them are
    /// `duplicates` that lead to the same broker as another.
    pub fn founders(&self, addresses: usize, duplicates: usize) -> usize {
        match self.founders {
            // Each broker may be the only one that its own lookup of a shared name returns.
            0 => addresses
                .saturating_sub(duplicates)
                .max(self.voters.len())
                .max(1 + usize::from(self.has_shared_name && self.voters.is_empty())),
            founders => founders,
        }
    }

    /// True if `me` counts towards a founding majority without having reached itself at a configured address.
    pub fn counts_self(&self, me: BrokerId) -> bool {
        !self.only_joins
            && (self.founders > 0 || self.names_self || self.voters.iter().any(|(id, _)| *id == me))
    }

    /// The likely reason why no cluster forms, apart from the seeds that do not respond.
    pub fn advice(&self, is_counted: bool) -> &'static str {
        if self.only_joins {
            "this broker has no controller listener, so it waits for the controllers to form the cluster"
        } else if !is_counted {
            "neither controller.quorum.voters nor controller.quorum.bootstrap.servers names this node, so it can only \
             join a cluster; check node.id and the ports"
        } else if self.has_shared_name
            && self.founders == 0
            && self.servers.len() == 1
            && self.voters.is_empty()
        {
            "the name in controller.quorum.bootstrap.servers may stand for several nodes; set ottla.founding.brokers \
             to their number, which may be 1"
        } else {
            "start the other nodes, or correct controller.quorum.voters, controller.quorum.bootstrap.servers or \
             ottla.founding.brokers; each node needs its own node.id"
        }
    }

    /// Warns about each configured name until it has resolved once.
    pub async fn report_unresolved(self) {
        let mut lookups = tokio::task::JoinSet::new();
        for address in self.voters.into_iter().map(|(_, address)| address).chain(self.servers) {
            lookups.spawn(warn_until_resolved(address));
        }
        lookups.join_all().await;
    }
}

async fn warn_until_resolved(address: String) {
    while let Err(error) = resolve(&address).await {
        tracing::warn!(address, %error, "cannot resolve the name of a controller quorum member; retrying");
        tokio::time::sleep(WARNING_INTERVAL).await;
    }
}

async fn resolve(address: &str) -> std::io::Result<Vec<String>> {
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(address)).await??;
    Ok(found.map(|address| address.to_string()).collect())
}
