//! The static broker configuration, parsed into typed fields and validated as a whole.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use ottla_metadata::authorizer::Authorizer;
use ottla_types::security::SecurityProtocol;
use ottla_types::{BrokerId, broker_key};

use super::authorization::{self, AuditConfig};
use super::budget::MemoryBudget;
use super::error::{ConfigError, ConfigErrors};
use super::listener::{self, Endpoint};
use super::loader::Loader;
use super::memory::memory_limit_bytes;
use super::sasl::SaslConfig;
use super::settings::{RawSettings, Sources};
use super::threads::default_threads;
use super::tls::TlsConfig;
use super::topology::{ControllerListener, Topology};
use crate::config::seeds::Seeds;
use crate::network::{BoundListener, NetConfig};

const DEFAULT_NODE_ID: i64 = 1;
const DEFAULT_DATA_DIRECTORY: &str = "./ottla-data";

/// The output format of the broker's log (`ottla.log.format`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    /// One JSON object per line.
    Json,
}

impl LogFormat {
    pub(super) fn parse(name: &str) -> Self {
        if name == "json" { Self::Json } else { Self::Text }
    }
}

/// The configuration that is fixed for the lifetime of the process.
///
/// Every static setting that is read more than once has a field here. Dynamic settings are resolved from the
/// metadata image, with [`BrokerConfig::static_settings`] as the fallback.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    /// Set by `node.id` or its alias `broker.id`.
    pub node_id: BrokerId,
    pub rack: Option<String>,
    /// A file to read the rack from if `broker.rack` is not set.
    pub rack_file: Option<PathBuf>,
    /// The addresses to bind; never empty.
    pub listeners: Vec<Endpoint>,
    /// One endpoint per non-controller listener, in the order of `listeners`.
    pub advertised_listeners: Vec<Endpoint>,
    /// The security protocol of each of `listeners`, by name.
    pub listener_protocols: BTreeMap<String, SecurityProtocol>,
    /// Empty on a dedicated controller.
    pub inter_broker_listener: String,
    /// `None` if the quorum uses the inter-broker listener.
    pub controller_listener: Option<ControllerListener>,
    /// The seed addresses from `controller.quorum.voters` and `controller.quorum.bootstrap.servers`.
    pub quorum: Seeds,
    /// Never empty, and free of duplicates. In a started broker, the directory of the metadata log is the first.
    pub log_dirs: Vec<PathBuf>,
    /// The directory in which a new metadata log is created.
    pub metadata_log_dir: Option<PathBuf>,
    /// The cluster id to format new log directories with.
    pub cluster_id: Option<String>,
    /// The address of the metrics and health endpoints; `None` disables them.
    pub http: Option<Endpoint>,
    pub console: Option<super::ConsoleConfig>,
    pub sqs: Option<super::SqsConfig>,
    /// The bucket of tiered storage.
    pub bucket: Option<ottla_bucket::store::Options>,
    pub net: NetConfig,
    pub tls: TlsConfig,
    pub sasl: SaslConfig,
    /// Replaces the example commands in the startup banner.
    pub usage_hint: Option<String>,
    pub memory: MemoryBudget,
    /// `None` allows every request.
    pub authorizer: Option<Authorizer>,
    pub audit: AuditConfig,
    pub log_format: LogFormat,
    /// A log level or a list of `tracing` filter directives.
    pub log_level: String,
    /// The size of the runtime's thread pool.
    pub worker_threads: usize,
    /// The limit on open files, once the broker runs as a process of its own.
    pub descriptor_limit: Option<u64>,
    /// The maximum time that shutdown waits for in-flight requests.
    pub shutdown_timeout: Duration,
    /// Brokers that are all stopping do not wait for restart permits (`ottla.shutdown.together`).
    pub stops_together: bool,
    /// Enables the per-partition metric series.
    pub partition_metrics: bool,
    /// Every compressed batch is decompressed for validation (`ottla.produce.validation`).
    pub validates_all_batches: bool,
    /// The maximum number of topics with their own metric series.
    pub metrics_topics_max: usize,
    /// The maximum number of groups with their own metric series.
    pub metrics_groups_max: usize,
    /// The maximum number of partitions, over all groups, with lag metrics.
    pub metrics_group_partitions_max: usize,
    pub auto_create_topics: bool,
    pub delete_topics: bool,
    pub fetch_max_bytes: u64,
    /// Redirects consumers to a replica in their rack (`replica.selector.class`, KIP-392).
    pub selects_replicas_by_rack: bool,
    pub offsets_commit_timeout: Duration,
    pub broker_session_timeout: Duration,
    /// The value that this broker reports to the controller. The effective one is in the metadata.
    pub static_min_insync_replicas: Option<usize>,
    pub replica_lag_time_max_ms: u64,
    /// The unparsed values and their origins, for components that read a setting once at startup.
    pub settings: RawSettings,
    /// The explicitly configured values (Kafka's `STATIC_BROKER_CONFIG` source).
    pub static_settings: BTreeMap<String, String>,
}

impl BrokerConfig {
    /// Loads and validates all sources.
    pub fn load(sources: &Sources) -> Result<Self, ConfigErrors> {
        let (config, errors) = Self::load_partly(sources);
        errors.or(config)
    }

    /// Returns the errors, and the configuration without the refused entries if it is coherent.
    pub fn load_partly(sources: &Sources) -> (Option<Self>, ConfigErrors) {
        let Loader { settings, mut errors, lacks_listeners } = Loader::run(sources);
        (Self::parse(settings, lacks_listeners, &mut errors), errors)
    }

    /// Continues with a default after each error, to find the others.
    fn parse(settings: RawSettings, lacks_listeners: bool, errors: &mut ConfigErrors) -> Option<Self> {
        errors.note(require_classic_protocol(&settings));
        errors.note(refuse_quota_callback(&settings));
        let node_id = errors.note(node_id(&settings)).unwrap_or(BrokerId::NONE);
        let log_dirs = errors.note(log_dirs(&settings)).unwrap_or_default();
        let metadata_log_dir = errors.note(metadata_log_dir(&settings)).flatten();
        let http = errors.note(http_endpoint(&settings, "ottla.http.listener")).flatten();
        let bucket = errors.note(super::tier::parse(&settings, &log_dirs)).flatten();
        let authorizer = errors.note(authorization::authorizer(&settings)).flatten();
        let overrides = errors.note(per_ip_overrides(&settings)).unwrap_or_default();
        let topology = (!lacks_listeners).then(|| Topology::parse(&settings, node_id, errors))??;
        let sasl = SaslConfig::parse(&settings, &topology, node_id, errors);
        let memory = memory(&settings);
        let worker_threads = match settings.get(broker_key!("ottla.worker.threads")) {
            0 => default_threads(memory.limit_bytes() as u64),
            threads => threads,
        };
        let mut config = Self {
            node_id,
            rack: non_empty(settings.explicit_value("broker.rack")),
            rack_file: non_empty(settings.explicit_value("ottla.rack.file")).map(PathBuf::from),
            net: NetConfig {
                max_connections_per_ip_overrides: overrides,
                peer_listeners: topology.peer_listeners(),
                ..net(&settings, &memory, &sasl)
            },
            sasl,
            usage_hint: None,
            inter_broker_listener: topology.inter_broker,
            controller_listener: topology.controller.clone(),
            quorum: topology.seeds,
            log_dirs,
            metadata_log_dir,
            cluster_id: non_empty(settings.explicit_value("ottla.cluster.id")),
            http,
            console: None,
            sqs: None,
            bucket,
            tls: TlsConfig::parse(&settings, &topology.protocols, topology.controller.as_ref(), errors),
            memory,
            authorizer,
            audit: AuditConfig::parse(&settings),
            log_format: LogFormat::parse(settings.text("ottla.log.format")),
            log_level: settings.text("ottla.log.level").to_owned(),
            descriptor_limit: None,
            worker_threads,
            shutdown_timeout: settings.get(broker_key!("ottla.shutdown.timeout.ms")),
            // Kubernetes replaces pods that are deleted together, so the permits turn that into a rolling restart.
            stops_together: settings
                .text("ottla.shutdown.together")
                .parse()
                .unwrap_or(settings.providers.variable("KUBERNETES_SERVICE_HOST").is_none()),
            partition_metrics: settings.get(broker_key!("ottla.metrics.partitions")),
            validates_all_batches: settings.text("ottla.produce.validation") == "full",
            metrics_topics_max: settings.get(broker_key!("ottla.metrics.topics.max")),
            metrics_groups_max: settings.get(broker_key!("ottla.metrics.groups.max")),
            metrics_group_partitions_max: settings.get(broker_key!("ottla.metrics.group.partitions.max")),
            auto_create_topics: settings.get(broker_key!("auto.create.topics.enable")),
            delete_topics: settings.get(broker_key!("delete.topic.enable")),
            fetch_max_bytes: settings.get(broker_key!("fetch.max.bytes")),
            selects_replicas_by_rack: settings
                .text("replica.selector.class")
                .ends_with("RackAwareReplicaSelector"),
            offsets_commit_timeout: settings.get(broker_key!("offsets.commit.timeout.ms")),
            broker_session_timeout: settings.get(broker_key!("broker.session.timeout.ms")),
            static_min_insync_replicas: settings
                .get_explicit(broker_key!("min.insync.replicas"))
                .or((!topology.for_clients.is_empty()).then_some(1)),
            replica_lag_time_max_ms: settings.get(broker_key!("replica.lag.time.max.ms")),
            listeners: topology.listeners,
            listener_protocols: topology.protocols,
            advertised_listeners: topology.for_clients,
            static_settings: settings
                .explicit()
                .map(|(key, value, _)| (key.to_owned(), value.to_owned()))
                .collect(),
            settings,
        };
        config.console = errors.note(super::ConsoleConfig::parse(&config)).flatten();
        config.sqs = errors.note(super::SqsConfig::parse(&config)).flatten();
        config.check_protections(errors);
        config.check_java_options(errors);
        Some(config)
    }

    /// The directories of `log.dirs` and `metadata.log.dir`, each once.
    pub fn data_dirs(&self) -> Vec<PathBuf> {
        let separate = self.metadata_log_dir.iter().filter(|dir| !self.log_dirs.contains(dir));
        self.log_dirs.iter().chain(separate).cloned().collect()
    }

    /// The security protocol of the listener `name`, which must be one of `listeners`.
    pub fn protocol_of(&self, name: &str) -> SecurityProtocol {
        self.listener_protocols[name]
    }

    /// Returns a copy in which port 0 is replaced by the port that was actually bound.
    pub fn with_bound_ports(&self, bound: &[BoundListener]) -> Self {
        let mut config = self.clone();
        for endpoint in config.listeners.iter_mut().chain(&mut config.advertised_listeners) {
            if endpoint.port == 0
                && let Some(listener) = bound.iter().find(|listener| listener.name() == endpoint.name)
            {
                endpoint.port = listener.address().port();
            }
        }
        config
    }
}

pub(super) fn non_empty(value: Option<&str>) -> Option<String> {
    value.filter(|value| !value.is_empty()).map(str::to_owned)
}

/// As in Kafka, the classic group protocol cannot be disabled.
fn require_classic_protocol(settings: &RawSettings) -> Result<(), ConfigError> {
    const KEY: &str = "group.coordinator.rebalance.protocols";
    let has_classic = settings.list(KEY).contains(&"classic");
    if has_classic { Ok(()) } else { Err(settings.problem(KEY, "classic cannot be left out")) }
}

/// Ignoring the callback would silently lift the quotas that it computes.
fn refuse_quota_callback(settings: &RawSettings) -> Result<(), ConfigError> {
    const KEY: &str = "client.quota.callback.class";
    let reason = "Ottla cannot load Java classes; set quotas with `ottla quota` or kafka-configs";
    if settings.text(KEY).is_empty() { Ok(()) } else { Err(settings.problem(KEY, reason)) }
}

fn node_id(settings: &RawSettings) -> Result<BrokerId, ConfigError> {
    let id = |key| settings.explicit_value(key).and_then(|value| value.parse::<i64>().ok());
    let (node, broker) = (id("node.id"), id("broker.id").filter(|id| *id != -1));
    if let (Some(node), Some(broker)) = (node, broker)
        && node != broker
    {
        return Err(settings.problem("broker.id", format!("must be the same as node.id, which is {node}")));
    }
    let key = if node.is_some() { "node.id" } else { "broker.id" };
    i32::try_from(node.or(broker).unwrap_or(DEFAULT_NODE_ID))
        .ok()
        .filter(|id| *id >= 0)
        .map(BrokerId)
        .ok_or_else(|| settings.problem(key, "must be between 0 and 2147483647"))
}

/// The data directories, from `log.dirs`, `log.dir` or the default.
pub fn log_dirs(settings: &RawSettings) -> Result<Vec<PathBuf>, ConfigError> {
    let key = if settings.explicit_value("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
    let value = settings.explicit_value(key).unwrap_or(DEFAULT_DATA_DIRECTORY);
    let mut dirs = Vec::new();
    for dir in value.split(',').map(str::trim).filter(|dir| !dir.is_empty()).map(PathBuf::from) {
        if dirs.contains(&dir) {
            return Err(settings.problem(key, format!("{} occurs twice", dir.display())));
        }
        dirs.push(dir);
    }
    if dirs.is_empty() {
        return Err(settings.problem(key, "at least one data directory is needed"));
    }
    Ok(dirs)
}

fn metadata_log_dir(settings: &RawSettings) -> Result<Option<PathBuf>, ConfigError> {
    const KEY: &str = "metadata.log.dir";
    match non_empty(settings.explicit_value(KEY).map(str::trim)) {
        Some(dir) if dir.contains(',') => Err(settings.problem(KEY, "must be a single directory")),
        dir => Ok(dir.map(PathBuf::from)),
    }
}

pub(super) fn http_endpoint(settings: &RawSettings, key: &str) -> Result<Option<Endpoint>, ConfigError> {
    match settings.text(key) {
        "" => Ok(None),
        address => listener::parse_endpoint(&format!("HTTP://{address}"))
            .map(Some)
            .map_err(|_| settings.problem(key, "is not of the form host:port")),
    }
}

fn memory(settings: &RawSettings) -> MemoryBudget {
    let limit = match settings.get(broker_key!("ottla.memory.bytes")) {
        0 => memory_limit_bytes(),
        bytes => bytes,
    };
    let request_bytes: usize = settings.get(broker_key!("queued.max.request.bytes"));
    MemoryBudget {
        configured_request_bytes: (request_bytes > 0).then_some(request_bytes),
        configured_frame_bytes: settings.get_explicit(broker_key!("socket.request.max.bytes")),
        ..MemoryBudget::of_limit(usize::try_from(limit).unwrap_or(usize::MAX))
    }
}

fn net(settings: &RawSettings, memory: &MemoryBudget, sasl: &SaslConfig) -> NetConfig {
    let size = |key| settings.get::<usize>(key);
    // Unset means that the kernel tunes the buffer, which beats Kafka's fixed default.
    let buffer = |key| settings.get_explicit::<usize>(key).filter(|bytes| *bytes > 0);
    let idle_ms: i64 = settings.get(broker_key!("connections.max.idle.ms"));
    NetConfig {
        max_request_bytes: memory.frame_bytes(),
        memory: memory.ledger.clone(),
        request_memory_bytes: memory.request_bytes(),
        max_in_flight: size(broker_key!("ottla.network.in.flight.max")),
        idle_timeout: u64::try_from(idle_ms).ok().map(Duration::from_millis),
        slow_sender_timeout: settings.get(broker_key!("ottla.network.slow.sender.ms")),
        max_connections: size(broker_key!("max.connections")).max(1),
        sasl: sasl.limits(),
        max_connections_per_ip: size(broker_key!("max.connections.per.ip")),
        send_buffer_bytes: buffer(broker_key!("socket.send.buffer.bytes")),
        receive_buffer_bytes: buffer(broker_key!("socket.receive.buffer.bytes")),
        backlog: settings
            .get_explicit(broker_key!("socket.listen.backlog.size"))
            .unwrap_or(NetConfig::default().backlog),
        ..NetConfig::default()
    }
}

/// Parses `address:limit` pairs. Host names are resolved once, at startup.
fn per_ip_overrides(settings: &RawSettings) -> Result<BTreeMap<IpAddr, usize>, ConfigError> {
    use std::net::ToSocketAddrs;
    const KEY: &str = "max.connections.per.ip.overrides";
    let mut overrides = BTreeMap::new();
    for entry in settings.list(KEY) {
        let parts =
            entry.rsplit_once(':').and_then(|(host, limit)| Some((host.trim(), limit.trim().parse().ok()?)));
        let Some((host, limit)) = parts else {
            return Err(settings.problem(KEY, format!("{entry:?} is not of the form address:limit")));
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let addresses = (host, 0)
            .to_socket_addrs()
            .map_err(|error| settings.problem(KEY, format!("{host:?} has no address: {error}")))?;
        overrides.extend(addresses.map(|address| (address.ip().to_canonical(), limit)));
    }
    Ok(overrides)
}
