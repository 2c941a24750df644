//! Tries TLS stores on the other nodes, before the links depend on them.

use super::plane::Plane;
use super::wire::Handshake;
use super::{Peers, handshake};
use crate::tls::TrialPeers;
use ottla_client::{ClientError, ClientOptions, ClientTls, Connection};
use ottla_types::BrokerId;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::task::JoinSet;

/// The limit for each step of a connection. A node that is slower counts as down.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

enum Outcome {
    Served,
    Silent,
    Refused(String),
}

impl Peers {
    /// Connects once to each listener that `peer` has for other nodes. Returns false if one has not responded.
    pub async fn introduce_to(&self, peer: BrokerId) -> bool {
        let request = Handshake::new(self.me, self.cluster_id());
        let mut planes = vec![&self.control, &self.data];
        planes.dedup_by(|one, other| one.listener == other.listener);
        let mut is_known = true;
        for plane in planes {
            let Some(address) = plane.addresses().address(peer) else { continue };
            let outcome = attempt(&address, &options_for(plane), &request).await;
            is_known &= matches!(outcome, Outcome::Served);
        }
        is_known
    }
}

impl TrialPeers for Peers {
    async fn try_tls(&self, listener: &str, renewed: ClientTls) -> Result<(), String> {
        let planes = [&self.control, &self.data];
        let Some(plane) = planes.into_iter().find(|plane| plane.listener == listener) else { return Ok(()) };
        let current = options_for(plane);
        let mut trials = JoinSet::new();
        for (peer, address) in plane.addresses().all().into_iter().filter(|(peer, _)| *peer != self.me) {
            let request = Handshake { is_trial: true, ..Handshake::new(self.me, self.cluster_id()) };
            let current = current.clone();
            let renewed = ClientOptions { tls: Some(renewed.clone()), ..current.clone() };
            trials.spawn(async move {
                let Outcome::Refused(cause) = attempt(&address, &renewed, &request).await else {
                    return None;
                };
                let is_regression = matches!(attempt(&address, &current, &request).await, Outcome::Served);
                is_regression.then_some((peer, cause))
            });
        }
        match trials.join_all().await.into_iter().flatten().min() {
            Some((peer, cause)) => Err(format!("a trial connection to node {peer} fails: {cause}")),
            None => Ok(()),
        }
    }
}

fn options_for(plane: &Plane) -> ClientOptions {
    plane.connector.secure(&ClientOptions {
        connect_timeout: STEP_TIMEOUT,
        request_timeout: STEP_TIMEOUT,
        ..ClientOptions::default()
    })
}

async fn attempt(address: &str, options: &ClientOptions, request: &Handshake) -> Outcome {
    let connection = match Connection::open_raw(address, options).await {
        Ok(connection) => connection,
        Err(ClientError::Connect { .. } | ClientError::TimedOut { .. }) => return Outcome::Silent,
        Err(error) => return Outcome::Refused(error.to_string()),
    };
    // In TLS 1.3, only a response shows that the peer has accepted the certificate.
    match handshake::exchange(&connection, request, STEP_TIMEOUT).await.map_err(|error| error.kind()) {
        Ok(_) => Outcome::Served,
        Err(ErrorKind::TimedOut) => Outcome::Silent,
        Err(ErrorKind::PermissionDenied) => {
            Outcome::Refused("its super.users lacks the principal".to_owned())
        }
        Err(_) => Outcome::Refused("it refuses the certificate; its audit log has the cause".to_owned()),
    }
}
