//! Runs the cluster's mirrors. [`ottla_mirror_core`] decides, and this crate performs the I/O.
//!
//! For each mirror, every broker fetches the partitions that it leads, and copies the offsets of the groups that it
//! coordinates. One broker also supervises the mirror. No lock is held while a source is awaited.

mod acls;
mod admin;
mod cleanup;
mod deleted_keys;
mod discards;
mod drill;
mod fetcher;
mod gate;
mod handover;
mod link;
mod metrics;
mod offsets;
mod own_cluster;
mod queues;
mod readers;
mod reports;
mod router;
mod source_ends;
mod source_facts;
mod split_groups;
mod start;
mod status;
mod supervisor;
mod topics;
mod transitions;

pub use reports::ReportRequest;

use link::Link;
use ottla_client::Dialer;
use ottla_controller::{MirrorCommand, Reply, Request};
use ottla_groups::GroupCoordinator;
use ottla_groups::lag::LagMeter;
use ottla_metadata::record::Mirror;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_node::rpc::Peers;
use ottla_queues::Queues;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::Replicas;
use ottla_runtime::pooled;
use ottla_types::{ApiError, ErrorCode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tokio::task::JoinSet;

#[derive(Debug)]
pub struct Dependencies {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    pub replicas: Arc<Replicas>,
    pub peers: Arc<Peers>,
    pub groups: Arc<GroupCoordinator>,
    pub queues: Arc<Queues>,
    pub lag: LagMeter,
    /// Empty until [`Mirrors::connect_in_process`], and in the simulation.
    pub in_process: OnceLock<Arc<dyn Dialer>>,
    /// Each fetcher holds a clone, so the count divides the memory for responses among them.
    pub fetchers: Arc<()>,
}

impl Dependencies {
    /// Returns the controller's warnings, once this broker has applied the change.
    async fn submit(&self, mirror: &str, command: MirrorCommand) -> Result<Vec<String>, ApiError> {
        let request = Request::Mirror { name: mirror.to_owned(), at: self.clock.wall_ms(), command };
        match self.metadata.submit(request).await {
            Ok(Reply::Mirror(result)) => result,
            Ok(_) => Err(ErrorCode::UnknownServerError.into()),
            Err(code) => Err(ApiError::new(code, "no active controller has answered")),
        }
    }
}

#[derive(Debug)]
pub struct Mirrors {
    broker: Arc<Dependencies>,
    links: Mutex<BTreeMap<String, Arc<Link>>>,
}

impl Mirrors {
    pub fn new(broker: Dependencies) -> Arc<Self> {
        Arc::new(Self { broker: Arc::new(broker), links: Mutex::default() })
    }

    fn link(&self, mirror: &str) -> Result<Arc<Link>, ApiError> {
        let running = self.links.lock().get(mirror).cloned();
        let stored = self
            .broker
            .metadata
            .image()
            .mirrors()
            .get(mirror)
            .cloned()
            .ok_or_else(ottla_mirror_core::not_found)?;
        running
            .map_or_else(|| Link::new(self.broker.clone(), &stored.record, Arc::default()).map(Arc::new), Ok)
    }

    fn links(&self) -> Vec<Arc<Link>> {
        self.links.lock().values().cloned().collect()
    }

    /// Starts and ends the tasks of each mirror as the metadata changes, until this task is aborted.
    pub async fn run(self: Arc<Self>) {
        let mut published = self.broker.metadata.watch_published();
        let mut running: BTreeMap<String, (Arc<Mirror>, JoinSet<()>)> = BTreeMap::new();
        loop {
            let image = self.broker.metadata.image();
            let current = |name: &str| image.mirrors().get(name).map(|it| &it.record);
            running.retain(|name, (old, _)| {
                current(name).is_some_and(|new| {
                    (&new.config, &new.source_cluster_id) == (&old.config, &old.source_cluster_id)
                })
            });
            self.links.lock().retain(|name, _| current(name).is_some());
            // An image from before the registration may have mirrors that were deleted long ago.
            let me = image
                .broker(self.broker.config.node_id)
                .filter(|me| me.epoch == self.broker.registration.epoch());
            if me.is_some_and(|me| !me.is_controller_only()) {
                for (name, mirror) in image.mirrors() {
                    running
                        .entry(name.clone())
                        .or_insert_with(|| (mirror.record.clone(), self.start(&mirror.record)));
                }
            }
            drop(image);
            if published.changed().await.is_err() {
                return;
            }
        }
    }

    fn start(&self, mirror: &Mirror) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn(pooled(transitions::run(self.broker.clone(), mirror.name.clone())));
        let observed = self.links.lock().get(&mirror.name).map(|link| link.observed.clone());
        match Link::new(self.broker.clone(), mirror, observed.unwrap_or_default()).map(Arc::new) {
            Ok(link) => {
                self.links.lock().insert(mirror.name.clone(), link.clone());
                tasks.spawn(pooled(router::run(link.clone())));
                tasks.spawn(pooled(offsets::run(link.clone())));
                tasks.spawn(pooled(cleanup::run(link.clone())));
                tasks.spawn(pooled(deleted_keys::run(link.clone())));
                tasks.spawn(pooled(readers::watch(link.clone())));
                tasks.spawn(pooled(supervisor::run(link)));
            }
            Err(error) => {
                tracing::error!(mirror = mirror.name, %error, "this broker cannot use the mirror's settings")
            }
        }
        tasks
    }
}
