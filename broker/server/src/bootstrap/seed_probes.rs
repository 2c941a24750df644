//! The handshakes that a member of a cluster sends to the seeds: to find moved peers and a recovered quorum, and to
//! keep empty seeds from founding another cluster.

use super::discovery::{PROBE_INTERVAL, REJOIN_HANDSHAKE_TIMEOUT, handshake_timeout, record_addresses};
use ottla_metadata::recovery::{Generation, PeerLog, Verdict, judge};
use ottla_node::config::seeds::Seeds;
use ottla_node::metadata::Metadata;
use ottla_node::network::RepeatLimit;
use ottla_node::rpc::wire::{Handshake, HandshakeResponse};
use ottla_node::rpc::{Peers, handshake};
use ottla_runtime::beat;
use ottla_types::BrokerId;
use std::sync::Arc;
use std::time::{Duration, Instant};

const RIVAL_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The result of one round of handshakes.
pub struct Probed {
    /// The metadata logs of the other processes of this cluster.
    pub logs: Vec<PeerLog>,
    /// So many seeds are down or empty that they could found another cluster.
    lacks_majority: bool,
}

/// Refreshes the peers' addresses from the seeds. A controller also invites the empty ones.
pub async fn probe(seeds: &Seeds, peers: &Peers, waited: Duration, is_controller: bool) -> Probed {
    let controller_address = peers.own_address.clone().filter(|_| is_controller);
    let request = Handshake { controller_address, ..Handshake::new(peers.broker_id(), peers.cluster_id()) };
    let addresses = seeds.addresses().await;
    let timeout = handshake_timeout(REJOIN_HANDSHAKE_TIMEOUT, waited);
    let mut responses = handshake::all(&peers.control, &addresses, &request, timeout).await;
    if is_controller {
        warn_of_other_clusters(&request, &responses);
    }
    responses.retain(|(_, response)| response.cluster_id == request.cluster_id);
    let lacks_majority = responses.len() * 2 <= seeds.founders(addresses.len(), 0);
    let has_quorum = responses.iter().any(|(_, response)| response.leader.is_some());
    let (own_id, mut advertised, mut logs) = (peers.process().id, Vec::new(), Vec::new());
    advertised.extend(leader_outside_seeds(request.from, &responses));
    for (address, response) in responses {
        record_addresses(peers, request.from, &address, &response);
        if let Some(process) = response.process.filter(|process| process.id != own_id) {
            advertised.extend(process.address.map(|address| (response.node, address)));
            logs.extend(
                process.log.map(|log| PeerLog { log, is_leader: response.leader == Some(response.node) }),
            );
        }
    }
    peers.confirm_addresses(&advertised, has_quorum);
    Probed { logs, lacks_majority }
}

fn warn_of_other_clusters(request: &Handshake, responses: &[(String, HandshakeResponse)]) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    for (address, response) in responses {
        if let Some(theirs) = &response.cluster_id
            && response.cluster_id != request.cluster_id
            && LIMIT.pass(address).is_some()
        {
            tracing::warn!(
                "broker {} at {address} belongs to another cluster, {theirs}. If it has founded that cluster on an \
                 empty disk, see \"Most voters are lost\" in docs/troubleshoot/recovery.md",
                response.node
            );
        }
    }
}

/// The address of a leader that is no seed, according to the seed with the newest metadata. If the leader has
/// moved, this broker needs the address to receive the metadata that contains it.
fn leader_outside_seeds(
    me: BrokerId,
    responses: &[(String, HandshakeResponse)],
) -> Option<(BrokerId, String)> {
    let mut others = responses.iter().map(|(_, response)| response).filter(|response| response.node != me);
    let newest = others.clone().max_by_key(|response| Some(response.process.as_ref()?.log?.committed))?;
    let leader = newest.leader.filter(|leader| *leader != me && others.all(|seed| seed.node != *leader))?;
    Some((leader, newest.addresses.get(&leader)?.clone()))
}

/// Probes the seeds while the quorum leader is unknown or unreachable, or a broker is not at its registered
/// address. After a restart of the whole cluster, every broker may have a new address. A broker whose log ends with
/// the leader's unregistration needs the address to acknowledge that entry, or it never receives the next
/// registration.
///
/// The controller also probes while most seeds are not members of its cluster, and less often while brokers are
/// missing, because one of them may lead a recovered cluster.
pub async fn probe_seeds(seeds: Seeds, peers: Arc<Peers>, metadata: Arc<Metadata>) {
    if seeds.is_empty() {
        return;
    }
    let is_reachable = |leader: BrokerId| {
        leader == peers.broker_id() || (peers.addresses().address(leader).is_some() && !peers.is_down(leader))
    };
    let [mut probed, mut led] = [Instant::now(); 2];
    // Empty seeds listen only briefly before they found a cluster.
    let mut may_be_outvoted = true;
    loop {
        let has_leader = metadata.controller().node.is_some_and(|leader| is_reachable(leader.broker()));
        if has_leader {
            led = Instant::now();
        }
        // This does not wait for the seeds to be fenced: just after a recovery, their sessions still run.
        let invites_seeds = may_be_outvoted && metadata.controller().is_local;
        let seeks_rival = probed.elapsed() >= RIVAL_PROBE_INTERVAL && controls_a_part(&seeds, &metadata);
        if !has_leader || invites_seeds || seeks_rival || peers.addresses().has_unregistered_moves() {
            let found = probe(&seeds, &peers, led.elapsed(), metadata.controller().is_local).await;
            may_be_outvoted = found.lacks_majority;
            let mut logs = found.logs;
            probed = Instant::now();
            // A recovered broker that does not lead yet exits when it finds this quorum.
            logs.retain(|peer| peer.is_leader || metadata.controller().node.is_none());
            if let Some(own) = peers.process().log
                && let Some(Verdict::Superseded(generation)) = judge(own, own.committed, &logs)
            {
                metadata.follow_recovery(generation);
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        } else {
            beat::sleep(beat::BEAT).await;
        }
    }
}

/// True if this broker is the controller, and others are fenced or have not joined.
fn controls_a_part(seeds: &Seeds, metadata: &Metadata) -> bool {
    let (me, image) = (metadata.broker_id(), metadata.image());
    let is_alone = image.brokers().len() == 1
        && seeds.reach_beyond(me)
        && Generation::of_offset(image.offset()) > Generation(0);
    metadata.controller().node.is_some_and(|leader| leader.broker() == me)
        && (is_alone || image.brokers().values().any(|broker| broker.fenced))
}
