//! Declares to each broker which topics and users a resource manages, so that its console leaves them alone.
//!
//! The Topic and User reconcilers supply the names, and the Cluster reconciler the brokers. A broker forgets the
//! names when it restarts, so each broker epoch has its own tasks. No reconciliation waits for those.

use crate::brokers::Brokers;
use crate::lease::Leadership;
use ottla_client::activity::{MANAGED_LIFETIME_MS, ManagedKind, ManagedResources};
use ottla_operator_core::observed::BrokersView;
use ottla_types::backoff::Backoff;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

const RENEW_INTERVAL: Duration = Duration::from_millis(MANAGED_LIFETIME_MS / 4);
/// The delay after a failure doubles up to [`RENEW_INTERVAL`], because a broker without a console never accepts.
const FIRST_RETRY: Duration = Duration::from_secs(2);
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// The declarations of one cluster. Dropping this ends its tasks.
#[derive(Default)]
pub(crate) struct Marks {
    /// A value is `None` until its kind was reconciled, so that a starting operator removes no mark.
    names: BTreeMap<ManagedKind, watch::Sender<Option<ManagedResources>>>,
    admin: watch::Sender<Option<Arc<dyn Brokers>>>,
    /// The tasks by broker id and broker epoch.
    tasks: BTreeMap<(i32, i64), JoinSet<()>>,
}

impl Marks {
    pub(crate) fn set_names(&mut self, kind: ManagedKind, names: ManagedResources) {
        self.names.entry(kind).or_default().send_if_modified(|known| known.replace(names) != *known);
    }

    /// Follows the active brokers of `view`. Both options are `None` while the cluster does not respond.
    pub(crate) fn set_brokers(
        &mut self,
        cluster: &str,
        view: Option<&BrokersView>,
        admin: Option<Arc<dyn Brokers>>,
        leadership: &Arc<Leadership>,
    ) {
        let mut previous = std::mem::take(&mut self.tasks);
        self.admin.send_replace(admin);
        for (&broker, state) in
            view.iter().flat_map(|view| view.data_brokers()).filter(|(_, it)| it.is_active)
        {
            let declare = |kind| {
                let (cluster, admin, leadership) =
                    (cluster.to_owned(), self.admin.subscribe(), leadership.clone());
                Declaration { cluster, broker, kind, admin, leadership }
                    .maintain(self.names.entry(kind).or_default().subscribe())
            };
            let start = || [ManagedKind::Topic, ManagedKind::User].into_iter().map(declare).collect();
            let tasks = previous.remove(&(broker, state.epoch)).unwrap_or_else(start);
            self.tasks.insert((broker, state.epoch), tasks);
        }
    }
}

/// The names of one kind on one broker.
struct Declaration {
    cluster: String,
    broker: i32,
    kind: ManagedKind,
    admin: watch::Receiver<Option<Arc<dyn Brokers>>>,
    leadership: Arc<Leadership>,
}

impl Declaration {
    async fn maintain(self, mut names: watch::Receiver<Option<ManagedResources>>) {
        let mut backoff = Backoff::new(FIRST_RETRY, RENEW_INTERVAL);
        let mut retry: Option<Duration> = None;
        while let Some(current) = names.wait_for(Option::is_some).await.ok().and_then(|it| it.clone()) {
            retry = match (self.send(current).await, retry) {
                (Ok(()), _) => None,
                (Err(_), Some(_)) => Some(backoff.next_delay()),
                (Err(error), None) => {
                    let Self { cluster, broker, kind, .. } = &self;
                    tracing::info!(
                        cluster,
                        broker,
                        ?kind,
                        error,
                        "cannot mark managed names, which is normal for a broker without a console"
                    );
                    backoff.reset();
                    Some(backoff.next_delay())
                }
            };
            if matches!(timeout(retry.unwrap_or(RENEW_INTERVAL), names.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }

    async fn send(&self, names: ManagedResources) -> Result<(), String> {
        let admin = self.admin.borrow().clone().ok_or("the brokers are unreachable")?;
        let request = timeout(SEND_TIMEOUT, admin.declare_managed(self.broker, self.kind, names));
        let response = self.leadership.guard(request).await.map_err(|error| error.to_string())?;
        response.map_err(|_| format!("the broker did not respond within {SEND_TIMEOUT:?}"))?
    }
}
