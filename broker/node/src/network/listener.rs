//! Binds listeners, accepts connections and drains them at shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ottla_runtime::{TcpListener, TcpStream, tcp_options};
use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::NetConfig;
use super::connection::{Connection, Shared};
use super::frame_pool::FramePool;
use super::log_limit::LogLimit;
use super::observer::{CloseReason, Observer};
use super::registry::{Connections, Registry, Signal, sweep_interval};
use super::request::{ConnectionInfo, Handler};
use super::reserve::Reserve;
use super::throttle::Acceptance;

/// The number of sweeps between attempts to trim the frame pool.
const TRIM_EVERY: u32 = 20;
/// Backoff after a failed accept, usually caused by descriptor exhaustion.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The number of connections that are held open to slow down addresses that exceed their quota.
const THROTTLED_CONNECTIONS: usize = 64;
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(15))
    .with_retries(4);

/// Congestion control for loopback connections. Pacing (BBR) arms a timer per segment, which costs several
/// times the send itself and is pointless without a shared link. Every kernel has Reno, and a failure to
/// select it affects only speed.
const UNPACED: &[u8] = b"reno";

/// A listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("listener {name}: cannot listen on {address}: {}", describe(.cause))]
pub struct BindError {
    pub name: String,
    pub address: String,
    /// Included in the message, and therefore not exposed as the error's source.
    pub cause: io::Error,
}

fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => "the port is in use by another process".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied (ports below 1024 need a privilege)".to_owned(),
        io::ErrorKind::AddrNotAvailable => "this machine does not have that address".to_owned(),
        _ => error.to_string(),
    }
}

/// A listening socket whose connections queue in the kernel until [`Server::start`].
#[derive(Debug)]
pub struct BoundListener {
    name: Arc<str>,
    socket: TcpListener,
    address: SocketAddr,
}

impl BoundListener {
    /// Listens on `host:port`. An empty host means all interfaces, and port 0 any free port.
    pub fn bind(name: &str, host: &str, port: u16, backlog: i32) -> Result<Self, BindError> {
        let failed = |cause| BindError { name: name.to_owned(), address: format!("{host}:{port}"), cause };
        let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
        for address in resolve(host, port).map_err(failed)? {
            match TcpListener::bind_with(address, |address| listen(address, backlog)) {
                Ok(socket) => {
                    let address = socket.local_addr().map_err(failed)?;
                    return Ok(Self { name: name.into(), socket, address });
                }
                Err(error) => last = error,
            }
        }
        Err(failed(last))
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Releases the socket for use by the HTTP server.
    pub fn into_socket(self) -> io::Result<tokio::net::TcpListener> {
        match self.socket {
            TcpListener::Os(socket) => Ok(socket),
            TcpListener::Simulated(..) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// The bound address, with port 0 resolved.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    use std::net::{Ipv4Addr, Ipv6Addr, ToSocketAddrs};
    if host.is_empty() {
        return Ok(vec![(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()]);
    }
    Ok((host.trim_start_matches('[').trim_end_matches(']'), port).to_socket_addrs()?.collect())
}

fn listen(address: SocketAddr, backlog: i32) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    if address.ip().is_loopback() {
        // Accepted sockets must inherit this, because pacing stays on once it has been enabled.
        let _ = tcp_options::set_congestion(&socket, UNPACED);
    }
    socket.bind(&address.into())?;
    socket.listen(backlog.max(1))?;
    Ok(socket.into())
}

/// A running server. Dropping it closes all connections.
pub struct Server {
    pub(super) shared: Arc<Shared>,
    acceptors: Vec<JoinHandle<()>>,
    sweeper: JoinHandle<()>,
}

impl Server {
    /// Starts accepting on all `listeners`. Must be called within a tokio runtime.
    #[expect(clippy::disallowed_methods, reason = "these tasks wait only for sockets and timers")]
    pub fn start(
        config: NetConfig,
        listeners: Vec<BoundListener>,
        handler: Arc<dyn Handler>,
        observer: Arc<dyn Observer>,
    ) -> io::Result<Self> {
        let registry = Arc::new(Registry::new(&config));
        let pool = Arc::new(FramePool::new(config.request_memory_bytes / 2));
        let throttled = Arc::new(Semaphore::new(THROTTLED_CONNECTIONS));
        let shared = Arc::new(Shared {
            max_request_bytes: Arc::new(config.max_request_bytes.into()),
            config,
            handler,
            observer,
            throttled,
            pool,
            registry,
            pressure: Arc::default(),
        });
        let mut acceptors = Vec::new();
        for listener in listeners {
            acceptors.push(tokio::spawn(accept_loop(Arc::clone(&shared), listener.socket, listener.name)));
        }
        let sweeper = tokio::spawn(sweep_loop(Arc::clone(&shared)));
        Ok(Self { shared, acceptors, sweeper })
    }

    pub fn connections(&self) -> Connections {
        Connections(Arc::downgrade(&self.shared.registry))
    }

    pub fn tls_of(&self, listener: &str) -> Option<Arc<super::TlsListener>> {
        self.shared.config.tls.get(listener).cloned()
    }

    pub fn open_connections(&self) -> usize {
        self.shared.registry.open_connections()
    }

    /// The unused part of the clients' request budget.
    pub fn available_request_bytes(&self) -> usize {
        self.shared.registry.budget.available_bytes()
    }

    /// Returns a gauge of the free bytes in the request budget.
    pub fn budget_gauge(&self) -> impl Fn() -> f64 + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.registry.budget.available_bytes() as f64
    }

    /// Returns a function that sets the largest frame and the request budget, in bytes. A budget shrinks only as far
    /// as it is free, so the call must be repeated.
    pub fn resizer(&self) -> impl Fn(usize, usize) + use<> {
        let shared = Arc::clone(&self.shared);
        move |frame_bytes, budget_bytes| {
            shared.max_request_bytes.store(frame_bytes, Relaxed);
            shared.pool.resize(budget_bytes / 2);
            shared.registry.resize(budget_bytes);
        }
    }

    /// Stops accepting and drains in-flight requests. Connections still open after `deadline` are closed.
    pub async fn shutdown(mut self, deadline: Duration) {
        self.stop_accepting();
        self.shared.registry.signal_all(Signal::Drain);
        if tokio::time::timeout(deadline, self.all_ended()).await.is_err() {
            self.shared.registry.signal_all(Signal::Close(CloseReason::Shutdown));
            let _ = tokio::time::timeout(Duration::from_secs(1), self.all_ended()).await;
        }
    }

    fn stop_accepting(&mut self) {
        for acceptor in self.acceptors.drain(..) {
            acceptor.abort();
        }
    }

    async fn all_ended(&self) {
        loop {
            let ended = self.shared.registry.ended.notified();
            if self.open_connections() == 0 {
                return;
            }
            ended.await;
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop_accepting();
        self.sweeper.abort();
        self.shared.registry.signal_all(Signal::Close(CloseReason::Shutdown));
    }
}

async fn sweep_loop(shared: Arc<Shared>) {
    let interval = sweep_interval(&shared.config);
    loop {
        for _ in 0..TRIM_EVERY {
            ottla_runtime::beat::sleep(interval).await;
            shared.registry.sweep();
        }
        shared.pool.trim();
    }
}

async fn accept_loop(shared: Arc<Shared>, socket: TcpListener, name: Arc<str>) {
    static LIMIT: LogLimit = LogLimit::new();
    let mut reserve = Reserve::of(&name, &shared.config);
    loop {
        wait_for_connection_slot(&shared, &reserve).await;
        match socket.accept().await {
            Ok((stream, peer)) => match shared.handler.accept(&name, peer.ip().to_canonical()) {
                Acceptance::Serve => admit(&shared, stream, peer, &name, &mut reserve),
                Acceptance::ServeAfter(delay) => {
                    tokio::time::sleep(delay).await;
                    admit(&shared, stream, peer, &name, &mut reserve);
                }
                Acceptance::CloseAfter(delay) => close_after(&shared, stream, delay),
            },
            Err(error) => {
                if let Some(suppressed) = LIMIT.pass() {
                    tracing::error!(target: super::LOG_TARGET, listener = &*name, suppressed, "cannot accept a connection: {error}");
                }
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Closes a connection that exceeds its quota. A flood is closed at once, so that it cannot exhaust descriptors.
#[expect(clippy::disallowed_methods, reason = "the task only sleeps")]
fn close_after(shared: &Shared, stream: TcpStream, delay: Duration) {
    if let Ok(permit) = Arc::clone(&shared.throttled).try_acquire_owned() {
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            drop((stream, permit));
        });
    }
}

/// Waits until a connection fits into the limit or into `reserve`.
async fn wait_for_connection_slot(shared: &Shared, reserve: &Reserve) {
    loop {
        let ended = shared.registry.ended.notified();
        let fits = shared.registry.open_connections() < shared.registry.max_connections() + reserve.slots;
        // With less memory, the limit can fall far below the number of connections that are already open.
        if fits || reserve.has_free_slot() {
            return;
        }
        // The limit also rises when other uses return memory.
        _ = tokio::time::timeout(ACCEPT_BACKOFF, ended).await;
    }
}

fn admit(
    shared: &Arc<Shared>,
    stream: TcpStream,
    peer: SocketAddr,
    listener: &Arc<str>,
    reserve: &mut Reserve,
) {
    static LIMIT: LogLimit = LogLimit::new();
    if let Err(error) = stream.set_options(|socket| set_options(&socket, peer, &shared.config)) {
        tracing::debug!(target: super::LOG_TARGET, %peer, "cannot set socket options: {error}");
        return;
    }
    let Some(registration) = shared.registry.join(peer.ip().to_canonical()) else {
        if let Some(suppressed) = LIMIT.pass() {
            tracing::warn!(target: super::LOG_TARGET, %peer, suppressed, "connection refused: max.connections.per.ip reached");
        }
        shared.observer.connection_opened(listener);
        shared.observer.connection_closed(listener, CloseReason::TooMany);
        return;
    };
    let info = Arc::new(ConnectionInfo::new(registration.id, peer, Arc::clone(listener)));
    *registration.entry.info.lock() = Arc::downgrade(&info);
    if reserve.slots > 0 && shared.is_over_connection_limit() {
        reserve.admit(&info, &registration.entry);
    }
    let serve = |stream| Connection::new(Arc::clone(shared), stream, info, registration).run();
    if let Err(error) = ottla_runtime::spawn_connection(stream, serve)
        && let Some(suppressed) = LIMIT.pass()
    {
        tracing::error!(target: super::LOG_TARGET, %peer, suppressed, "cannot accept a connection: {error}");
    }
}

fn set_options(socket: &Socket, peer: SocketAddr, config: &NetConfig) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&KEEPALIVE)?;
    if let Some(idle) = config.idle_timeout {
        // `TCP_USER_TIMEOUT` also runs while the peer's window is closed, so it must not be shorter than the
        // idle timeout.
        tcp_options::set_user_timeout(socket, idle)?;
    }
    if let Some(bytes) = config.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    if let Some(bytes) = config.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    if peer.ip().to_canonical().is_loopback() {
        let _ = tcp_options::set_congestion(socket, UNPACED);
    }
    Ok(())
}
