//! A minimal HTTP/1.1 server for probes and metrics.
//!
//! Invariant: idle or slow connections cannot lock out a probe. At the connection limit, the server evicts
//! the oldest connection of the address that holds the most, instead of queueing the new one.

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const MAX_CONNECTIONS: usize = 48;
const MAX_HEADER_BYTES: usize = 32 << 10;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(300);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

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
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).max_buf_size(MAX_HEADER_BYTES).header_read_timeout(HEADER_TIMEOUT);
    let mut connections = Vec::new();
    loop {
        let accepted = listener.accept().await;
        let Ok((stream, address)) =
            accepted.inspect_err(|error| tracing::debug!(%error, "HTTP accept failed"))
        else {
            // The usual cause is a lack of file descriptors, so retrying immediately would spin.
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        evict_if_full(&mut connections, MAX_CONNECTIONS);

        // Sidecar proxies forward remote clients from other loopback addresses, such as 127.0.0.6.
        let ip = address.ip();
        let is_local =
            ip.to_canonical().is_loopback() && stream.local_addr().is_ok_and(|local| local.ip() == ip);
        let peer = if is_local { Peer::Local } else { Peer::Remote };
        let handler = handler.clone();
        let service = service_fn(move |request| {
            let response = handler(request, peer);
            async { Ok::<_, Infallible>(response.await) }
        });
        let connection = builder.serve_connection(TokioIo::new(stream), service);
        let task = tokio::spawn(async move {
            if let Ok(Err(error)) = tokio::time::timeout(MAX_CONNECTION_AGE, connection).await {
                tracing::debug!(%error, "HTTP connection failed");
            }
        });
        connections.push((ip, task));
        // Let a probe run before a flood of new connections can evict it.
        tokio::task::yield_now().await;
    }
}

/// Makes room for one more of the connections, which are listed oldest first.
pub fn evict_if_full(connections: &mut Vec<(IpAddr, JoinHandle<()>)>, limit: usize) {
    connections.retain(|(_, task)| !task.is_finished());
    let from_same_ip =
        |index: &usize| connections.iter().filter(|(ip, _)| *ip == connections[*index].0).count();
    // `max_by_key` returns the last maximum, which in reverse order is the oldest connection.
    if connections.len() >= limit
        && let Some(oldest) = (0..connections.len()).rev().max_by_key(from_same_ip)
    {
        connections.remove(oldest).1.abort();
    }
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
        for _ in 0..MAX_CONNECTIONS {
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
