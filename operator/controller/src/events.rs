//! Publishes Kubernetes Events on Clusters, Groups and Mirrors.

use kube::Resource;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use ottla_operator_core::names;

/// The API server refuses an Event with a longer note.
const NOTE_BYTES: usize = 1024;

/// Publishes Events and writes each of them to the log.
#[derive(Clone)]
pub struct Events {
    client: kube::Client,
    reporter: Reporter,
}

impl Events {
    /// Creates a publisher with `identity` as the reporting instance.
    #[must_use]
    pub fn new(client: kube::Client, identity: String) -> Self {
        let reporter = Reporter { controller: names::MANAGER.to_owned(), instance: Some(identity) };
        Self { client, reporter }
    }

    /// Reports an action of the operator or normal progress.
    pub async fn normal<K: Resource<DynamicType = ()>>(&self, object: &K, reason: &str, note: &str) {
        self.publish(object, EventType::Normal, reason, note).await;
    }

    /// Reports a problem that may need an administrator's attention.
    pub async fn warning<K: Resource<DynamicType = ()>>(&self, object: &K, reason: &str, note: &str) {
        self.publish(object, EventType::Warning, reason, note).await;
    }

    /// Events are best effort, so a failure is only logged.
    async fn publish<K: Resource<DynamicType = ()>>(
        &self,
        object: &K,
        type_: EventType,
        reason: &str,
        note: &str,
    ) {
        let event = Event {
            type_,
            reason: reason.to_owned(),
            note: Some(note[..note.floor_char_boundary(NOTE_BYTES)].to_owned()),
            action: "Reconcile".to_owned(),
            secondary: None,
        };
        let (namespace, name) = (object.meta().namespace.as_deref(), object.meta().name.as_deref());
        match type_ {
            EventType::Normal => tracing::info!(namespace, name, reason, "{note}"),
            EventType::Warning => tracing::warn!(namespace, name, reason, "{note}"),
        }
        // A shared recorder would merge Events with the same reason into one series and keep only the first
        // note.
        let recorder = Recorder::new(self.client.clone(), self.reporter.clone());
        if let Err(error) = recorder.publish(&event, &object.object_ref(&())).await {
            tracing::debug!(%error, reason, "failed to publish Event");
        }
    }
}
