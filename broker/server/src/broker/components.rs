//! Builds the components that depend on the metadata node, and starts their background tasks.

use crate::activity::Monitor;
use crate::api::Admission;
use crate::api::services::Services;
use crate::balancing::{self, LoadReporter};
use crate::observability::diagnostics::Diagnostics;
use crate::observability::diagnostics::quorum::QuorumMonitor;
use crate::observability::health::BrokerHealth;
use crate::observability::limits::Limits;
use crate::observability::logging::Levels;
use ottla_access::authentication::Authenticator;
use ottla_groups::lag::LagMeter;
use ottla_groups::{GroupCoordinator, GroupMetrics};
use ottla_metadata::diagnostics::ClusterEvents;
use ottla_mirror::Mirrors;
use ottla_node::authorization::Authorization;
use ottla_node::config::{BrokerConfig, NodeRole};
use ottla_node::metadata::Metadata;
use ottla_node::metrics::Metrics;
use ottla_node::network::Connections;
use ottla_node::process::Host;
use ottla_node::process::clock::Clock;
use ottla_node::quotas::ClientUsage;
use ottla_node::rpc::Peers;
use ottla_queues::Queues;
use ottla_replication::cleaner::Cleaner;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::flush_rounds::flush_on_demand;
use ottla_replication::replicas::maintenance::{Inbox, Maintenance};
use ottla_replication::replicas::move_dirs::DirMover;
use ottla_replication::replicas::reporter::ReplicaReporter;
use ottla_replication::replicas::scrub::Scrubber;
use ottla_replication::replicas::topic_settings::is_cleanup_paused;
use ottla_replication::replicas::{Outbox, Replicas};
use ottla_replication_core::fetch_session::{self, Cache};
use ottla_runtime::pooled;
use ottla_storage::LogDirs;
use ottla_tiering::{Committing, Tier};
use ottla_transactions::{Dependencies, MarkerWriter, StallWatch, TransactionCoordinator};
use ottla_types::broker_key;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::JoinSet;

/// A fetch session that has been idle for this long may be evicted by any new one.
const SESSION_EVICTION_MS: u64 = 120_000;

/// The components that work without being asked by a request.
pub(super) struct Background {
    pub cleaner: Arc<Cleaner>,
    pub maintenance: Arc<Maintenance>,
    pub tasks: JoinSet<()>,
}

/// The components that exist once the metadata node runs, from which the remaining ones are built.
pub(super) struct Base {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
    pub peers: Arc<Peers>,
    pub registration: Arc<Registration>,
    pub replicas: Arc<Replicas>,
    pub dirs: Arc<LogDirs>,
    pub metadata: Arc<Metadata>,
    pub tier: Option<Arc<Tier>>,
}

impl Base {
    /// Adds tiered storage, if this node has a bucket and can have partitions.
    pub fn with_tier(self, host: &Host, outbox: &Outbox) -> std::io::Result<Self> {
        let config = &self.config;
        let is_controller_only =
            config.role() == NodeRole::Controller || config.settings.get(broker_key!("ottla.quorum.only"));
        let Some(options) = config.bucket.clone().filter(|_| !is_controller_only) else { return Ok(self) };
        let bucket = match &host.bucket {
            Some(bucket) => bucket.clone(),
            // The store's thread inherits the long slices, so that a client's request can interrupt it.
            None => Arc::new(ottla_runtime::with_long_slices(|| ottla_bucket::store::Store::open(options))?),
        };
        let dependencies = ottla_tiering::Dependencies {
            config: config.clone(),
            clock: self.clock,
            metadata: self.metadata.clone(),
            registration: self.registration.clone(),
            replicas: self.replicas.clone(),
            peers: self.peers.clone(),
            dirs: self.dirs.clone(),
            disk: host.disk.clone(),
        };
        let tier = Tier::new(dependencies, bucket);
        outbox.tier.get_or_init(|| Arc::<Tier>::downgrade(&tier));
        let scraped = tier.clone();
        self.metrics.add_source(move |out| scraped.write_metrics(out));
        Ok(Self { tier: Some(tier), ..self })
    }

    pub fn services(
        &self,
        levels: Levels,
        events: Arc<Mutex<ClusterEvents>>,
        authorization: Arc<Authorization>,
        authenticator: Arc<Authenticator>,
        connections: Connections,
    ) -> Arc<Services> {
        let Self { config, metrics, peers, registration, replicas, dirs, metadata, .. } = self;
        let clock = self.clock;
        let groups = GroupCoordinator::new(
            config.clone(),
            clock,
            metadata.clone(),
            registration.clone(),
            replicas.clone(),
        );
        let (markers, transactions) = self.transactions(groups.clone());
        if let Some(tier) = &self.tier {
            let transactions = transactions.clone();
            tier.attach_transactions(Committing(Box::new(move |image| transactions.committing(image))));
        }
        let lag =
            LagMeter { clock, metadata: metadata.clone(), replicas: replicas.clone(), peers: peers.clone() };
        let queues = self.queues(groups.clone());
        let group_metrics =
            GroupMetrics::new(config.clone(), metadata.clone(), groups.clone(), queues.clone(), lag.clone());
        group_metrics.register(metrics);
        let scraped = metadata.clone();
        metrics.add_gauge("ottla_acls", "ACLs in the cluster.", move || scraped.image().acls().len() as f64);
        let (scraped, settings) = (metadata.clone(), config.clone());
        metrics.add_gauge(
            "ottla_cleanup_paused",
            "1 while retention and compaction are paused.",
            move || f64::from(is_cleanup_paused(&scraped.image(), &settings)),
        );
        let scraped = replicas.clone();
        metrics.add_source(move |out| {
            let name = "ottla_records_set_aside_total";
            out.family(name, "counter", "Committed records that a follower had to move to a stray log.");
            out.sample(name, &[], scraped.records_set_aside.load(Relaxed));
            scraped.dirs.write_metrics(out);
            scraped.fetched.write_metrics(out);
        });
        let limits = fetch_session::CacheLimits {
            slots: config.settings.get(broker_key!("max.incremental.fetch.session.cache.slots")),
            // The sizing task sets this limit.
            partitions: 0,
            eviction_ms: SESSION_EVICTION_MS,
        };
        let mirrors = self.mirrors(groups.clone(), queues.clone(), lag.clone());
        Arc::new(Services {
            limits: Limits::new(
                config.clone(),
                metadata.clone(),
                queues.clone(),
                connections.clone(),
                metrics,
            ),
            config: config.clone(),
            clock,
            metadata: metadata.clone(),
            registration: registration.clone(),
            shutdown_clearance: Default::default(),
            replicas: replicas.clone(),
            dirs: dirs.clone(),
            dir_mover: Arc::new(DirMover { clock, dirs: dirs.clone(), replicas: replicas.clone() }),
            metrics: metrics.clone(),
            diagnostics: Diagnostics::new(clock, metadata.clone(), replicas.clone(), groups.clone(), events),
            quorum_monitor: Arc::new(QuorumMonitor {
                config: config.clone(),
                metadata: metadata.clone(),
                peers: peers.clone(),
                registration: registration.clone(),
            }),
            activity: Monitor::new(
                metrics.clone(),
                groups.clone(),
                queues.clone(),
                lag,
                config.memory.ledger.clone(),
            ),
            tier: self.tier.clone(),
            console_sessions: Arc::default(),
            mirrors,
            queues,
            groups,
            group_metrics,
            markers,
            transactions,
            stall_watch: StallWatch::new(clock, metadata.clone(), connections.clone()),
            levels,
            authenticator,
            connections,
            authorization,
            fetch_sessions: Mutex::new(Cache::new(limits, rand::random())),
            usage: ClientUsage::new(config.clone(), clock, metadata.clone(), metrics),
            admission: Admission::new(&config.memory),
            producer_ids: Default::default(),
        })
    }

    fn transactions(
        &self,
        groups: Arc<GroupCoordinator>,
    ) -> (Arc<MarkerWriter>, Arc<TransactionCoordinator>) {
        let Self { config, metrics, peers, registration, replicas, metadata, .. } = self;
        let clock = self.clock;
        let markers = Arc::new(MarkerWriter {
            clock,
            metadata: metadata.clone(),
            registration: registration.clone(),
            replicas: replicas.clone(),
            groups,
        });
        let transactions = TransactionCoordinator::new(Dependencies {
            config: config.clone(),
            clock,
            metadata: metadata.clone(),
            registration: registration.clone(),
            replicas: replicas.clone(),
            peers: peers.clone(),
            markers: markers.clone(),
        });
        let scraped = transactions.clone();
        metrics.add_source(move |out| scraped.write_metrics(out));
        (markers, transactions)
    }

    fn queues(&self, groups: Arc<GroupCoordinator>) -> Arc<Queues> {
        let queues = Queues::new(ottla_queues::Dependencies {
            config: self.config.clone(),
            clock: self.clock,
            metadata: self.metadata.clone(),
            registration: self.registration.clone(),
            replicas: self.replicas.clone(),
            peers: self.peers.clone(),
            groups,
        });
        let scraped = queues.clone();
        self.metrics.add_source(move |out| scraped.write_metrics(out));
        queues
    }

    fn mirrors(&self, groups: Arc<GroupCoordinator>, queues: Arc<Queues>, lag: LagMeter) -> Arc<Mirrors> {
        let LagMeter { clock, metadata, replicas, peers } = lag.clone();
        let (config, registration, fetchers) =
            (self.config.clone(), self.registration.clone(), Arc::default());
        let mirrors = Mirrors::new(ottla_mirror::Dependencies {
            config,
            clock,
            metadata,
            registration,
            replicas,
            peers,
            groups,
            queues,
            lag,
            in_process: Default::default(),
            fetchers,
        });
        let scraped = mirrors.clone();
        self.metrics.add_source(move |out| scraped.write_metrics(out));
        mirrors
    }

    pub fn health(&self, diagnostics: Arc<Diagnostics>) -> Arc<BrokerHealth> {
        let health = Arc::new(BrokerHealth {
            config: self.config.clone(),
            metadata: self.metadata.clone(),
            registration: self.registration.clone(),
            replicas: self.replicas.clone(),
            dirs: self.dirs.clone(),
            diagnostics,
            clock: self.clock,
        });
        self.metrics.set_partition_source(health.clone());
        let scraped = health.clone();
        self.metrics.set_cluster_source(move || scraped.cluster_sample());
        health
    }

    pub fn start_background(&self, services: &Services, inbox: Inbox, mut tasks: JoinSet<()>) -> Background {
        let Self { config, registration, replicas, dirs, metadata, .. } = self;
        let clock = self.clock;
        let maintenance = Arc::new(Maintenance {
            config: config.clone(),
            clock,
            replicas: replicas.clone(),
            dirs: dirs.clone(),
            suspects: Mutex::default(),
            rounds: Default::default(),
        });
        maintenance.schedule(&mut tasks);
        tasks.spawn(pooled(flush_on_demand(
            inbox.flush,
            maintenance.replicas.dirs.all().len(),
            maintenance.clock,
        )));

        let registration = registration.clone();
        let reporter = Arc::new(ReplicaReporter {
            clock,
            metadata: metadata.clone(),
            broker_epoch: Box::new(move || registration.epoch()),
        });
        tasks.spawn(pooled(reporter.clone().send_isr_changes(inbox.proposals)));
        tasks.spawn(pooled(reporter.send_assignments(inbox.locations, inbox.unconfirmed_locations)));

        let cleaner = Cleaner::new(config.clone(), clock, metadata.clone(), replicas.clone(), dirs.clone());
        let scraped = cleaner.clone();
        self.metrics.add_source(move |out| scraped.write_metrics(out));
        tasks.spawn(pooled(cleaner.clone().run()));

        let scrubber = Scrubber::new(config, clock, replicas.clone(), dirs.clone());
        tasks.spawn(pooled(scrubber.clone().run()));
        self.metrics.add_source(move |out| scrubber.write_metrics(out));

        let load = Arc::new(LoadReporter {
            config: config.clone(),
            clock,
            metadata: metadata.clone(),
            replicas: replicas.clone(),
            dirs: dirs.clone(),
        });
        tasks.spawn(pooled(load.clone().run()));
        tasks.spawn(pooled(balancing::drive(metadata.clone(), self.metrics.clone(), move || load.pause())));

        if let Some(tier) = &self.tier {
            tier.schedule(&mut tasks);
        }
        tasks.spawn(pooled(services.groups.clone().follow_metadata()));
        tasks.spawn(pooled(services.groups.clone().run_timers()));
        tasks.spawn(pooled(services.groups.clone().make_room()));
        tasks.spawn(pooled(services.transactions.clone().run()));
        tasks.spawn(pooled(services.stall_watch.clone().run()));
        tasks.spawn(pooled(services.queues.clone().run()));
        tasks.spawn(pooled(services.queues.clone().monitor()));
        tasks.spawn(pooled(services.mirrors.clone().run()));
        tasks.spawn(pooled(services.activity.clone().run()));
        tasks.spawn(pooled(services.diagnostics.clone().run()));
        tasks.spawn(pooled(services.quorum_monitor.clone().run()));
        Background { cleaner, maintenance, tasks }
    }
}
