//! The HTTP listener for probes and metrics.

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use ottla_http::server::{Ends, Server};
use std::time::Duration;
use tokio::net::TcpListener;

const SERVER: Server = Server {
    max_connections: 48,
    max_header_bytes: 32 << 10,
    receive_timeout: Duration::from_secs(10),
    max_connection_age: Duration::from_secs(270),
    closing_timeout: Duration::from_secs(30),
};

pub type HttpResponse = Response<Full<Bytes>>;

/// The location of a client relative to this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    /// Connected over loopback, for example through `kubectl port-forward`.
    Local,
    Remote,
}

/// Accepts connections and passes their requests to `handler`, until the future is dropped.
pub async fn serve<H, F>(listener: TcpListener, handler: H)
where
    H: Fn(Request<Incoming>, Peer) -> F + Clone + Send + 'static,
    F: Future<Output = HttpResponse> + Send + 'static,
{
    let spawn = move |stream, Ends { peer, local }| {
        // Sidecar proxies forward remote clients from other loopback addresses, such as 127.0.0.6.
        let peer = if local.is_loopback() && peer.ip() == local { Peer::Local } else { Peer::Remote };
        let handler = handler.clone();
        tokio::spawn(SERVER.respond(Box::new(stream), move |request| handler(request, peer)))
    };
    SERVER.accept(listener, spawn).await;
}

pub fn text(status: StatusCode, body: impl Into<Bytes>) -> HttpResponse {
    response(status, "text/plain; charset=utf-8", body.into())
}

/// A successful response in the Prometheus text format.
pub fn metrics(body: impl Into<Bytes>) -> HttpResponse {
    response(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", body.into())
}

fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> HttpResponse {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn a_probe_evicts_the_oldest_idle_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, |_, peer| async move { text(StatusCode::OK, format!("{peer:?}")) }));
        let mut idle = Vec::new();
        for _ in 0..SERVER.max_connections {
            idle.push(TcpStream::connect(address).await.unwrap());
        }
        let get = async |stream: &mut TcpStream| {
            let mut response = String::new();
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
            stream.read_to_string(&mut response).await.map(|_| response)
        };
        assert!(get(&mut TcpStream::connect(address).await.unwrap()).await.unwrap().ends_with("Local"));
        assert_eq!(get(&mut idle[0]).await.unwrap_or_default(), "");
        assert!(get(&mut idle[1]).await.unwrap().ends_with("Local"));
    }
}
