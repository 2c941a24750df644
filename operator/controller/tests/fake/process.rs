//! Runs the whole operator against an API server whose requests can fail.
//!
//! A watch reports the operator's own writes to Ottla's resources. It ends with 410 Gone when the test asks for a new list.

use super::Fixture;
use super::kubernetes::{FakeKubernetes, failure};
use clap::Parser;
use futures::{FutureExt, Stream, StreamExt, stream};
use http::{Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use kube::client::Body;
use ottla_operator::args::Cli;
use ottla_operator::context::Context;
use ottla_operator::lease::Election;
use ottla_operator::{api_client, run};
use serde_json::{Value, json};
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    NoResponse,
    NoBody,
    /// The request has no effect.
    Status(u16),
    /// The request takes effect, and the response is 504.
    LostResponse,
    /// The list continues on an empty page, which takes two seconds.
    SlowSecondPage,
}

/// Chooses the fault for a request, which is given as `METHOD URI`.
type Faults = Box<dyn FnMut(&str) -> Option<Fault> + Send>;

type Reply = Response<UnsyncBoxBody<Bytes, kube::Error>>;

struct Server {
    objects: FakeKubernetes,
    faults: Mutex<Faults>,
    requests: Mutex<Vec<(Instant, String)>>,
    /// The events with their paths. The index is the `resourceVersion` of lists and watches.
    events: watch::Sender<Vec<(String, Value)>>,
}

pub struct Operator {
    server: Arc<Server>,
    pub context: Arc<Context>,
    pub task: JoinHandle<anyhow::Result<()>>,
}

impl Operator {
    /// Watches the namespaces `shop` and `team`, from the caller's next `await`. It does not resync.
    pub fn start(fixture: &Fixture) -> Self {
        Self::start_with(fixture, &[])
    }

    pub fn start_with(fixture: &Fixture, flags: &[&str]) -> Self {
        let server = Arc::new(Server {
            objects: fixture.kubernetes.clone(),
            faults: Mutex::new(Box::new(|_| None)),
            requests: Mutex::default(),
            events: watch::Sender::default(),
        });
        let serving = server.clone();
        let service =
            tower::service_fn(move |request| serving.clone().respond(request).map(Ok::<_, tower::BoxError>));
        let client = kube::Client::new(service, "shop");
        let line = "x --broker-image=ottla:1 --watch-namespaces=shop,team --lease-namespace=shop --resync-seconds=3600";
        let args = Cli::parse_from(line.split(' ').chain(flags.iter().copied())).args;
        let context = run::context(&args, client.clone(), fixture.brokers.clone()).unwrap();
        let election = Election { client: api_client::resilient(client), runtime: Handle::current() };
        let leading = context.clone();
        let task =
            tokio::spawn(
                async move { run::lead(&args, election, leading, pending().boxed().shared()).await },
            );
        Self { server, context, task }
    }

    pub fn set_faults(&self, faults: impl FnMut(&str) -> Option<Fault> + Send + 'static) {
        *self.server.faults.lock().unwrap() = Box::new(faults);
    }

    pub fn expire_watches(&self) {
        let event = json!({"type": "ERROR", "object": failure(StatusCode::GONE, "Expired", "watch").1});
        self.server.events.send_modify(|events| events.push((String::new(), event)));
    }

    /// Deletes a resource without finalizers, and tells the watches.
    pub fn delete(&self, path: &str) {
        let object = self.server.objects.get(path).unwrap();
        assert!(object["metadata"]["finalizers"][0].is_null(), "{path} has a finalizer");
        self.server.objects.remove(path);
        let event = json!({"type": "DELETED", "object": object});
        self.server.events.send_modify(|events| events.push((path.to_owned(), event)));
    }

    pub fn requests(&self) -> Vec<(Instant, String)> {
        self.server.requests.lock().unwrap().clone()
    }
}

impl Server {
    async fn respond(self: Arc<Self>, request: Request<Body>) -> Reply {
        let line = format!("{} {}", request.method(), request.uri());
        self.requests.lock().unwrap().push((Instant::now(), line.clone()));
        let fault = self.faults.lock().unwrap()(&line);
        let (path, version) = (request.uri().path().to_owned(), self.events.borrow().len().to_string());
        let refusal = |code| failure(StatusCode::from_u16(code).unwrap(), "Injected", "fault");
        let (status, mut body) = match fault {
            Some(Fault::NoResponse) => pending().await,
            Some(Fault::NoBody) => return streamed(StatusCode::OK, pending()),
            Some(Fault::Status(code)) => refusal(code),
            _ if line.contains("watch=true") => return self.watch(request.uri()),
            _ if line.contains("continue=") => {
                tokio::time::sleep(Duration::from_secs(2)).await;
                return streamed(StatusCode::OK, async move {
                    json!({"metadata": {"resourceVersion": version}, "items": []})
                });
            }
            _ => {
                let (head, body) = self.objects.response(request).await.into_parts();
                let body: Value = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap();
                if head.status.is_success() && !line.starts_with("GET") && path.contains("ottla.dev") {
                    self.events.send_modify(|events| {
                        events.push((path, json!({"type": "MODIFIED", "object": body})))
                    });
                }
                if matches!(fault, Some(Fault::LostResponse)) { refusal(504) } else { (head.status, body) }
            }
        };
        if body["items"].is_array() {
            let next = matches!(fault, Some(Fault::SlowSecondPage)).then_some("next");
            body["metadata"] = json!({"resourceVersion": version, "continue": next});
        }
        streamed(status, async { body })
    }

    fn watch(&self, uri: &http::Uri) -> Reply {
        let version = uri.query().unwrap().split('&').find_map(|pair| pair.strip_prefix("resourceVersion="));
        let (events, collection) = (self.events.subscribe(), uri.path().to_owned());
        let all = stream::iter(version.unwrap().parse::<usize>().unwrap()..).then(move |index| {
            let mut events = events.clone();
            async move { events.wait_for(|events| events.len() > index).await.unwrap()[index].clone() }
        });
        let matching =
            all.filter(move |(path, _)| std::future::ready(path.is_empty() || path.starts_with(&collection)));
        lines(StatusCode::OK, matching.map(|(_, event)| event))
    }
}

fn streamed(status: StatusCode, body: impl Future<Output = Value> + Send + 'static) -> Reply {
    lines(status, stream::once(body))
}

fn lines(status: StatusCode, values: impl Stream<Item = Value> + Send + 'static) -> Reply {
    let frames = values.map(|value| Ok(Frame::data(Bytes::from(format!("{value}\n")))));
    Response::builder().status(status).body(StreamBody::new(frames).boxed_unsync()).unwrap()
}

/// Advances the paused clock.
pub async fn seconds(count: u64) {
    tokio::time::sleep(Duration::from_secs(count)).await;
}

/// Stores a resource, and returns its path.
pub fn put(fixture: &Fixture, kind: &str, namespace: &str, name: &str, spec: Value) -> String {
    let path = format!("/apis/ottla.dev/v1/namespaces/{namespace}/{}s/{name}", kind.to_lowercase());
    // Like a real one, the uid can be part of an object's name.
    let uid = format!("{kind}-{namespace}-{name}").to_lowercase();
    let metadata = json!({"name": name, "namespace": namespace, "uid": uid, "generation": 1});
    fixture
        .kubernetes
        .put(&path, json!({"apiVersion": "ottla.dev/v1", "kind": kind, "metadata": metadata, "spec": spec}));
    path
}

/// The reason of the first condition, which is `Ready`.
pub fn reason(fixture: &Fixture, path: &str) -> Value {
    fixture.kubernetes.get(path).unwrap()["status"]["conditions"][0]["reason"].clone()
}
