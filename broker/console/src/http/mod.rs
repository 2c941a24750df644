//! Accepts the connections of browsers, within limits on their number, size and age.

pub mod assets;
pub mod guard;
pub mod location;
pub mod response;

pub use ottla_access::gateway::HttpConnection as Connection;

use crate::{App, router};
use ottla_access::gateway::SESSION_LIFETIME_MS;
use ottla_http::server::{Ends, Server};
use std::rc::Rc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// The time for a TLS handshake, and for the headers and the body of a request.
pub const RECEIVE_TIMEOUT: Duration = Duration::from_secs(15);

const SERVER: Server = Server {
    max_connections: 96,
    max_header_bytes: 128 << 10,
    receive_timeout: RECEIVE_TIMEOUT,
    max_connection_age: Duration::from_secs(60),
    closing_timeout: Duration::from_millis(SESSION_LIFETIME_MS.unsigned_abs()),
};

pub async fn serve(listener: std::net::TcpListener, app: Rc<App>) -> std::io::Result<()> {
    let spawn = |stream, ends| tokio::task::spawn_local(serve_connection(app.clone(), stream, ends));
    SERVER.accept(TcpListener::from_std(listener)?, spawn).await;
    Ok(())
}

async fn serve_connection(app: Rc<App>, stream: TcpStream, ends: Ends) {
    let app = &app;
    let respond = |connection: Connection, stream| async move {
        SERVER.respond(stream, |request| router::respond(app, &connection, request)).await;
    };
    _ = app.gateway.serve_http(SERVER, stream, ends, respond).await;
}
