//! Decides at startup whether this broker rejoins its cluster, joins an existing one, or founds a new one.
//!
//! A broker with an empty data directory sends a handshake to every seed, and joins the cluster of any seed
//! that has one. If a majority of the configured brokers respond and all of them are empty, the one with the
//! lowest id requests votes, and founds the cluster once a majority of all brokers have voted for it. Each
//! empty broker has one durable vote, which it withdraws only after the candidate has reported the end of
//! that candidacy.
//!
//! Invariant: at most one candidacy ever holds a majority of the votes.

use super::founding_vote::{Grant, Promise};
use super::seeds::Targets;
use crate::config::BrokerConfig;
use crate::rpc::wire::{Hello, HelloAnswer};
use crate::rpc::{Peers, handshake};
use ottla_types::{BrokerId, Uuid, base64_uuid};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// The pause between two rounds of handshakes.
const ROUND: Duration = Duration::from_millis(25);
const PATIENCE: Duration = Duration::from_millis(500);
/// Shorter, because a restarting member must not be held up by peers that are down.
const MEMBER_PATIENCE: Duration = Duration::from_millis(300);

/// The interval between warnings while too few brokers are reachable.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How a broker enters its cluster. The strings are cluster ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Beginning {
    /// No quorum is configured, so the broker is a cluster of its own.
    Alone,
    /// The data directory already belongs to the cluster.
    Member(String),
    /// The data directory is empty and a seed belongs to the cluster.
    Joins(String),
    /// This broker won the founding election and writes the first snapshot.
    Founds(String),
}

/// An error that prevents a broker from entering a cluster.
#[derive(Debug, thiserror::Error)]
pub enum DiscoverError {
    #[error(
        "this broker's data belongs to cluster {ours}, but broker {peer} at {address} is of cluster {theirs}: \
         give it the data directory of its cluster, or an empty one"
    )]
    OtherCluster { ours: String, theirs: String, peer: BrokerId, address: String },
    #[error("founding.json: {0}")]
    Disk(#[from] std::io::Error),
}

/// This broker's side of the founding election, shared by discovery and the handshake handler.
#[derive(Debug, Default)]
pub struct Standing {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    promise: Option<Promise>,
    candidate: Option<Uuid>,
    member: bool,
}

impl Standing {
    /// Returns whether the sender of `handshake` holds this broker's vote, and this broker's own candidacy.
    pub fn answer(&self, me: BrokerId, hello: &Hello) -> (bool, Option<Uuid>) {
        let mut state = self.state.lock();
        state.hear(hello.from, hello.cluster_id.is_some(), hello.candidate);
        let granted = hello.wants_grant
            && hello.from != me
            && hello.candidate.is_some_and(|token| state.grant(Grant { to: hello.from, token }));
        (granted, state.candidate)
    }

    /// Ends the election for this broker. Call it only once the initial metadata is durable.
    pub fn settle(&self) {
        let mut state = self.state.lock();
        state.member = true;
        state.candidate = None;
        if let Some(promise) = &mut state.promise {
            promise.forget();
        }
    }
}

impl State {
    /// Withdraws the vote if it was cast for a candidacy that `from` has abandoned.
    fn hear(&mut self, from: BrokerId, is_member: bool, candidate: Option<Uuid>) {
        let Some(promise) = &mut self.promise else { return };
        let is_over = promise
            .grant()
            .is_some_and(|grant| grant.to == from && candidate != Some(grant.token) && !is_member);
        if is_over && let Err(error) = promise.set_grant(None) {
            tracing::error!(%error, "a grant could not be taken back");
        }
    }

    fn grant(&mut self, grant: Grant) -> bool {
        let Some(promise) = self.promise.as_mut().filter(|_| !self.member) else { return false };
        match promise.grant() {
            Some(given) => given == grant,
            None => match promise.set_grant(Some(grant)) {
                Ok(()) => true,
                Err(error) => {
                    tracing::error!(%error, "a grant could not be given");
                    false
                }
            },
        }
    }
}

/// Determines the bootstrap mode. An empty broker waits here until it can join or found a cluster.
pub async fn begin(
    config: &BrokerConfig,
    targets: &Targets,
    peers: &Peers,
    standing: &Standing,
) -> Result<Beginning, DiscoverError> {
    if targets.is_empty() {
        return Ok(Beginning::Alone);
    }
    for (id, address) in targets.voters() {
        peers.book().meet(*id, address);
    }
    let on_disk = config.log_dirs.iter().find_map(|dir| cluster_on_disk(dir));
    let Some(dir) = config.log_dirs.first() else { return Ok(Beginning::Alone) };
    let promise = Promise::open(dir)?;
    let founding = promise.founding().map(str::to_owned);
    {
        let mut state = standing.state.lock();
        state.promise = Some(promise);
        state.member = on_disk.is_some() || founding.is_some();
    }
    if let Some(cluster_id) = founding {
        // This broker won before it restarted, and its votes cannot have been withdrawn since.
        return Ok(Beginning::Founds(cluster_id));
    }
    if let Some(ours) = on_disk {
        return member(config.node_id, ours, targets, peers).await;
    }
    tracing::info!("an empty data directory: looking for a cluster");
    let fresh_id = config.cluster_id.clone();
    let mut round = Round { me: config.node_id, targets, peers, standing, fresh_id, warned: Instant::now() };
    loop {
        if let Some(beginning) = round.greet().await? {
            return Ok(beginning);
        }
        tokio::time::sleep(ROUND).await;
    }
}

async fn member(
    me: BrokerId,
    ours: String,
    targets: &Targets,
    peers: &Peers,
) -> Result<Beginning, DiscoverError> {
    let hello = Hello::new(me, Some(&ours));
    for (address, answer) in handshake::all(&targets.addresses().await, &hello, MEMBER_PATIENCE).await {
        if let Some(theirs) = answer.cluster_id.as_ref().filter(|theirs| **theirs != ours) {
            let (peer, theirs) = (answer.node, theirs.clone());
            return Err(DiscoverError::OtherCluster { ours, theirs, peer, address });
        }
        meet(peers, me, &address, &answer);
    }
    Ok(Beginning::Member(ours))
}

struct Round<'a> {
    me: BrokerId,
    targets: &'a Targets,
    peers: &'a Peers,
    standing: &'a Standing,
    fresh_id: Option<String>,
    warned: Instant,
}

impl Round<'_> {
    async fn greet(&mut self) -> Result<Option<Beginning>, DiscoverError> {
        let candidate = self.standing.state.lock().candidate;
        let hello = Hello { from: self.me, cluster_id: None, candidate, wants_grant: candidate.is_some() };
        let addresses = self.targets.addresses().await;
        let answers = handshake::all(&addresses, &hello, PATIENCE).await;
        for (address, answer) in &answers {
            meet(self.peers, self.me, address, answer);
            if let Some(cluster_id) = &answer.cluster_id {
                tracing::info!(cluster_id, broker = %answer.node, "found a cluster to join");
                return Ok(Some(Beginning::Joins(cluster_id.clone())));
            }
        }
        let mut there: BTreeSet<BrokerId> = answers.iter().map(|(_, answer)| answer.node).collect();
        let doubled = answers.len().saturating_sub(there.len());
        let founders = self.targets.founders(addresses.len(), doubled);
        // A broker that the configuration does not name can only join a cluster.
        there.extend(self.targets.counts_in(self.me).then_some(self.me));
        if self.warned.elapsed() >= WARNING_INTERVAL {
            self.warned = Instant::now();
            tracing::warn!(
                ?addresses,
                reachable = there.len(),
                required = founders / 2 + 1,
                "found no cluster to join and too few brokers to form one; check controller.quorum.voters, \
                 controller.quorum.bootstrap.servers and ottla.founding.brokers"
            );
        }
        self.decide(&there, founders, candidate, &answers)
    }

    fn decide(
        &mut self,
        there: &BTreeSet<BrokerId>,
        founders: usize,
        candidate: Option<Uuid>,
        answers: &[(String, HelloAnswer)],
    ) -> Result<Option<Beginning>, DiscoverError> {
        let mut state = self.standing.state.lock();
        for (_, answer) in answers {
            state.hear(answer.node, false, answer.candidate);
        }
        if there.len() * 2 <= founders || there.first() != Some(&self.me) {
            state.candidate = None;
            state.hear(self.me, false, None);
            return Ok(None);
        }
        let Some(token) = candidate else {
            state.candidate = Some(Uuid::new_v4());
            return Ok(None);
        };
        // The broker's own vote may still be held by a candidacy from before its restart.
        state.hear(self.me, false, Some(token));
        let mine = state.grant(Grant { to: self.me, token });
        let granting = answers.iter().filter(|(_, answer)| answer.granted && answer.node != self.me);
        let grants: BTreeSet<BrokerId> = granting.map(|(_, answer)| answer.node).collect();
        if (grants.len() + usize::from(mine)) * 2 <= founders {
            return Ok(None);
        }
        let cluster_id = self.fresh_id.clone().unwrap_or_else(|| base64_uuid(Uuid::new_v4()));
        if let Some(promise) = &mut state.promise {
            promise.set_founding(&cluster_id)?;
        }
        tracing::info!(cluster_id, grants = grants.len() + usize::from(mine), "founding a cluster");
        Ok(Some(Beginning::Founds(cluster_id)))
    }
}

/// Records the responder's address, and those of its peers that were unknown here.
pub fn meet(peers: &Peers, me: BrokerId, address: &str, answer: &HelloAnswer) {
    if answer.node == me {
        return;
    }
    for (id, at) in &answer.addresses {
        if *id != me && peers.book().address(*id).is_none() {
            peers.book().meet(*id, at);
        }
    }
    peers.book().meet(answer.node, address);
}

fn cluster_on_disk(dir: &Path) -> Option<String> {
    let text = std::fs::read_to_string(dir.join("meta.properties")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("cluster.id=")).map(|id| id.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn empty(dir: &Path) -> Standing {
        let state = State { promise: Some(Promise::open(dir).unwrap()), ..State::default() };
        Standing { state: Mutex::new(state) }
    }

    fn asks(from: i32, token: u128, wants_grant: bool) -> Hello {
        let candidate = (token != 0).then_some(Uuid::from_u128(token));
        Hello { from: BrokerId(from), cluster_id: None, candidate, wants_grant }
    }

    #[test]
    fn a_broker_grants_once_until_that_candidature_is_over() {
        let dir = tempfile::tempdir().unwrap();
        let standing = empty(dir.path());
        let me = BrokerId(9);
        assert!(standing.answer(me, &asks(1, 5, true)).0);
        assert!(standing.answer(me, &asks(1, 5, true)).0, "the same candidature keeps it");
        assert!(!standing.answer(me, &asks(2, 6, true)).0);
        // Broker 1 restarted with an empty disk, so it can no longer count the vote.
        assert!(!standing.answer(me, &asks(1, 0, false)).0);
        assert!(standing.answer(me, &asks(2, 6, true)).0);
    }

    #[test]
    fn a_grant_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        assert!(empty(dir.path()).answer(BrokerId(9), &asks(1, 5, true)).0);
        assert!(!empty(dir.path()).answer(BrokerId(9), &asks(2, 6, true)).0);
    }
}
