//! Decides at startup whether this broker rejoins its cluster, joins an existing one, or founds a new one.
//!
//! A broker with an empty data directory sends a handshake to every seed, and joins the cluster of any seed
//! that has one. If a majority of the configured brokers respond and all of them are empty, the one with the
//! lowest id requests votes, and founds the cluster once a majority of all brokers have voted for it. Each
//! empty broker has one durable vote, which it withdraws only after the candidate has reported the end of
//! that candidacy.
//!
//! A cluster may live on in brokers that are no seeds, as after a recovery on one of them. Those send handshakes to
//! the seeds, which then found no cluster, and join the sender if it is a controller.
//!
//! Invariant: at most one candidacy ever holds a majority of the votes.

use super::founding_state::FoundingState;
use super::founding_vote::{Vote, VoteFile};
use ottla_node::config::BrokerConfig;
use ottla_node::config::seeds::Seeds;
use ottla_node::rpc::wire::{Handshake, HandshakeResponse};
use ottla_node::rpc::{Peers, handshake};
use ottla_storage::{DirsError, Disk, MetaProperties};
use ottla_types::{BrokerId, Uuid, base64_uuid, random_uuid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause between two rounds of handshakes.
const ROUND_INTERVAL: Duration = Duration::from_millis(25);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(500);
const MAX_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Shorter, because a restarting member must not be held up by peers that are down.
pub(super) const REJOIN_HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(300);

/// How long a majority waits for the other brokers before it founds a cluster. One of them may hold the data of
/// an existing cluster.
const FOUNDING_DELAY: Duration = Duration::from_secs(1);
/// How long an empty node listens for the polls and handshakes of an existing cluster's brokers.
const LISTENING_TIME: Duration = Duration::from_millis(600);
/// The longest pause between two rounds of handshakes, which is shorter than [`LISTENING_TIME`].
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between warnings while too few brokers are reachable.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How a broker enters its cluster. The strings are cluster ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootstrapMode {
    /// No quorum is configured, so the broker is a cluster of its own.
    Standalone,
    /// The data directory already belongs to the cluster.
    Rejoin(String),
    /// The data directory is empty and a seed belongs to the cluster.
    Join(String),
    /// This broker won the founding election and writes the first snapshot.
    Found(String),
}

/// An error that prevents a broker from entering a cluster.
#[derive(Debug, thiserror::Error)]
pub enum DiscoveryError {
    #[error(
        "this broker's data belongs to cluster {ours}, but broker {peer} at {address} belongs to cluster {theirs}: \
         check log.dirs and the controller.quorum settings. Keep this data: if the others have lost their disks and \
         founded a new cluster, it may be the last copy (see docs/troubleshoot/recovery.md)"
    )]
    OtherCluster { ours: String, theirs: String, peer: BrokerId, address: String },
    #[error(
        "this node runs the metadata quorum on {ours}, but the node at {address} runs it on {theirs}. Give all nodes \
         the same controller.listener.names, and name that listener in the controller.quorum settings; or set \
         ottla.quorum.listener"
    )]
    OtherListener { ours: String, theirs: String, address: String },
    #[error(transparent)]
    Identity(#[from] DirsError),
    #[error("founding.json: {0}")]
    Disk(#[from] std::io::Error),
}

/// Determines the bootstrap mode. An empty broker waits here until it can join or found a cluster.
pub async fn discover(
    config: &BrokerConfig,
    disk: &Arc<dyn Disk>,
    peers: &Peers,
    founding_state: &FoundingState,
) -> Result<BootstrapMode, DiscoveryError> {
    let seeds = &config.quorum;
    if seeds.is_empty() {
        return Ok(BootstrapMode::Standalone);
    }
    for (id, address) in seeds.voters() {
        peers.addresses().record(*id, address);
    }
    let on_disk = MetaProperties::find_cluster_id(&**disk, &config.data_dirs())?;
    let Some(dir) = config.log_dirs.first() else { return Ok(BootstrapMode::Standalone) };
    let vote_file = VoteFile::open(disk.clone(), dir)?;
    let founding = vote_file.founding().map(str::to_owned);
    {
        let mut state = founding_state.state.lock();
        state.vote_file = Some(vote_file);
        state.is_member = on_disk.is_some() || founding.is_some();
    }
    if let Some(cluster_id) = founding {
        // This broker won before it restarted, and its votes cannot have been withdrawn since.
        return Ok(BootstrapMode::Found(cluster_id));
    }
    if let Some(ours) = on_disk {
        // Empty brokers must not take this one for empty too.
        peers.set_cluster_id(&ours);
        return rejoin(config.node_id, ours, seeds, peers).await;
    }
    tracing::info!("the data directory is empty: looking for a cluster");
    let configured_cluster_id = config.cluster_id.clone();
    let mut election = Election {
        me: config.node_id,
        seeds,
        peers,
        founding_state,
        configured_cluster_id,
        has_controller_listener: config.controller_listener.is_some(),
        started: Instant::now(),
        warn_at: Instant::now() + WARNING_INTERVAL / 3,
    };
    loop {
        if let Some(mode) = election.run_round().await? {
            return Ok(mode);
        }
        tokio::time::sleep((election.started.elapsed() / 10).clamp(ROUND_INTERVAL, PROBE_INTERVAL)).await;
    }
}

async fn rejoin(
    me: BrokerId,
    ours: String,
    seeds: &Seeds,
    peers: &Peers,
) -> Result<BootstrapMode, DiscoveryError> {
    let handshake = Handshake::new(me, Some(&ours));
    for (address, response) in
        handshake::all(&peers.control, &seeds.addresses().await, &handshake, REJOIN_HANDSHAKE_TIMEOUT).await
    {
        if let Some(theirs) = response.cluster_id.as_ref().filter(|theirs| **theirs != ours) {
            let (peer, theirs) = (response.node, theirs.clone());
            return Err(DiscoveryError::OtherCluster { ours, theirs, peer, address });
        }
        check_listener(peers, &address, &response)?;
        record_addresses(peers, me, &address, &response);
    }
    Ok(BootstrapMode::Rejoin(ours))
}

struct Election<'a> {
    me: BrokerId,
    seeds: &'a Seeds,
    peers: &'a Peers,
    founding_state: &'a FoundingState,
    configured_cluster_id: Option<String>,
    has_controller_listener: bool,
    started: Instant,
    warn_at: Instant,
}

impl Election<'_> {
    async fn run_round(&mut self) -> Result<Option<BootstrapMode>, DiscoveryError> {
        let candidate = self.founding_state.state.lock().candidate;
        let handshake =
            Handshake { candidate, wants_grant: candidate.is_some(), ..Handshake::new(self.me, None) };
        let addresses = self.seeds.addresses().await;
        let timeout = handshake_timeout(HANDSHAKE_TIMEOUT, self.started.elapsed());
        let (responses, failures) =
            handshake::attempt_all(&self.peers.control, &addresses, &handshake, timeout).await;
        if let Some(mode) = self.join_any(&responses)? {
            return Ok(Some(mode));
        }
        let mut reachable: BTreeSet<BrokerId> = responses.iter().map(|(_, response)| response.node).collect();
        let duplicates = responses.len().saturating_sub(reachable.len());
        let founders = self.seeds.founders(addresses.len(), duplicates);
        // A broker that the configuration does not name can only join a cluster.
        reachable.retain(|id| *id != self.me || !self.seeds.only_joins);
        reachable.extend(self.seeds.counts_self(self.me).then_some(self.me));
        // A caller may be a stray broker of another cluster, so the seeds must have had their say first.
        if reachable.len() * 2 > founders
            && let Some(mode) = self.join_caller(timeout).await?
        {
            return Ok(Some(mode));
        }
        let member = self.founding_state.state.lock().known_member();
        if let Some(broker) = member.filter(|_| Instant::now() >= self.warn_at) {
            self.warn_at = Instant::now() + WARNING_INTERVAL;
            tracing::error!(
                "this controller is empty, and founds no cluster because broker {broker} already has one. Check \
                 log.dirs and start the other controllers, or see \"All controllers are lost\" in \
                 docs/troubleshoot/recovery.md"
            );
        } else if Instant::now() >= self.warn_at {
            self.warn_at = Instant::now() + WARNING_INTERVAL;
            tracing::warn!(
                ?addresses,
                reachable = reachable.len(),
                required = founders / 2 + 1,
                unreachable = failures.join("; "),
                "found no cluster to join and too few brokers to form one: {}",
                self.seeds.advice(reachable.contains(&self.me))
            );
        }
        self.decide(&reachable, founders, candidate, &responses)
    }

    fn join_any(
        &self,
        responses: &[(String, HandshakeResponse)],
    ) -> Result<Option<BootstrapMode>, DiscoveryError> {
        for (address, response) in responses {
            check_listener(self.peers, address, response)?;
            record_addresses(self.peers, self.me, address, response);
            if let Some(cluster_id) = &response.cluster_id {
                tracing::info!(cluster_id, broker = %response.node, "found a cluster to join");
                return Ok(Some(BootstrapMode::Join(cluster_id.clone())));
            }
        }
        Ok(None)
    }

    async fn join_caller(&self, timeout: Duration) -> Result<Option<BootstrapMode>, DiscoveryError> {
        let address =
            self.founding_state.state.lock().recent_caller().and_then(|it| it.controller_address.clone());
        let Some(address) = address else { return Ok(None) };
        let request = Handshake::new(self.me, None);
        self.join_any(&handshake::all(&self.peers.control, &[address], &request, timeout).await)
    }

    fn decide(
        &mut self,
        reachable: &BTreeSet<BrokerId>,
        founders: usize,
        candidate: Option<Uuid>,
        responses: &[(String, HandshakeResponse)],
    ) -> Result<Option<BootstrapMode>, DiscoveryError> {
        let mut state = self.founding_state.state.lock();
        for (_, response) in responses {
            state.observe(response.node, false, response.candidate);
        }
        let is_early = reachable.len() < founders && self.started.elapsed() < FOUNDING_DELAY;
        // A broker that is its own only seed starts at once.
        let listens = self.has_controller_listener || founders > 1;
        let may_exist = state.known_member().is_some() || listens && self.started.elapsed() < LISTENING_TIME;
        if is_early || may_exist || reachable.len() * 2 <= founders || reachable.first() != Some(&self.me) {
            state.candidate = None;
            state.observe(self.me, false, None);
            return Ok(None);
        }
        let Some(token) = candidate else {
            state.candidate = Some(random_uuid());
            return Ok(None);
        };
        // The broker's own vote may still be held by a candidacy from before its restart.
        state.observe(self.me, false, Some(token));
        let has_own_vote = state.cast_vote(Vote { to: self.me, token });
        let voting = responses.iter().filter(|(_, response)| response.granted && response.node != self.me);
        let votes: BTreeSet<BrokerId> = voting.map(|(_, response)| response.node).collect();
        if (votes.len() + usize::from(has_own_vote)) * 2 <= founders {
            return Ok(None);
        }
        let cluster_id = self.configured_cluster_id.clone().unwrap_or_else(|| base64_uuid(random_uuid()));
        if let Some(vote_file) = &mut state.vote_file {
            vote_file.set_founding(&cluster_id)?;
        }
        tracing::info!(cluster_id, votes = votes.len() + usize::from(has_own_vote), "founding a cluster");
        Ok(Some(BootstrapMode::Found(cluster_id)))
    }
}

fn check_listener(peers: &Peers, address: &str, response: &HandshakeResponse) -> Result<(), DiscoveryError> {
    let [ours, theirs] = [Some(&peers.process()), response.process.as_ref()].map(|process| {
        let name = process.and_then(|process| process.controller_listener.as_deref());
        name.map_or_else(
            || "the inter-broker listener".to_owned(),
            |name| format!("the controller listener {name:?}"),
        )
    });
    if ours == theirs {
        Ok(())
    } else {
        Err(DiscoveryError::OtherListener { ours, theirs, address: address.to_owned() })
    }
}

/// The timeout grows with the wait, because a TLS handshake on a busy machine may never fit into the first one.
pub(super) fn handshake_timeout(first: Duration, waited: Duration) -> Duration {
    (waited / 4).clamp(first, MAX_HANDSHAKE_TIMEOUT)
}

/// Records the responder's address, and those of its peers that were unknown here.
pub(super) fn record_addresses(peers: &Peers, me: BrokerId, address: &str, response: &HandshakeResponse) {
    if response.node == me {
        return;
    }
    for (id, at) in &response.addresses {
        if *id != me && peers.addresses().address(*id).is_none() {
            peers.addresses().record(*id, at);
        }
    }
    for (id, at) in response.process.iter().flat_map(|process| &process.inter_broker_addresses) {
        if peers.data.addresses().address(*id).is_none() {
            peers.data.addresses().record(*id, at);
        }
    }
    peers.addresses().record(response.node, address);
}
