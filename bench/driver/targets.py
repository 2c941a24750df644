"""The performance targets, one for each row of the report."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Target:
    """A measurement and its limits: absolute, or as a ratio to another system, the lower bound or the baseline build.

    `better` is the desirable direction. A ratio is Ottla's value divided by the other system's."""

    scenario: str
    key: str
    title: str
    unit: str
    better: str = "lower"
    limit: float | None = None
    to_kafka: float | None = None
    to_unavoidable: float | None = None
    to_baseline: float | None = None
    to_rabbitmq: float | None = None
    to_elasticmq: float | None = None

    def text(self):
        """The target in words."""
        sign = "<=" if self.better == "lower" else ">="
        parts = []
        if self.limit is not None:
            parts.append(f"{sign} {self.limit:g} {self.unit}")
        if self.to_kafka is not None:
            parts.append(f"{sign} {self.to_kafka:.3g} x Kafka")
        if self.to_unavoidable is not None:
            parts.append(f"{sign} {self.to_unavoidable:g} x unavoidable")
        if self.to_baseline is not None:
            parts.append(f"{sign} {self.to_baseline:g} x baseline")
        if self.to_rabbitmq is not None:
            parts.append(f"{sign} {self.to_rabbitmq:g} x RabbitMQ")
        if self.to_elasticmq is not None:
            parts.append(f"{sign} {self.to_elasticmq:g} x ElasticMQ")
        return ", ".join(parts) or "-"

    def missed(self, ours, kafka, floor, baseline, rabbitmq, elasticmq):
        """Whether a limit is missed; None when nothing could be judged."""
        if ours is None:
            return None
        checks = [(ours, self.limit)]
        if kafka and self.to_kafka is not None:
            checks.append((ours / kafka, self.to_kafka))
        if floor and self.to_unavoidable is not None:
            checks.append((ours / floor, self.to_unavoidable))
        if baseline and self.to_baseline is not None:
            checks.append((ours / baseline, self.to_baseline))
        if rabbitmq and self.to_rabbitmq is not None:
            checks.append((ours / rabbitmq, self.to_rabbitmq))
        if elasticmq and self.to_elasticmq is not None:
            checks.append((ours / elasticmq, self.to_elasticmq))
        judged = [(value, limit) for value, limit in checks if limit is not None]
        if not judged:
            return None
        if self.better == "lower":
            return any(value > limit for value, limit in judged)
        return any(value < limit for value, limit in judged)


THIRD, HALF, QUARTER, EIGHTH, TENTH = 1 / 3, 1 / 2, 1 / 4, 1 / 8, 1 / 10


def transaction_targets(scenario, prefix, setup):
    """The rows of producers that commit every 100 ms, which are the same for one broker and for three."""
    return [
        Target(scenario, f"{prefix}_{producers}_{key}", f"{producers:,} transactional producers{setup}: {title}", unit, **limits)
        for producers in (100, 1000)
        for key, title, unit, limits in (
            ("commits_per_s", f"commits, of {10 * producers:,} offered", "/s", {"better": "higher"}),
            ("cpu_s", "CPU", "s", {}),
            ("commits_per_cpu_s", "commits per CPU second", "", {"better": "higher", "to_kafka": 3, "to_baseline": 1}),
            ("commit_p50_us", "commit p50", "us", {}),
            ("commit_p99_us", "commit p99", "us", {"to_kafka": HALF}),
            ("transaction_p50_us", "whole transaction p50", "us", {}),
            ("transaction_p99_us", "whole transaction p99", "us", {}),
            ("errors", "errors", "", {"limit": 0}),
        )
    ]


SINGLE = [
    Target("start", "start_ms", "start to first answered Metadata", "ms", limit=50),
    Target("start", "idle_mb", "memory idle", "MB", limit=12, to_baseline=1),
    Target("start", "idle_pss_mb", "memory idle, proportional", "MB"),
    Target("start", "idle_cpu_pct", "CPU idle", "%"),
    Target("throughput", "after_load_mb", "memory after the load", "MB", limit=40),
    Target("throughput", "produce_cpu_s_per_gb", "produce 1,000 B: CPU s per GB", "s", "lower", 1.5, THIRD, 1.6, to_baseline=1),
    Target("throughput", "produce_mb_per_s", "produce 1,000 B: throughput", "MB/s", "higher", to_kafka=2.5),
    Target("throughput", "consume_cpu_s_per_gb", "consume: CPU s per GB", "s", "lower", 0.5, THIRD, 1.4, to_baseline=1),
    Target("throughput", "consume_mb_per_s", "consume: throughput", "MB/s", "higher"),
    Target("small", "small_cpu_s_per_million", "produce 100 B: CPU s per million", "s", to_kafka=HALF),
    Target("small", "small_messages_per_s", "produce 100 B: messages/s", "/s", "higher", to_kafka=2),
    Target("small", "small_replayed_per_s", "the same, batches encoded beforehand", "/s", "higher", to_kafka=2),
    Target("small", "small_client_cpu_s_per_million", "produce 100 B: the client's CPU s per million", "s"),
    Target("latency", "latency_p50_us", "acks at 2,000/s: p50", "us", limit=300),
    Target("latency", "latency_p99_us", "acks at 2,000/s: p99", "us", to_kafka=TENTH),
    Target("latency", "latency_p999_us", "acks at 2,000/s: p99.9", "us", to_kafka=TENTH),
    Target("latency", "latency_cpu_pct", "acks at 2,000/s: CPU", "%", limit=12),
    Target("partitions", "create_1000_answer_s", "create 1,000 partitions: answered", "s", limit=0.3),
    Target("partitions", "create_1000_s", "create 1,000 partitions: all serving", "s", limit=0.3),
    Target("partitions", "with_1000_mb", "memory with 1,000 partitions", "MB", limit=48),
    Target("recovery", "recovery_s", "serving again after kill -9, 1,000 partitions", "s", limit=0.3),
    Target("recovery", "recovery_lost", "records lost by it", "", limit=0),
    Target("ten-thousand", "create_10000_s", "create 10,000 partitions", "s", limit=5),
    Target("ten-thousand", "with_10000_mb", "memory with 10,000 partitions", "MB", limit=150),
    Target("ten-thousand", "with_10000_cpu_pct", "idle CPU with 10,000 partitions", "%", limit=1),
    Target("group-join", "classic_stable_s", "1,000 members join, classic: stable", "s", to_kafka=1),
    Target("group-join", "classic_join_cpu_s", "1,000 members join, classic: CPU", "s", to_kafka=QUARTER),
    Target("group-join", "consumer_stable_s", "1,000 members join, KIP-848: stable", "s", to_kafka=1),
    Target("group-join", "consumer_join_cpu_s", "1,000 members join, KIP-848: CPU", "s", to_kafka=QUARTER),
    Target("commits", "commits_1_per_s", "commits, one offset a request", "/s", "higher", 100_000, 2),
    Target("commits", "commits_10_per_s", "commits, ten offsets a request", "/s", "higher", to_kafka=2),
    Target("group-memory", "groups_1000_mb", "memory with 1,000 groups of 10 members", "MB", limit=100),
    Target("group-load", "offsets_load_s", "100,000 offsets after kill -9: start to fetched", "s", limit=1),
    Target("group-load", "offsets_lost", "offsets lost by it", "", limit=0),
    *transaction_targets("transactions", "txn", ""),
    Target("transaction-throughput", "txn_plain_mb_per_s", "idempotent producer: throughput", "MB/s", "higher"),
    Target("transaction-throughput", "txn_transactional_mb_per_s", "transactions of 1 s: throughput", "MB/s", "higher"),
    Target("transaction-throughput", "txn_transactional_share", "transactions of 1 s: throughput to idempotent", "", "higher", 0.95),
    Target("transaction-throughput", "txn_transactional_share_error", "standard error of that ratio", ""),
    Target("transaction-throughput", "txn_plain_cpu_s_per_gb", "idempotent producer: CPU s per GB", "s"),
    Target("transaction-throughput", "txn_transactional_cpu_s_per_gb", "transactions of 1 s: CPU s per GB", "s"),
    Target("transaction-replay", "txn_replay_plain_mb_per_s", "idempotent, encoded beforehand: throughput", "MB/s", "higher"),
    Target("transaction-replay", "txn_replay_kip98_share", "the same in KIP-98 transactions: ratio", "", "higher", 0.95),
    Target("transaction-replay", "txn_replay_kip98_share_error", "standard error of the KIP-98 ratio", ""),
    Target("transaction-replay", "txn_replay_kip890_share", "the same in KIP-890 transactions: ratio", "", "higher", 0.95),
    Target("transaction-replay", "txn_replay_kip890_share_error", "standard error of the KIP-890 ratio", ""),
    Target("transaction-load", "txn_ids_load_s", "a million transactional ids after kill -9: start to loaded", "s", limit=5),
    Target("transaction-load", "txn_ids_mb", "memory with a million transactional ids", "MB"),
    Target("transaction-load", "txn_ids_lost", "transactional ids lost by it, of a sample", "", limit=0),
    Target("compaction", "compaction_mb_per_s", "compaction: throughput", "MB/s", "higher", to_kafka=2),
    Target("compaction", "compaction_cpu_s_per_gb", "compaction: CPU s per GB", "s"),
    Target("compaction", "compaction_max_mb", "compaction: most memory", "MB", to_kafka=1 / 4),
    Target("compaction", "compaction_left_ratio", "compaction: bytes left of those before", ""),
    Target("connections", "connections_5000_mb", "memory with 5,000 idle connections", "MB", limit=60),
    Target("acls", "acl_metadata_ms", "10,000 ACLs: Metadata of 5,000 topics", "ms", limit=10),
    Target("acls", "acl_metadata_super_user_ms", "the same for a super user", "ms"),
    Target("acls", "acl_init_producer_id_ms", "10,000 ACLs: InitProducerId without IdempotentWrite", "ms", limit=0.5),
    Target("tls", "tls_produce_cpu_s_per_gb", "TLS, produce 1,000 B: CPU s per GB", "s", to_kafka=THIRD, to_baseline=1),
    Target("tls", "tls_produce_mb_per_s", "TLS, produce 1,000 B: throughput", "MB/s", "higher"),
    Target("tls", "tls_consume_cpu_s_per_gb", "TLS, consume: CPU s per GB", "s", to_kafka=THIRD, to_baseline=1),
    Target("tls", "tls_consume_mb_per_s", "TLS, consume: throughput", "MB/s", "higher"),
    Target("tls", "tls_connections_per_s", "TLS: new connections of one client", "/s", "higher"),
    Target("tls", "tls_connection_cpu_ms", "TLS: CPU for a new connection", "ms"),
    Target("tls", "tls_idle_connection_kb", "TLS: memory of an idle connection", "kB"),
    *(Target("codecs", f"{codec}_cpu_s_per_gb", f"produce with {codec}: CPU s per GB of records", "s") for codec in ("gzip", "snappy", "lz4", "zstd")),
]
CLUSTER = [
    Target("cluster-start", "cluster_from_nothing_s", "three brokers: nothing to the first acknowledged record", "s", limit=1.5),
    Target("cluster-start", "cluster_idle_mb", "memory of three idle", "MB", limit=36, to_baseline=1),
    Target("cluster-start", "cluster_idle_cpu_pct", "CPU of three idle", "%"),
    Target("cluster-throughput", "cluster_cpu_s_per_gb", "acks=all, RF 3, 1,000 B: CPU s per GB, all brokers", "s", "lower", 5, EIGHTH, to_baseline=1),
    Target("cluster-throughput", "cluster_mb_per_s", "acks=all, RF 3, 1,000 B: throughput", "MB/s", "higher", to_kafka=4),
    Target("cluster-throughput", "cluster_after_mb", "memory of three after the load", "MB", limit=120),
    Target("cluster-latency", "cluster_latency_p50_us", "acks=all at 1,000/s: p50", "us"),
    Target("cluster-latency", "cluster_latency_p99_us", "acks=all at 1,000/s: p99", "us", to_kafka=TENTH),
    Target("cluster-latency", "cluster_latency_p999_us", "acks=all at 1,000/s: p99.9", "us", to_kafka=TENTH),
    Target("cluster-latency", "cluster_latency_cpu_pct", "acks=all at 1,000/s: CPU of three", "%"),
    *transaction_targets("cluster-transactions", "cluster_txn", ", RF 3"),
    Target("cluster-kill", "cluster_kill_gap_s", "kill -9 of a leader: longest pause", "s", limit=1),
    Target("cluster-kill", "cluster_kill_lost", "records lost by it", "", limit=0),
    Target("cluster-restart", "cluster_restart_gap_ms", "controlled restart of each: longest pause", "ms", limit=300),
    Target("cluster-restart", "cluster_restart_failed", "failed sends", "", limit=0),
    Target("cluster-topics", "cluster_create_1000_s", "create 1,000 topics x 3, all serving", "s", limit=3),
    Target("cluster-ten-thousand", "cluster_10000_create_s", "create 10,000 partitions, RF 3", "s"),
    Target("cluster-ten-thousand", "cluster_10000_mb", "memory of three with 10,000 partitions", "MB"),
    Target("cluster-ten-thousand", "cluster_10000_idle_cpu_pct", "idle CPU with 10,000 partitions", "%"),
    Target("cluster-ten-thousand", "cluster_10000_failover_s", "10,000 partitions: failover of one broker", "s", limit=2),
    Target("cluster-create-beside", "cluster_create_gap_ms", "creating 10,000 partitions: a producer's longest pause", "ms", limit=100),
    *(
        Target("cluster-fill", f"fill_{mode}_{key}", f"filling a broker, {how}: {title}", unit, limit=limit if mode == "plan" else None)
        for mode, how in (("plan", "move plan"), ("plain", "plain reassignments"))
        for key, title, unit, limit in (
            ("isr_shrinks", "ISR shrinks", "", 0),
            ("failed", "failed sends", "", 0),
            ("p50_ms", "median acknowledgement", "ms", None),
            ("p99_ms", "p99 acknowledgement", "ms", None),
            ("worst_ms", "slowest acknowledgement", "ms", None),
            ("mb", "copied", "MB", None),
            ("s", "duration", "s", None),
        )
    ),
    *(
        Target("cluster-flush", key, f"one Produce to 1,000 partitions, RF {replicas}: {title}", "ms", limit=limit)
        for replicas in (1, 2)
        for key, title, limit in (
            (f"flush_{replicas}_ms", "flush.messages=1", 20),
            (f"flush_{replicas}_first_ms", "the first one", None),
            (f"no_flush_{replicas}_ms", "without flush", None),
        )
    ),
    *(
        Target("cluster-overload", f"overload_{megabytes}_{key}", f"overload at {megabytes} MB: {title}", unit, better, limit)
        for megabytes in (128, 512)
        for key, title, unit, better, limit in (
            ("worst_s", "slowest response", "s", "lower", 2),
            ("mb_per_s", "best throughput", "MB/s", "higher", None),
            ("share", "worst throughput to best", "", "higher", 0.8),
            ("faults", "errors and elections", "", "lower", 0),
        )
    ),
]


def production_target(scenario: str, key: str, title: str, unit: str = "", better: str = "lower", **limits: float) -> Target:
    return Target(scenario, f"{scenario.replace('-', '_')}_{key}", f"{scenario}: {title}", unit, better, **limits)


def latency_targets(scenario: str, **p99_limits: float) -> list[Target]:
    return [
        production_target(scenario, "ack_p50_ms", "ack p50", "ms"),
        production_target(scenario, "ack_p99_ms", "ack p99", "ms", **p99_limits),
        production_target(scenario, "e2e_p99_ms", "end-to-end p99", "ms", **p99_limits),
    ]


def steady_targets(scenario: str) -> list[Target]:
    return [
        production_target(scenario, "cores", "CPU", "cores", to_baseline=0.7, to_unavoidable=1.5, to_kafka=0.2),
        *latency_targets(scenario, to_baseline=1),
        production_target(scenario, "sustained", "acknowledged rate to offered", better="higher"),
    ]


def sparse_targets(scenario: str, limit: float) -> list[Target]:
    return [
        production_target(scenario, "6_cores", "CPU with 6 partitions", "cores"),
        production_target(scenario, "cores", "CPU", "cores"),
        production_target(scenario, "cpu_ratio", "CPU to that with 6 partitions", limit=limit),
        production_target(scenario, "client_cores", "the client's CPU", "cores"),
        *latency_targets(scenario),
    ]


def stability_targets(scenario: str) -> list[Target]:
    return [
        production_target(scenario, "elections", "leader elections", limit=0),
        production_target(scenario, "controller_elections", "controller elections", limit=0),
        production_target(scenario, "fenced", "fenced brokers", limit=0),
        production_target(scenario, "isr_shrinks", "ISR shrinks", limit=0),
        production_target(scenario, "unanswered", "Metadata requests unanswered for 2 s"),
    ]


def disk_targets(scenario: str) -> list[Target]:
    return [
        production_target(scenario, "cores", "CPU", "cores"),
        *latency_targets(scenario),
        production_target(scenario, "ack_p50_ratio", "ack p50 to that of live alone", limit=2),
        production_target(scenario, "ack_p99_ratio", "ack p99 to that of live alone", limit=3),
        production_target(scenario, "e2e_p99_ratio", "end-to-end p99 to that of live alone"),
        production_target(scenario, "share", "share of the volumes' rate consumed", better="higher", limit=0.9),
        production_target(scenario, "disk_share", "share of the volumes' rate read", better="higher"),
        *stability_targets(scenario),
    ]


def coordinator_move_targets(library: str, kind: str) -> list[Target]:
    scenario, key, client = "coordinator-moves", f"{library}_{kind}", f"{library}, {kind.replace('_', ' ')}"
    return [
        production_target(scenario, f"{key}_restart_s", f"{client}: pause at a restart", "s", to_kafka=1),
        production_target(scenario, f"{key}_election_s", f"{client}: pause at an election", "s", to_kafka=1),
        production_target(scenario, f"{key}_stalls", f"{client}: stalls", limit=0),
        production_target(scenario, f"{key}_rebalances", f"{client}: rebalances", limit=0),
        production_target(scenario, f"{key}_repeats", f"{client}: records read again", limit=0),
        production_target(scenario, f"{key}_errors", f"{client}: failed commits"),
    ]


PRODUCTION = [
    *(target for name in ("stream", "services", "fan-out", "live") for target in steady_targets(name)),
    *sparse_targets("sparse", 1.25),
    *sparse_targets("sparse-30000", 1.5),
    *(target for name in ("backfill", "backfill-tls", "live-copy", "live-compaction", "live-hang") for target in disk_targets(name)),
    *latency_targets("live-plain-reads"),
    production_target("live-plain-reads", "ack_p99_ratio", "ack p99 to that of live alone"),
    production_target("kill-leader", "gap_s", "longest pause", "s", limit=0.3),
    production_target("kill-controller", "gap_s", "longest pause", "s", limit=0.3),
    production_target("throttled", "share", "share of the periods throttled"),
    *stability_targets("throttled"),
    *(
        target
        for library in ("java", "librdkafka")
        for kind in ("classic", "consumer", "frequent_transactions", "rare_transactions")
        for target in coordinator_move_targets(library, kind)
    ),
]

COUNT_LIMITS = {
    ("instructions", "instructions"): (95_000, 750_000, 48_000),
    ("allocations", "allocations"): (40, 300, 10),
    ("atomics", "atomic operations"): (750, 6_000, 250),
    ("clock_reads", "clock reads"): (50, 250, 12),
}
WORK = [
    *(
        production_target(f"counts-{load}", key, f"{title} for a batch", limit=limit)
        for (key, title), limits in COUNT_LIMITS.items()
        for load, limit in zip(("single", "fan-out", "stream"), limits, strict=True)
    ),
    production_target("wake-ups", "per_s", "three idle brokers", "1/s", to_baseline=0.25),
    production_target("sharing", "produce", "share of the writes that take the busiest lock or counter"),
    production_target("sharing", "fetch", "share of the fetches that take the busiest lock or counter"),
    production_target("sharing", "common", "locks and counters that most writes or most fetches take", limit=0),
    production_target("sharing", "limited_common", "the same with a default quota and records of 40 kB", limit=0),
    production_target("far-partition", "mb_per_s", "rate over 30 ms", "MB/s", "higher", to_baseline=4),
]


def delay_targets(key: str, setup: str) -> list[Target]:
    return [
        production_target("queue-delay", f"{key}_late_p99_ms", f"lateness p99, {setup}", "ms", limit=100),
        production_target("queue-delay", f"{key}_early", f"early messages, {setup}", limit=0),
        production_target("queue-delay", f"{key}_mb", f"memory, {setup}", "MB"),
    ]


QUEUES = [
    *(production_target("queue", f"{size}_per_s", f"a group of {size}", "records/s", "higher") for size in (1, 10, 100)),
    production_target("queue", "speedup", "rate of 100 consumers to that of one", better="higher", limit=90),
    production_target("queue", "acks_per_s", "single acknowledgements a second", better="higher"),
    production_target("queue", "acks_per_cpu_s", "single acknowledgements per CPU second", better="higher", to_kafka=3),
    production_target("queue", "acks_p50_ms", "acknowledgement p50", "ms"),
    production_target("queue", "acks_p99_ms", "acknowledgement p99", "ms", to_kafka=HALF),
    production_target("queue", "acks_state_bytes_per_1000", "state written per 1,000 records", "B", to_kafka=HALF),
    *delay_targets("alone", "alone"),
    *delay_targets("beside", "beside waiting messages"),
]


def worker_targets(language: str) -> list[Target]:
    key = language.lower()
    return [
        production_target("jobs-workers", f"{key}_1_per_s", f"{language}, one worker", "jobs/s", "higher"),
        production_target("jobs-workers", f"{key}_6_per_s", f"{language}, six workers", "jobs/s", "higher"),
        production_target("jobs-workers", f"{key}_speedup", f"{language}, rate of six to that of one", better="higher", limit=5),
    ]


JOBS = [
    *(target for language in ("Python", "Java", "Go") for target in worker_targets(language)),
    production_target("jobs-order", "1_per_s", "one worker", "jobs/s", "higher"),
    production_target("jobs-order", "100_per_s", "100 workers", "jobs/s", "higher"),
    production_target("jobs-order", "speedup", "rate of 100 workers to that of one", better="higher", limit=80),
    production_target("jobs-acks", "per_s", "rate", "jobs/s", "higher"),
    production_target("jobs-acks", "per_cpu_s", "jobs per CPU second", better="higher", to_rabbitmq=2),
    production_target("jobs-wire", "ratio", "bytes on the wire to uncompressed size", limit=3),
    *(
        production_target("jobs-manage", f"{state}_page_s", f"slowest page of a million {state} jobs", "s", limit=1)
        for state in ("due", "delayed", "dead")
    ),
    production_target("jobs-manage", "growth_mb", "largest growth of a broker's memory during pages", "MiB", limit=16),
    production_target("jobs-manage", "retry_s", "retry of 100,000 dead jobs", "s", limit=10),
    production_target("jobs-manage", "due_purge_s", "purge of a million due jobs", "s", limit=1),
    production_target("jobs-manage", "delayed_purge_s", "purge of a million delayed jobs", "s", limit=1),
]

SQS = [
    production_target("sqs-tens", "per_s", "rate", "jobs/s", "higher", to_rabbitmq=2),
    production_target("sqs-tens", "per_cpu_s", "jobs per CPU second", better="higher"),
    production_target("sqs-single", "per_s", "rate", "jobs/s", "higher"),
    production_target("sqs-single", "per_cpu_s", "jobs per CPU second", better="higher", to_elasticmq=1),
    production_target("sqs-single", "compiler_share", "share of the JVM's compiler in its CPU"),
    production_target("sqs-latency", "poll_p99_ms", "p99 of a long poll", "ms"),
    production_target("sqs-latency", "share_p99_ms", "p99 of a share consumer", "ms"),
    production_target("sqs-latency", "ratio", "ratio of the two", limit=2),
    *(
        production_target(scenario, key, title.format(many), unit, **limits)
        for scenario, many in (("sqs-polls", "10,000 waiting polls"), ("sqs-backlog", "a million waiting jobs"))
        for key, title, unit, limits in (
            ("many_peak_mib", "peak memory of a broker with {}", "MiB", {"limit": 512}),
            ("many_cpu_us", "CPU of a job with {}", "us", {}),
            ("ratio", "that CPU to the one with few", "", {"limit": 1.1}),
        )
    ),
]

MIRRORS = [
    production_target("mirror-copy", "mb_per_s", "rate, one replica", "MB/s", "higher"),
    production_target("mirror-copy", "follower_mb_per_s", "rate of a new follower", "MB/s", "higher"),
    production_target("mirror-copy", "follower_ratio", "rate to that of a new follower", better="higher", limit=0.8),
    production_target("mirror-copy", "cpu_s_per_gb", "CPU of destination and worker", "s/GB", to_kafka=THIRD),
    production_target("mirror-copy", "worker_cpu_s_per_gb", "CPU of the worker alone", "s/GB"),
    production_target("mirror-copy", "source_cpu_s_per_gb", "CPU of the source", "s/GB"),
    production_target("mirror-copy", "replicated_mb_per_s", "rate, three replicas and local load", "MB/s", "higher"),
    production_target("mirror-copy", "replicated_cpu_s_per_gb", "CPU, three replicas and local load", "s/GB"),
    production_target("mirror-copy", "alone_p99_ms", "local ack p99 before the copy", "ms"),
    production_target("mirror-copy", "beside_p99_ms", "local ack p99 during the copy", "ms"),
    production_target("mirror-copy", "read_p99_ms", "local ack p99 beside a plain read at its rate", "ms"),
    production_target("mirror-copy", "write_p99_ms", "local ack p99 beside a plain write of its replicas", "ms"),
    production_target("mirror-copy", "p99_ratio", "p99 during the copy to that", limit=2),
    production_target("mirror-copy", "replicated_stolen_cores", "steal time meanwhile", "cores"),
    production_target("mirror-steady", "sustained", "acknowledged rate to offered", better="higher"),
    production_target("mirror-steady", "lag_p50_ms", "lag p50", "ms"),
    production_target("mirror-steady", "lag_p99_ms", "lag p99", "ms", limit=100),
    production_target("mirror-steady", "source_ack_p99_ms", "ack p99 at the source", "ms"),
    production_target("mirror-steady", "stolen_cores", "steal time", "cores"),
    production_target("mirror-steady", "cores", "CPU of destination and worker", "cores"),
    production_target("mirror-steady", "broker_mib", "largest growth of a broker's memory", "MiB", limit=32),
    production_target("mirror-steady", "worker_mib", "memory of the worker", "MiB"),
    production_target("mirror-steady", "partition_kib", "a broker's extra memory for a partition", "KiB", limit=2),
    production_target("mirror-promote", "writable_s", "all partitions written after the drain", "s", limit=2),
    production_target("mirror-promote", "failed", "failed sends", limit=0),
    production_target("mirror-promote", "stop_writable_s", "all written after stop, source down", "s", limit=2),
]

CONSOLE_VIEWS = {
    "overview": "the overview",
    "topics": "topics",
    "sorted": "topics sorted by lag",
    "filtered": "filtered topics",
    "groups": "groups",
    "topic": "a topic's page",
}
CONSOLE_SEARCHES = {"key": "key", "header": "header", "field": "JSON field", "digit": "JSON field of one digit", "text": "text"}
SCHEMA_FIELD_SEARCHES = {
    "avro_field": "Avro field",
    "avro_digit": "Avro field of one digit",
    "protobuf_field": "Protobuf field",
    "protobuf_digit": "Protobuf field of one digit",
}
SCHEMA_TEXT_SEARCHES = {"avro_text": "text in Avro", "protobuf_text": "text in Protobuf"}
CONSOLE_SETUPS = {"empty": "empty broker", "full": "many topics and groups"}


def console_targets(scenario: str, cases: dict[str, str], key: str, title: str, unit: str, **limits: float) -> list[Target]:
    return [production_target(scenario, f"{case}_{key}", title.format(name), unit, **limits) for case, name in cases.items()]


CONSOLE = [
    *console_targets("console-lists", CONSOLE_VIEWS, "shown_ms", "{}, shown", "ms", limit=300),
    *console_targets("console-lists", CONSOLE_VIEWS, "response_ms", "{}, HTTP response", "ms"),
    *console_targets("console-search", CONSOLE_SEARCHES, "scan_s", "by {}, full scan", "s", limit=2),
    *console_targets("console-search", CONSOLE_SEARCHES, "first_row_ms", "by {}, first row", "ms"),
    production_target("console-search", "growth_mb", "peak growth of memory, one search", "MB"),
    production_target("console-search", "beside_growth_mb", "peak growth of memory, four searches", "MB"),
    production_target("console-search", "beside_records_per_s", "rate of four searches", "records/s", "higher"),
    production_target("console-search", "alone_ack_p99_ms", "live ack p99 alone", "ms"),
    production_target("console-search", "beside_ack_p99_ms", "live ack p99 beside four searches", "ms"),
    production_target("console-search", "p99_ratio", "live ack p99 to that alone", limit=2),
    *console_targets("console-schemas", SCHEMA_FIELD_SEARCHES, "ratio", "by {}, time to that for JSON", "", limit=3),
    *console_targets("console-schemas", SCHEMA_FIELD_SEARCHES | SCHEMA_TEXT_SEARCHES, "scan_s", "by {}, full scan", "s"),
    *console_targets("console-idle", CONSOLE_SETUPS, "extra_mb", "extra memory, {}", "MB", limit=2),
    *console_targets("console-idle", CONSOLE_SETUPS, "extra_anonymous_mb", "extra anonymous memory, {}", "MB"),
    *console_targets("console-idle", CONSOLE_SETUPS, "extra_cpu_pct", "extra CPU, {}", "% of a core", limit=0.1),
]

CONTAINERS = [
    production_target("container-start", "empty_s", "an empty container", "s"),
    production_target("container-start", "extra_s", "further time to the first acknowledged record", "s", limit=0.2),
]

TIERED = [
    production_target("tiered-live", "alone_ack_p50_ms", "ack p50 alone", "ms"),
    production_target("tiered-live", "alone_ack_p99_ms", "ack p99 alone", "ms"),
    *latency_targets("tiered-live"),
    production_target("tiered-live", "ack_p50_ratio", "ack p50 to that alone", limit=1.5),
    production_target("tiered-live", "ack_p99_ratio", "ack p99 to that alone", limit=3),
    production_target("tiered-live", "e2e_p99_ratio", "end-to-end p99 to that alone", limit=3),
    production_target("tiered-live", "plain_ack_p50_ratio", "ack p50 beside only a plain download, to that alone"),
    production_target("tiered-live", "plain_ack_p99_ratio", "ack p99 beside only a plain download, to that alone"),
    production_target("tiered-live", "up_mb_per_s", "uploads meanwhile", "MB/s", "higher"),
    production_target("tiered-live", "backfill_mb_per_s", "backfill meanwhile", "MB/s", "higher"),
    production_target("tiered-live", "store_cores", "CPU of MinIO and the relay", "cores"),
    production_target("tiered-live", "stolen_cores", "steal time meanwhile", "cores"),
    *(
        production_target("tiered-consumer", f"{prefix}_{key}", f"{setup}, {title}", unit, "higher", **limits)
        for prefix, setup in ((1, "one partition"), (6, "six partitions"), ("link", "a link of 250 MB/s"))
        for key, title, unit, limits in (
            ("mb_per_s", "from the bucket", "MB/s", {}),
            ("local_mb_per_s", "before the upload", "MB/s", {}),
            ("plain_mb_per_s", "plain download", "MB/s", {}),
            ("cpu_bound_mb_per_s", "the most that the cores allow", "MB/s", {}),
            ("ratio", "rate to that of the plain download", "", {"limit": 0.8}),
        )
    ),
    production_target("tiered-replace", "ratio", "copied bytes to those without tiering", limit=TENTH),
    production_target("tiered-requests", "writes_per_gib", "writes", "/GiB", limit=300),
    production_target("tiered-requests", "others_per_gib", "reads, listings and deletions", "/GiB"),
    production_target("tiered-requests", "idle", "requests for idle partitions", limit=0),
    production_target("tiered-requests", "idle_others", "other requests meanwhile"),
    production_target("tiered-readers", "peak_mib", "peak memory with 1,000 readers", "MiB", limit=512),
    production_target("tiered-readers", "errors", "failed fetches", limit=0),
    production_target("tiered-readers", "s", "all readers served", "s"),
    production_target("tiered-start", "few_ms", "start", "ms"),
    production_target("tiered-start", "many_ms", "start with ten times the objects", "ms"),
    production_target("tiered-start", "ratio", "ratio of the two", limit=1.1),
    production_target("tiered-start", "few_first_read_ms", "oldest record read", "ms"),
    production_target("tiered-start", "many_first_read_ms", "oldest record read with ten times the objects", "ms"),
    production_target("tiered-off", "extra_mb", "idle memory beyond the baseline's", "MB", limit=1),
    production_target("tiered-off", "extra_anonymous_mb", "the same for anonymous memory", "MB"),
    production_target("tiered-off", "fallen_limits", "limits that are fuller than the baseline's", limit=0),
    production_target("tiered-backup-loss", "s", "time that a disaster loses, at worst", "s", limit=120),
    production_target("tiered-backup-loss", "objects_per_s", "unfilled objects of each broker", "/s", limit=1),
    production_target("tiered-backup-loss", "requests_per_s", "all requests of each broker", "/s"),
    production_target("tiered-backup-restore", "s", "100 compacted topics of 1 GB restored", "s", limit=60),
    production_target("tiered-backup-restore", "command_s", "of which the command", "s"),
    production_target("tiered-backup-undelete", "small_s", "1 MB undeleted", "s", limit=10),
    production_target("tiered-backup-undelete", "large_s", "1 GB undeleted", "s", limit=10),
    production_target("tiered-backup-live", "off_p99_ms", "ack p99 without the backup", "ms"),
    production_target("tiered-backup-live", "p99_ratio", "ack p99 with the backup to that", limit=1.5),
]


def durable_targets(load: str) -> list[Target]:
    scenario = f"durable-{load}"
    writes = {"to_baseline": 1 / 3} if load in ("services", "dense", "sparse") else {}
    return [
        production_target(scenario, "sustained", "share of the rate", better="higher", limit=0.98),
        production_target(scenario, "writes_per_s", "device writes, with flushes", "/s", **writes),
        production_target(scenario, "flushes_per_s", "device flushes", "/s"),
        production_target(scenario, "amplification", "written bytes to stored", **{"limit": 1.1} if load == "large" else {}),
        production_target(scenario, "cores", "CPU", "cores", to_kafka=0.5),
        production_target(scenario, "cpu_ratio", "CPU to that without syncs", limit=1.25),
        production_target(scenario, "ack_p50_ms", "ack p50", "ms"),
        production_target(scenario, "p50_ratio", "ack p50 to twice that without syncs, plus two flushes", limit=1),
        production_target(scenario, "p99_ratio", "the same for p99", limit=1),
        production_target(scenario, "net_p99_ms", "ack p99, less two flushes if it syncs", "ms", to_kafka=1),
    ]


DURABLE = [
    production_target("durable", "flush_ms", "a bare flush", "ms"),
    *(target for load in ("stream", "services", "dense", "sparse", "large") for target in durable_targets(load)),
    production_target("fairness", "median_s", "median answer to 120 producers of 1.9 MB", "s"),
    production_target("fairness", "ratio", "slowest answer to that", limit=2),
    production_target("durable-peak", "small_per_s", "batches of one record", "records/s", "higher", to_kafka=2),
    production_target("durable-peak", "large_per_s", "batches of 1 MB", "records/s", "higher", to_kafka=2),
]

GROWTH_OPERATIONS = (
    "produce", "produce_json", "produce_avro", "produce_protobuf", "consume", "consume_decoded", "consume_json",
    "consume_avro", "consume_protobuf", "search", "topic_list", "topic_describe", "topic_create", "topic_delete",
    "group_list", "group_describe", "members_join", "members_leave", "health", "metrics", "page_overview",
    "page_topics", "page_groups", "export", "recompress", "produce_keyed", "compaction", "rebalance_plan",
    "start_after_kill", "classic_join", "acl_add", "acl_list", "user_create", "user_list", "scram_logins",
    "tls_handshakes", "transactions", "transaction_list", "queue_list", "page_queues", "produce_delayed",
    "queue_describe", "queue_jobs", "queue_purge", "backup", "backup_verify", "undelete", "consume_bucket",
    "mirror_copy", "mirror_verify", "sqs_list", "sqs_find", "consume_period", "consume_search", "consume_group",
    "search_period", "preview_retention", "preview_empty", "preview_reset", "acl_check",
)
GROWTH = [
    *(
        production_target("growth", f"{name}_{key}", f"{name.replace('_', ' ')}, {title}", unit, **limits)
        for name in GROWTH_OPERATIONS
        for key, title, unit, limits in (
            ("s", "CPU at the large size", "s", {}),
            ("factor", "to that at a tenth", "", {"limit": 12}),
            ("to_kcat", "to kcat", "", {"limit": 1} if name in ("produce", "consume") else {}),
        )
    ),
    production_target("growth", "avro_write_to_read", "writing Avro to reading it", limit=5),
    production_target("growth", "protobuf_write_to_read", "writing Protobuf to reading it", limit=5),
    production_target("growth", "search_mb_per_s", "search for a word, on one core", "MB/s", "higher", limit=500),
]

ALL_TARGETS = [
    *SINGLE, *CLUSTER, *PRODUCTION, *DURABLE, *GROWTH, *WORK, *QUEUES, *JOBS, *SQS, *MIRRORS, *TIERED, *CONSOLE,
    *CONTAINERS,
]
