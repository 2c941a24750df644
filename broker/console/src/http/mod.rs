//! Accepts the connections of browsers, within limits on their number, size and age.

pub mod assets;
pub mod guard;
pub mod location;
pub mod response;

use crate::{App, router};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_access::gateway::SESSION_LIFETIME_MS;
use ottla_observability::http::evict_if_full;
use ottla_types::security::Principal;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, rustls};

const MAX_CONNECTIONS: usize = 96;
const MAX_HEADER_BYTES: usize = 128 << 10;
/// The time for a TLS handshake, and for the headers and the body of a request.
pub const RECEIVE_TIMEOUT: Duration = Duration::from_secs(15);
/// An older connection takes no further request, so that its client certificate is checked again.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(60);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub struct Connection {
    pub peer: SocketAddr,
    pub local: IpAddr,
    /// The principal of the client certificate.
    pub certified: Option<Principal>,
}

pub async fn serve(listener: std::net::TcpListener, app: Rc<App>) -> std::io::Result<()> {
    let (listener, mut connections) = (TcpListener::from_std(listener)?, Vec::new());
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        evict_if_full(&mut connections, MAX_CONNECTIONS);
        let (app, peer) = (app.clone(), SocketAddr::new(peer.ip().to_canonical(), peer.port()));
        connections
            .push((peer.ip(), tokio::task::spawn_local(async move { _ = accept(app, stream, peer).await })));
        tokio::task::yield_now().await;
    }
}

async fn accept(app: Rc<App>, stream: TcpStream, peer: SocketAddr) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let mut connection =
        Connection { peer, local: stream.local_addr()?.ip().to_canonical(), certified: None };
    let Some(config) = app.gateway.tls_config() else {
        respond(&app, &connection, Box::new(stream)).await;
        return Ok(());
    };
    let stream =
        timeout(RECEIVE_TIMEOUT, TlsAcceptor::from(config).accept(stream)).await?.inspect_err(|error| {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
            if let Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented) = cause
            {
                app.gateway.certificate_refused(peer, &error.to_string());
            }
        })?;
    let (_, session) = stream.get_ref();
    let revocation = app.gateway.revocation(session)?;
    connection.certified = app.gateway.principal_of_certificate(session, peer);
    tokio::select! {
        biased;
        () = revocation => app.gateway.certificate_refused(peer, "the certificate was revoked"),
        () = respond(&app, &connection, Box::new(stream)) => {}
    }
    Ok(())
}

async fn respond(app: &Rc<App>, connection: &Connection, stream: Box<dyn Stream>) {
    let service =
        service_fn(|request| async { Ok::<_, Infallible>(router::respond(app, connection, request).await) });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).max_buf_size(MAX_HEADER_BYTES).header_read_timeout(RECEIVE_TIMEOUT);
    let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    if timeout(MAX_CONNECTION_AGE, &mut serving).await.is_err() {
        serving.as_mut().graceful_shutdown();
        _ = timeout(Duration::from_millis(SESSION_LIFETIME_MS.unsigned_abs()), serving).await;
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}
