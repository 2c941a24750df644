//! Watches that no single object can stop, and whose failures make the operator unready.

use crate::api_client;
use crate::context::{Context, Object, is_optional_kind_missing, kube_message};
use futures::{Stream, StreamExt, stream};
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::watcher::{self, Event, watcher};
use kube::runtime::{Predicate, predicates};
use kube::{Api, Resource};
use ottla_operator_core::decoding::Lenient;
use ottla_types::backoff::Backoff;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The delays after failures in a row double from the first of these to the second, as in client-go.
const MIN_RETRY: Duration = Duration::from_millis(800);
const MAX_RETRY: Duration = Duration::from_secs(30);
/// A watch without events shows no success, so failures that are this far apart are not in a row.
const RETRY_RESET: Duration = Duration::from_secs(120);

/// Yields each object that is listed, changes or is deleted, in one namespace or in all. Nothing is cached.
pub(crate) fn touched<K: Object + Send + 'static>(
    context: &Context,
    namespace: Option<&str>,
    config: watcher::Config,
) -> impl Stream<Item = K> + Send + use<K> {
    events(context, namespace, config, "").filter_map(|event| {
        ready(match event {
            Event::Apply(object) | Event::Delete(object) | Event::InitApply(object) => Some(object),
            Event::Init | Event::InitDone => None,
        })
    })
}

/// Returns a store of all objects, and a stream of those that are deleted or whose spec changes. The store has
/// a change before the stream yields it. `purpose` tells watches of the same kind apart. `on_delete` gets the last
/// version of an object before the store drops it, unless the watch has missed the deletion.
pub(crate) fn cached<K: Object + Send + Sync + 'static>(
    context: &Context,
    namespace: Option<&str>,
    purpose: &str,
    on_delete: Box<dyn Fn(&K) + Send>,
) -> (Store<K>, impl Stream<Item = Arc<K>> + Send + use<K>) {
    let (store, mut writer) = reflector::store::<K>();
    let known = store.clone();
    let changed = events(context, namespace, watcher::Config::default(), purpose).flat_map(move |event| {
        let mut changed = match &event {
            Event::Apply(object) => known.get(&ObjectRef::from_obj(object)).into_iter().collect(),
            // A new list does not name the objects that were deleted meanwhile.
            Event::InitDone => known.state(),
            _ => Vec::new(),
        };
        if let Event::Delete(object) = &event {
            on_delete(object);
        }
        writer.apply_watcher_event(&event);
        match event {
            Event::Apply(object)
                if changed.iter().any(|before| spec_hash(&**before) == spec_hash(&object)) =>
            {
                changed.clear()
            }
            Event::Apply(object) | Event::Delete(object) => changed.push(Arc::new(object)),
            Event::InitDone => changed.extend(known.state()),
            Event::Init | Event::InitApply(_) => {}
        }
        stream::iter(changed)
    });
    (store, changed)
}

/// Covers generation, annotations and finalizers, so that status updates trigger no reconciliation.
fn spec_hash<K: Resource>(object: &K) -> Option<u64> {
    predicates::generation
        .combine(predicates::annotations)
        .combine(predicates::finalizers)
        .hash_property(object)
}

fn events<K: Object + Send + 'static>(
    context: &Context,
    namespace: Option<&str>,
    config: watcher::Config,
    purpose: &str,
) -> impl Stream<Item = Event<K>> + Send + use<K> {
    let source = format!("watching {}{purpose} in {}", K::plural(&()), namespace.unwrap_or("all namespaces"));
    let health = context.health.clone();
    health.starts(&source);
    let client = api_client::reporting_watches(context.client.clone(), health.clone(), source.clone());
    let api: Api<Lenient<K>> = match namespace {
        Some(namespace) => Api::namespaced(client, namespace),
        None => Api::all(client),
    };
    let mut has_warned = false;
    with_backoff(watcher(api, config)).filter_map(move |event| {
        match &event {
            Ok(Event::Apply(_) | Event::Delete(_)) => health.works(&source),
            // An optional kind counts as empty while the watcher keeps trying.
            Err(error) if is_missing::<K>(error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    let error = describe(error);
                    tracing::warn!(error, "not {source} until the CRD is installed and the role allows it");
                }
                health.works(&source);
                return ready(Some(Event::InitDone));
            }
            // The watcher lists again when its position has expired.
            Err(watcher::Error::WatchError(status)) if status.code == 410 => {}
            Err(error) => health.fails(&source, &describe(error)),
            Ok(_) => {}
        }
        ready(event.ok().map(|event| match event {
            Event::Apply(Lenient(object)) => Event::Apply(object),
            Event::Delete(Lenient(object)) => Event::Delete(object),
            Event::InitApply(Lenient(object)) => Event::InitApply(object),
            Event::Init => Event::Init,
            Event::InitDone => Event::InitDone,
        }))
    })
}

fn is_missing<K: Object>(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::InitialListFailed(cause) if is_optional_kind_missing(&K::kind(&()), cause))
}

/// Waits after each failure before the watcher is polled again. The backoff of kube does not do, because the
/// event `Init` before each list resets it.
fn with_backoff<K: Object>(
    events: impl Stream<Item = watcher::Result<Event<K>>>,
) -> impl Stream<Item = watcher::Result<Event<K>>> {
    let mut backoff = Backoff::new(MIN_RETRY, MAX_RETRY);
    let mut last_failure: Option<Instant> = None;
    events.flat_map(move |event| {
        let delay = match &event {
            Ok(Event::Init | Event::InitApply(_)) => None,
            Ok(_) => {
                last_failure = None;
                None
            }
            Err(error) => {
                let previous_failure = last_failure.replace(Instant::now());
                if previous_failure.is_none_or(|failed_at| failed_at.elapsed() >= RETRY_RESET) {
                    backoff.reset();
                }
                Some(if is_missing::<K>(error) { MAX_RETRY } else { backoff.next_delay() })
            }
        };
        let pause = stream::iter(delay).then(tokio::time::sleep).filter_map(|()| ready(None));
        stream::iter([event]).chain(pause)
    })
}

fn describe(error: &watcher::Error) -> String {
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    match error {
        InitialListFailed(cause) | WatchStartFailed(cause) | WatchFailed(cause) => kube_message(cause),
        WatchError(status) => status.message.clone(),
        other => other.to_string(),
    }
}
