//! Routes requests during and after startup.
//!
//! Other brokers are served from the start, because forming the quorum depends on it. Clients are served only
//! once this broker has been unfenced.

use super::inter_broker::InterBrokerApi;
use super::row::Wait;
use super::services::Services;
use super::table;
use crate::observability::http::Health;
use ottla_access::authentication::{Authenticator, STARTUP_WAIT, Screened};
use ottla_node::config::BrokerConfig;
use ottla_node::network::{
    Acceptance, BoxFuture, ConnectionInfo, Handler, HandlerState, RepeatLimit, Request, Response,
};
use ottla_protocol::ApiKey;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::SetOnce;

/// The handler of all listeners and of the health probes.
pub struct StartupGate {
    authenticator: Arc<Authenticator>,
    inter_broker: Arc<InterBrokerApi>,
    /// The names of the listeners in `controller.listener.names`.
    controller_listeners: Vec<String>,
    started: Arc<SetOnce<Started>>,
}

struct Started {
    clients: Arc<Services>,
    health: Arc<dyn Health>,
}

impl StartupGate {
    pub fn new(
        config: &BrokerConfig,
        authenticator: Arc<Authenticator>,
        inter_broker: Arc<InterBrokerApi>,
    ) -> Arc<Self> {
        let controller_listeners = config.controller_listeners().map(str::to_owned).collect();
        Arc::new(Self { authenticator, inter_broker, controller_listeners, started: Arc::default() })
    }

    /// Starts serving clients, including those that are waiting.
    pub fn open(&self, clients: Arc<Services>, health: Arc<dyn Health>) {
        self.inter_broker.enable_acls();
        assert!(self.started.set(Started { clients, health }).is_ok(), "the gate is opened once");
        self.authenticator.open();
    }

    fn handle_when_open(&self, request: Request) -> BoxFuture<Response> {
        let started = self.started.clone();
        let authenticator = self.authenticator.clone();
        Box::pin(async move {
            match tokio::time::timeout(STARTUP_WAIT, started.wait()).await {
                Ok(started) if !authenticator.revoke_if_outdated(&request.connection) => {
                    super::handle(&started.clients, request, &mut None).await
                }
                _ => Response::Close,
            }
        })
    }
}

impl Handler for StartupGate {
    fn handle(&self, request: Request, kept: &mut HandlerState) -> BoxFuture<Response> {
        let request = match self.authenticator.screen(request) {
            Screened::Passed(request) => request,
            Screened::Answered(response) => return response,
        };
        if request.header.api_key != ApiKey::ApiVersions
            && !request.header.api_key.is_inter_broker()
            && self.controller_listeners.iter().any(|name| name == request.listener())
        {
            return Box::pin(std::future::ready(refuse_on_controller_listener(&request)));
        }
        match (request.header.api_key, self.started.get()) {
            (
                ApiKey::PeerHandshake
                | ApiKey::PeerQuorum
                | ApiKey::PeerForward
                | ApiKey::PeerWakeFetch
                | ApiKey::PeerPoll,
                _,
            ) => Box::pin(self.inter_broker.clone().handle(request)),
            (ApiKey::PeerProgress, Some(_)) => Box::pin(self.inter_broker.clone().handle_progress(request)),
            (ApiKey::PeerShare, started) => Box::pin(
                self.inter_broker.clone().handle_share(started.map(|it| it.clients.queues.clone()), request),
            ),
            (ApiKey::PeerMirror, started) => Box::pin(
                self.inter_broker
                    .clone()
                    .handle_mirror(started.map(|it| it.clients.mirrors.clone()), request),
            ),
            (ApiKey::PeerConsole, started) => Box::pin(std::future::ready(
                self.inter_broker.handle_console(started.map(|it| &*it.clients.console_sessions), &request),
            )),
            (_, Some(started)) => super::handle(&started.clients, request, kept),
            // A produce request that waited here could be overtaken by the producer's next one.
            (ApiKey::Produce | ApiKey::PeerProgress, None) => Box::pin(std::future::ready(Response::Close)),
            (_, None) => self.handle_when_open(request),
        }
    }

    fn is_long_poll(&self, key: ApiKey) -> bool {
        key == ApiKey::PeerPoll || table::wait(key) == Wait::LongPoll
    }

    fn accept(&self, listener: &str, address: IpAddr) -> Acceptance {
        self.started
            .get()
            .map_or(Acceptance::Serve, |started| started.clients.usage.accept(listener, address))
    }

    fn login_ended(&self, connection: &ConnectionInfo, cause: &str, is_malformed: bool) {
        self.authenticator.login_ended(connection, cause, is_malformed);
    }

    fn certificate_refused(&self, connection: &ConnectionInfo, reason: &str) {
        self.authenticator.certificate_refused(connection, reason);
    }

    fn connection_closed(&self, connection: &ConnectionInfo) {
        self.inter_broker.connection_closed(connection.id);
        if let Some(started) = self.started.get() {
            started.clients.queues.connection_closed(connection);
            started.clients.stall_watch.end_wait(connection);
        }
    }
}

fn refuse_on_controller_listener(request: &Request) -> Response {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    let (peer, listener, api) = (request.peer(), request.listener(), request.header.api_key.name());
    if let Some(suppressed) = LIMIT.pass(peer.ip()) {
        tracing::warn!(%peer, listener, api, suppressed, "connection closed: a listener in controller.listener.names serves no clients");
    }
    Response::Close
}

impl Health for StartupGate {
    fn live(&self) -> Result<(), String> {
        self.started.get().map_or(Ok(()), |started| started.health.live())
    }

    fn ready(&self) -> Result<(), String> {
        match self.started.get() {
            Some(started) => started.health.ready(),
            None => Err(format!("starting: {}", self.inter_broker.startup_phase())),
        }
    }
}
