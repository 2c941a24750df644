//! Accepts connections. They count towards `max.connections` and the memory limit like those of Kafka clients.

use crate::{Service, router};
use ottla_access::gateway::HttpConnection;
use ottla_http::server::{Ends, Server, next_connection};
use ottla_metadata::memory::{Claimant, Use};
use ottla_node::network::LogLimit;
use ottla_runtime::tcp_options::set_silence_timeout;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// The buffers and the task of a connection with a waiting poll, without and with TLS.
const CONNECTION_BYTES: [usize; 2] = [16 << 10, 28 << 10];
/// A client that is gone or takes no data for this long loses its connection.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

const SERVER: Server = Server {
    // The broker's own limits apply.
    max_connections: usize::MAX,
    max_header_bytes: 32 << 10,
    // This also ends an idle connection, which SDKs keep for up to 90 seconds.
    receive_timeout: Duration::from_secs(100),
    max_connection_age: Duration::from_secs(3_600),
    closing_timeout: Duration::from_secs(60),
};

pub struct Connection {
    pub http: HttpConnection,
    /// The audit log has one line for the first signature of each connection.
    pub has_logged_in: AtomicBool,
}

pub async fn accept(service: Arc<Service>, listener: TcpListener) {
    static LIMIT: LogLimit = LogLimit::new();
    loop {
        let (stream, ends) = tokio::select! {
            biased;
            () = service.until_stopping() => return,
            accepted = next_connection(&listener) => accepted,
        };
        if let Err(error) = admit(&service, stream, ends)
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(%error, peer = %ends.peer, suppressed, "refused a connection to the SQS listener");
        }
    }
}

fn admit(service: &Arc<Service>, stream: TcpStream, ends: Ends) -> io::Result<()> {
    let (entrance, ledger) = (&service.entrance, &service.entrance.broker.memory.ledger);
    let bytes = CONNECTION_BYTES[usize::from(entrance.tls.is_some())];
    if !ledger.admit(Use::Connections, Claimant::Connection, bytes) {
        return Err(io::Error::other("connections have reached their share of the memory limit"));
    }
    let place = (entrance.local.admit(ends.peer)?, ledger.charge(Use::Connections, bytes));
    let (service, mut stopping) = (service.clone(), service.stopping.subscribe());
    let stream = ottla_runtime::TcpStream::Os(stream);
    // This fails if the peer has left already.
    _ = stream.set_options(|socket| set_silence_timeout(&socket, SILENCE_TIMEOUT));
    ottla_runtime::spawn_connection(stream, |stream| async move {
        let (_place, service, stopping) = (place, &service, &mut stopping);
        let ottla_runtime::TcpStream::Os(stream) = stream else { return };
        let respond = |http, stream| async move {
            let connection = &Connection { http, has_logged_in: AtomicBool::new(false) };
            let stop = async { _ = stopping.wait_for(|is_stopping| *is_stopping).await };
            SERVER
                .respond_until(
                    stream,
                    |request| Box::pin(router::respond(service, connection, request)),
                    stop,
                )
                .await;
        };
        _ = service
            .entrance
            .serve_http(SERVER, stream, ends, |http, stream| Box::pin(respond(http, stream)))
            .await;
    })
}
