//! Wrappers around the Kubernetes client. From the outside in, a request gets a deadline, retries, and a fence.

use crate::health::Health;
use crate::lease::Leadership;
use futures::FutureExt;
use hyper::{Method, Request, Response};
use kube::client::Body;
use kube::client::retry::RetryPolicy;
use kube::{Client, Config};
use std::sync::Arc;
use std::time::Duration;
use tower::retry::Retry;
use tower::{BoxError, ServiceExt};

/// Bounds a request with its retries and its response. A connection can die without a reset.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Marks a request whose sender has a backoff of its own.
#[derive(Debug, Clone, Copy)]
struct SingleAttempt;

/// A client for the kubeconfig or the in-cluster configuration, which is not [`resilient`] yet.
///
/// # Errors
/// If there is no usable configuration.
pub async fn connect() -> kube::Result<Client> {
    let mut config = Config::infer().await.map_err(kube::Error::InferConfig)?;
    // The built-in retries would run inside the fence, and repeat a write with the time limit of its first attempt.
    config.default_retry = false;
    Client::try_from(config)
}

/// Adds retries and deadlines.
#[must_use]
pub fn resilient(client: Client) -> Client {
    with_deadlines(with_retries(client))
}

/// Repeats a request after the statuses 429, 503 and 504.
fn with_retries(client: Client) -> Client {
    wrap(client, |client, request| {
        let attempt = tower::service_fn(move |request: Request<Body>| {
            let client = client.clone();
            async move { client.send(request).await.map_err(BoxError::from) }.boxed()
        });
        if request.extensions().get::<SingleAttempt>().is_some() {
            attempt.oneshot(request).boxed()
        } else {
            Retry::new(RetryPolicy::server_retry(), attempt).oneshot(request).boxed()
        }
    })
}

/// Fails requests that take too long. A watch must only begin in time, because kube ends one that is idle.
fn with_deadlines(client: Client) -> Client {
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
    wrap(client, move |client, mut request| {
        request.extensions_mut().insert(SingleAttempt);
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
