//! Shows how near each limit is, in the metrics, the log and the health check.

use ottla_metadata::memory::Use;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::metrics::{Exposition, Metrics};
use ottla_node::network::{Connections, RepeatLimit};
use ottla_protocol::cluster_admin::NearLimit;
use ottla_queues::Queues;
use ottla_types::limits::{QUOTA_ENTITIES, SCRAM_USERS};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The alert `OttlaLimitNear` has the same threshold.
const NEAR_PERCENT: usize = 80;
/// A use stops a little short of its limit, because the next item would exceed it.
const REACHED_PERCENT: usize = 99;
const RECENT: Duration = Duration::from_secs(60);
/// These uses adapt to any limit, and refuse nothing.
const UNWATCHED: [Use; 6] =
    [Use::Segments, Use::AbandonedGroups, Use::Replication, Use::Cleaner, Use::Reports, Use::Balancer];
/// The uses that count their refusals. The others show them only in their level.
const WITH_REFUSALS: [Use; 8] = [
    Use::Members,
    Use::Offsets,
    Use::PendingOffsets,
    Use::Transactions,
    Use::Producers,
    Use::Responses,
    Use::Mirrors,
    Use::Console,
];

#[derive(Debug)]
pub struct Limits {
    config: Arc<BrokerConfig>,
    metadata: Arc<Metadata>,
    queues: Arc<Queues>,
    connections: Connections,
    refusals: Mutex<[Refusals; Use::ALL.len()]>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Refusals {
    count: u64,
    noticed_at: Option<Instant>,
}

struct Level {
    used: usize,
    max: usize,
    kind: Kind,
}

enum Kind {
    Memory(Use),
    Count { name: &'static str, remedy: &'static str },
}

impl Level {
    fn name(&self) -> &'static str {
        match self.kind {
            Kind::Memory(of) => of.name(),
            Kind::Count { name, .. } => name,
        }
    }

    fn ratio(&self) -> f64 {
        self.used as f64 / self.max.max(1) as f64
    }
}

impl Limits {
    pub fn new(
        config: Arc<BrokerConfig>,
        metadata: Arc<Metadata>,
        queues: Arc<Queues>,
        connections: Connections,
        metrics: &Metrics,
    ) -> Arc<Self> {
        let limits = Arc::new(Self { config, metadata, queues, connections, refusals: Mutex::default() });
        let scraped = limits.clone();
        metrics.add_source(move |out| scraped.write_metrics(out));
        limits
    }

    fn levels(&self) -> impl Iterator<Item = Level> {
        let ledger = &self.config.memory.ledger;
        let of_memory = Use::ALL.into_iter().filter(|of| !UNWATCHED.contains(of)).map(|of| Level {
            used: ledger.used_bytes(of) + if of == Use::Queues { self.queues.margin_bytes() } else { 0 },
            max: ledger.limit_of(of, of.first_claimant()),
            kind: Kind::Memory(of),
        });
        let image = self.metadata.image();
        let count = |name, used, max, remedy| Level { used, max, kind: Kind::Count { name, remedy } };
        let (sessions, max_sessions) = self.queues.sessions.lock().count_and_limit();
        of_memory.chain([
            count(
                "max_connections",
                self.connections.count(),
                self.config.net.max_connections,
                "raise max.connections and the limit on open files (`ulimit -n`), or close unused clients",
            ),
            count("share_sessions", sessions, max_sessions, "raise group.share.max.share.sessions"),
            count("scram_users", image.scram_users().len(), SCRAM_USERS, "delete unused users"),
            count(
                "quota_entities",
                image.client_quotas().entities().len(),
                QUOTA_ENTITIES,
                "delete unused quotas, or use default quotas",
            ),
        ])
    }

    fn has_recently_refused(&self, of: Use) -> bool {
        let count = self.config.memory.ledger.refusals(of);
        let known = &mut self.refusals.lock()[of as usize];
        if count > known.count {
            *known = Refusals { count, noticed_at: Some(Instant::now()) };
        }
        known.noticed_at.is_some_and(|at| at.elapsed() < RECENT)
    }

    /// The limits that need attention.
    pub fn near(&self) -> Vec<NearLimit> {
        self.levels().filter_map(|level| self.assess(&level)).collect()
    }

    fn assess(&self, level: &Level) -> Option<NearLimit> {
        let used_percent = (level.ratio() * 100.0) as usize;
        let is_near = used_percent >= NEAR_PERCENT;
        let has_refused = matches!(level.kind, Kind::Memory(of) if self.has_recently_refused(of));
        if !is_near && !has_refused {
            return None;
        }
        // The refusal of one oversized request says little about the next request.
        let is_reached = used_percent >= REACHED_PERCENT || is_near && has_refused;
        let (fails_clients, remedy) = match level.kind {
            Kind::Memory(of) => (is_reached && of.fails_clients(), self.remedy(of)),
            Kind::Count { remedy, .. } => (level.used >= level.max, remedy.to_owned()),
        };
        Some(NearLimit { name: level.name().to_owned(), used_percent, has_refused, fails_clients, remedy })
    }

    /// A small use is short of memory because of a large one.
    fn remedy(&self, of: Use) -> String {
        let ledger = &self.config.memory.ledger;
        let lasting = Use::ALL.into_iter().filter(|other| other.fails_clients() || *other == Use::Producers);
        match lasting.max_by_key(|other| ledger.used_bytes(*other)) {
            Some(largest)
                if ledger.used_bytes(largest) > 2 * ledger.used_bytes(of).max(ledger.minimum_bytes(of)) =>
            {
                format!(
                    "{}; the largest use is {}, so you can also {}",
                    of.remedy(),
                    largest.name(),
                    largest.reduction()
                )
            }
            _ => of.remedy(),
        }
    }

    /// Logs the limits that are near or reached, because most error codes of Kafka's protocol cannot name a remedy.
    /// Call this every few seconds.
    pub fn observe(&self) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        for level in self.levels() {
            let Some(limit) = self.assess(&level) else { continue };
            let state = if limit.has_refused || limit.fails_clients { "reached" } else { "near" };
            if LIMIT.pass((&limit.name, state)).is_none() {
                continue;
            }
            tracing::warn!("the limit for {} is {state}; {}", limit.name, limit.remedy);
        }
    }

    fn write_metrics(&self, out: &mut Exposition) {
        let ledger = &self.config.memory.ledger;
        let name = "ottla_memory_limit_bytes";
        out.family(name, "gauge", "The memory limit from which the broker derives its other limits.");
        out.sample(name, &[], ledger.limit_bytes());
        let name = "ottla_memory_used_bytes";
        out.family(name, "gauge", "Estimated memory of each use.");
        for of in Use::ALL {
            out.sample(name, &[("use", of.name())], ledger.used_bytes(of));
        }
        let name = "ottla_memory_refusals_total";
        out.family(
            name,
            "counter",
            "Times that a use has refused, evicted or delayed something for lack of memory.",
        );
        for of in WITH_REFUSALS {
            out.sample(name, &[("use", of.name())], ledger.refusals(of));
        }
        let name = "ottla_limit_used_ratio";
        out.family(
            name,
            "gauge",
            "The used fraction of each limit. From 1 on, only existing applications may grow.",
        );
        for level in self.levels() {
            out.sample(name, &[("limit", level.name())], level.ratio());
        }
    }
}
