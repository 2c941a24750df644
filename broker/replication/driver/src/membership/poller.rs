//! Fetches the Raft messages of a broker without a controller listener from the [mailboxes] of the controllers.
//!
//! Every controller is polled, so that a new leader reaches this broker at once.

use super::registration::Registration;
use ottla_client::{ClientOptions, Connection};
use ottla_metadata::NodeId;
use ottla_node::metadata::Metadata;
use ottla_node::rpc::connector::SILENCE_TIMEOUT;
use ottla_node::rpc::outage::Outage;
use ottla_node::rpc::pieces::Assembler;
use ottla_node::rpc::wire::{self, Handshake, PollRequest, ProbeTarget};
use ottla_node::rpc::{Peers, mailboxes};
use ottla_protocol::ApiKey;
use ottla_types::BrokerId;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

/// The pause before a reconnection, and between checks for new controllers.
const INTERVAL: Duration = Duration::from_millis(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Poller {
    pub node: NodeId,
    pub peers: Arc<Peers>,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
}

impl Poller {
    /// Polls the known controllers until it is cancelled.
    pub async fn run(self) {
        let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<(BrokerId, String), AbortHandle>::new());
        loop {
            let mut known = self.peers.addresses().all();
            known.remove(&self.node.broker());
            running
                .extract_if(.., |(id, address), _| known.get(id) != Some(address))
                .for_each(|(_, task)| task.abort());
            while tasks.try_join_next().is_some() {}
            for controller in known {
                running.entry(controller).or_insert_with_key(|(id, address)| {
                    tasks.spawn(self.clone().follow(*id, address.clone()))
                });
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn follow(self, controller: BrokerId, address: String) {
        let handshake = Handshake::new(self.node.broker(), self.peers.cluster_id());
        let options = ClientOptions {
            client_id: String::new(),
            connect_timeout: CONNECT_TIMEOUT,
            silence_timeout: Some(SILENCE_TIMEOUT),
            ..ClientOptions::default()
        };
        let outage = Outage::default();
        loop {
            let started = Instant::now();
            let verified = self.peers.control.connector.connect(controller, &handshake, &options).await;
            let mut attempt = verified.map(|verified| verified.connection);
            let connect_time = started.elapsed();
            let (mut pieces, mut has_polled) = (Assembler::new(self.peers.assembly_bytes), false);
            while let Ok(connection) = attempt {
                attempt = self.poll(&connection, connect_time, &mut pieces).await.map(|()| connection);
                has_polled |= attempt.is_ok();
                outage.record(controller, &address, &attempt);
            }
            outage.record(controller, &address, &attempt);
            if has_polled {
                // The controller suspects a broker whose polls end.
                self.registration.request_heartbeat();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn poll(
        &self,
        connection: &Connection,
        connect_time: Duration,
        pieces: &mut Assembler,
    ) -> io::Result<()> {
        let cluster_id = self.peers.cluster_id().unwrap_or_default();
        let connect_ms = connect_time.as_millis() as u64;
        let probe = self.peers.own_address.clone().map(|address| ProbeTarget { address, connect_ms });
        let request =
            wire::to_json(&PollRequest { cluster_id: cluster_id.to_owned(), node: self.node, probe });
        let response =
            connection.exchange_raw(ApiKey::PeerPoll, 0, &request, mailboxes::POLL_WAIT + SILENCE_TIMEOUT);
        for body in mailboxes::bodies(response.await.map_err(io::Error::other)?) {
            if let Some(whole) = pieces.receive(0, body).map_err(io::Error::other)? {
                self.metadata
                    .step(wire::decode_quorum_message(whole, cluster_id).ok_or(io::ErrorKind::InvalidData)?);
            }
        }
        Ok(())
    }
}
