//! Tries TLS stores on the other nodes, before the links depend on them.

use super::plane::Plane;
use super::wire::Handshake;
use super::{Peers, handshake};
use crate::tls::{Response, TrialPeers};
use ottla_client::{ClientError, ClientOptions, ClientTls, Connection};
use ottla_types::BrokerId;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::task::JoinSet;

/// The limit for each step of a connection. A node that is slower counts as silent.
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
    async fn try_tls(&self, listener: &str, renewed: ClientTls) -> BTreeMap<BrokerId, Response> {
        let planes = [&self.control, &self.data];
        let Some(plane) = planes.into_iter().find(|plane| plane.listener == listener) else {
            return BTreeMap::new();
        };
        let current = options_for(plane);
        let mut trials = JoinSet::new();
        for (peer, address) in plane.addresses().all().into_iter().filter(|(peer, _)| *peer != self.me) {
            let request = Handshake { is_trial: true, ..Handshake::new(self.me, self.cluster_id()) };
            let current = current.clone();
            let renewed = ClientOptions { tls: Some(renewed.clone()), ..current.clone() };
            trials.spawn(async move { (peer, compare(&address, &current, &renewed, &request).await) });
        }
        trials.join_all().await.into_iter().collect()
    }
}

async fn compare(
    address: &str,
    current: &ClientOptions,
    renewed: &ClientOptions,
    request: &Handshake,
) -> Response {
    let refusal = match attempt(address, renewed, request).await {
        Outcome::Served => None,
        Outcome::Refused(cause) => Some(cause),
        Outcome::Silent => return Response::Silent,
    };
    match (attempt(address, current, request).await, refusal) {
        (Outcome::Refused(_), None) => Response::ServesOnlyRenewed,
        (Outcome::Refused(_), Some(_)) => Response::RefusesBoth,
        (_, None) => Response::ServesRenewed,
        (Outcome::Served, Some(cause)) => Response::RefusesOnlyRenewed(cause),
        (Outcome::Silent, Some(_)) => Response::Silent,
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
        // A proxy in front of an unreachable node accepts a connection, and then closes it. During a login, the
        // same error can be the refusal of a certificate.
        Err(ClientError::Closed { .. }) if !completes_tls(address, options).await => return Outcome::Silent,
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

async fn completes_tls(address: &str, options: &ClientOptions) -> bool {
    let without_login = ClientOptions { sasl: None, ..options.clone() };
    Connection::open_raw(address, &without_login).await.is_ok()
}
