//! Opens the client's connections, directly or through a proxy.
//!
//! Only HTTPS uses a proxy, which passes the TLS connection through and so can neither read nor change it. Plain HTTP
//! is for servers nearby, such as the one that gives a machine its cloud identity.

use crate::BoxError;
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tower::{Service, ServiceExt};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub enum Proxy {
    None,
    /// `HTTPS_PROXY`, except for this machine and the hosts in `NO_PROXY`.
    OfEnvironment,
    At {
        address: Uri,
        /// The value of `Proxy-Authorization`, which must be marked as sensitive.
        authorization: Option<HeaderValue>,
    },
}

impl Proxy {
    /// The address and the login of the proxy through which `target` is reached.
    fn towards(&self, target: &Uri, environment: impl Fn() -> Matcher) -> Option<(Uri, Option<HeaderValue>)> {
        match self {
            _ if target.scheme_str() != Some("https") => None,
            Self::At { address, authorization } => Some((address.clone(), authorization.clone())),
            Self::OfEnvironment if !is_loopback(target.host()?) => {
                let proxy = environment().intercept(target)?;
                Some((proxy.uri().clone(), proxy.basic_auth().cloned()))
            }
            Self::OfEnvironment | Self::None => None,
        }
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[derive(Debug, Clone)]
pub(crate) struct Route {
    tcp: HttpConnector,
    proxy: Proxy,
}

impl Route {
    pub fn new(proxy: Proxy) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        Self { tcp, proxy }
    }
}

impl Service<Uri> for Route {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let tcp = self.tcp.clone();
        let proxy = self.proxy.towards(&target, Matcher::from_env);
        Box::pin(async move {
            let Some((address, authorization)) = proxy else { return Ok(tcp.oneshot(target).await?) };
            if address.scheme_str() != Some("http") {
                return Err("HTTPS_PROXY must be http://HOST:PORT".into());
            }
            let mut tunnel = Tunnel::new(address, tcp);
            if let Some(authorization) = authorization {
                tunnel = tunnel.with_auth(authorization);
            }
            Ok(tunnel.oneshot(target).await?)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_sends_only_https_to_other_machines_through_its_proxy() {
        let environment =
            || Matcher::builder().all("http://u:p@proxy:3128").no(".svc").build_strict().unwrap();
        let is_proxied =
            |url: &str| Proxy::OfEnvironment.towards(&url.parse().unwrap(), environment).is_some();
        assert!(is_proxied("https://s3.example.com/bucket"));
        for url in ["http://s3.example.com", "https://minio.svc", "https://localhost:1", "https://[::1]:1"] {
            assert!(!is_proxied(url), "{url}");
        }
    }
}
