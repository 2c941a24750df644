//! What the requests of one connection share, so that none has to copy it or to count a reference to the broker.

use super::services::Services;
use ottla_node::network::{ConnectionInfo, HandlerState, Request};
use ottla_replication_core::fetch_session::Standing;
use ottla_runtime::Alarm;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

/// An idle connection does not keep a longer client id in memory.
const MAX_KEPT_ID_BYTES: usize = 256;

#[derive(Debug)]
pub struct Client {
    pub broker: Arc<Services>,
    pub connection: Arc<ConnectionInfo>,
    pub peer: SocketAddr,
    pub client_id: String,
    /// The listener whose addresses the client uses. The console uses those of the inter-broker listener.
    pub listener: Arc<str>,
    /// The session of the last fetch.
    pub(super) fetch_session: Mutex<Option<Arc<Standing>>>,
    alarm: Mutex<Alarm>,
}

impl Client {
    /// The client of the previous request, unless the client id or the connection's identity has changed.
    pub(super) fn of(broker: &Arc<Services>, request: &Request, kept: &mut HandlerState) -> Arc<Self> {
        let connection = &request.connection;
        let client_id = request.header.client_id.as_deref().unwrap_or_default();
        if let Some(known) = kept.as_ref().and_then(|state| state.downcast_ref::<Arc<Self>>())
            && Arc::ptr_eq(&known.connection, connection)
            && known.client_id == client_id
        {
            return known.clone();
        }
        let client = Arc::new(Self {
            broker: broker.clone(),
            connection: connection.clone(),
            peer: connection.peer,
            client_id: client_id.to_owned(),
            listener: match connection.is_delegated() {
                true => broker.config.inter_broker_listener.as_str().into(),
                false => connection.listener.clone(),
            },
            fetch_session: Mutex::default(),
            alarm: Mutex::default(),
        });
        if client_id.len() <= MAX_KEPT_ID_BYTES {
            *kept = Some(Box::new(client.clone()));
        }
        client
    }

    /// Is ready once `deadline` has passed. Only the connection's own task may call this.
    pub(super) fn poll_deadline(&self, deadline: Instant, cx: &mut Context<'_>) -> Poll<()> {
        self.alarm.lock().poll_until(deadline, cx)
    }
}

impl Drop for Client {
    /// A follower opens a new session on each connection, and its former one could not be evicted for minutes.
    fn drop(&mut self) {
        if let Some(session) = self.fetch_session.get_mut().take().filter(|session| session.is_of_follower())
        {
            self.broker.fetch_sessions.lock().close(&session);
        }
    }
}
