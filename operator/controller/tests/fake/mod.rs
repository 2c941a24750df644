//! A fake API server and fake brokers, which record their mutating requests in one log.

pub mod brokers;
pub mod kubernetes;
pub mod mirrors;
pub mod process;

use brokers::FakeBrokers;
use kubernetes::FakeKubernetes;
use ottla_operator::context::Context;
use ottla_operator::events::Events;
use ottla_operator::lease::Leadership;
use ottla_operator::metrics::Metrics;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The requests to both fakes, in order of arrival.
#[derive(Debug, Clone, Default)]
pub struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub fn record(&self, what: impl Into<String>) {
        self.0.lock().unwrap().push(what.into());
    }

    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

pub struct Fixture {
    pub context: Arc<Context>,
    pub kubernetes: FakeKubernetes,
    pub brokers: Arc<FakeBrokers>,
    pub log: Log,
}

pub fn fixture() -> Fixture {
    let log = Log::default();
    let kubernetes = FakeKubernetes::new(log.clone());
    let brokers = Arc::new(FakeBrokers::new(log.clone()));
    let client = kubernetes.client();
    let context = Context {
        connector: brokers.clone(),
        credentials: Default::default(),
        leadership: Arc::new(Leadership::default()),
        health: Arc::default(),
        metrics: Metrics::new().unwrap(),
        events: Events::new(client.clone(), "me".to_owned()),
        default_image: "ottla:1".to_owned(),
        pull_secrets: Default::default(),
        read_nodes: false,
        serves_strimzi: false,
        resync: Duration::from_secs(60),
        cache: Mutex::default(),
        client,
    };
    Fixture { context: Arc::new(context), kubernetes, brokers, log }
}
