//! Wrappers around the Kubernetes client that apply to every request, including those that kube repeats.

use crate::health::Health;
use crate::lease::Leadership;
use hyper::{Method, Request, Response};
use kube::Client;
use kube::client::Body;
use std::sync::Arc;
use std::time::Duration;
use tower::BoxError;

/// Bounds a request with its retries and its response. A connection can die without a reset.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for the kubeconfig or the in-cluster configuration, [`with_deadlines`].
///
/// # Errors
/// If there is no usable configuration.
pub async fn connect() -> kube::Result<Client> {
    Client::try_default().await.map(with_deadlines)
}

/// Fails requests that take too long. A watch must only begin in time, because kube ends one that is idle.
#[must_use]
pub fn with_deadlines(client: Client) -> Client {
    wrap(client, |client, request| async move {
        let (what, is_watch) = (format!("{} {}", request.method(), request.uri().path()), is_watch(&request));
        let exchange = async {
            let (head, body) = client.send(request).await?.into_parts();
            let is_stream = is_watch && head.status.is_success();
            Ok(Response::from_parts(head, if is_stream { body } else { body.collect_bytes().await?.into() }))
        };
        let response = tokio::time::timeout(REQUEST_TIMEOUT, exchange).await;
        response.unwrap_or_else(|_| Err(format!("no response to {what} within {REQUEST_TIMEOUT:?}").into()))
    })
}

/// Cancels writes when the leadership ends, and tells the API server to drop them before a successor can start.
pub(crate) fn fenced(client: Client, leadership: Arc<Leadership>) -> Client {
    wrap(client, move |client, mut request| {
        let leadership = leadership.clone();
        async move {
            let Some(time) = leadership.until_takeover().filter(|_| request.method() != Method::GET) else {
                return Ok(client.send(request).await?);
            };
            let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
            *request.uri_mut() = format!("{path}?{query}&timeout={}ms", time.as_millis()).parse()?;
            Ok(leadership.guard(client.send(request)).await??)
        }
    })
}

/// Reports each watch that begins to `health`. The stream of a watcher shows its failures, but not its recovery.
pub(crate) fn reporting_watches(client: Client, health: Arc<Health>, source: String) -> Client {
    wrap(client, move |client, request| {
        let (health, source, is_watch) = (health.clone(), source.clone(), is_watch(&request));
        async move {
            let response = client.send(request).await?;
            if is_watch && response.status().is_success() {
                health.works(&source);
            }
            Ok(response)
        }
    })
}

fn is_watch(request: &Request<Body>) -> bool {
    request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair == "watch=true"))
}

fn wrap<F>(client: Client, send: impl Fn(Client, Request<Body>) -> F + Send + 'static) -> Client
where
    F: Future<Output = Result<Response<Body>, BoxError>> + Send + 'static,
{
    let namespace = client.default_namespace().to_owned();
    Client::new(tower::service_fn(move |request| send(client.clone(), request)), namespace)
}
