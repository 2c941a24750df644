"""Which figures are published, and in which tables and charts."""

import dataclasses

from .results import Figure

SYSTEMS = {"ottla": "Ottla", "kafka": "Kafka", "rabbitmq": "RabbitMQ"}

START = Figure("Start to the first response", "start", "start_ms", "ms")
IDLE_MEMORY = Figure("Idle memory", "start", "idle_mb", "MB")
PRODUCE = Figure("Producing with `acks=1`", "throughput", "produce_mb_per_s", "MB/s")
LATENCY = Figure("Latency at 2,000 records/s, p99", "latency", "latency_p99_us", "ms", 0.001, "latency")

HEADLINES = [START, IDLE_MEMORY, PRODUCE, LATENCY]
ONE_BROKER = [
    START,
    IDLE_MEMORY,
    Figure("Memory after producing 4 GB", "throughput", "after_load_mb", "MB"),
    Figure("Latency at 2,000 records/s, p50", "latency", "latency_p50_us", "ms", 0.001, "latency"),
    LATENCY,
]
THREE_BROKERS = [
    Figure("Producing large batches", "replication", "cluster_mb_per_s", "MB/s"),
    Figure("Producing large batches, CPU", "replication", "cluster_cpu_s_per_gb", "s/GB"),
    Figure("One producer at 100 records/s, CPU", "light", "live_cores", "cores", paced_load="live"),
    Figure("One producer at 100 records/s, p99", "light", "live_ack_p99_ms", "ms", paced_load="live"),
    Figure("200 producers at 400 records/s, CPU", "light", "services_cores", "cores", paced_load="services"),
    Figure("200 producers at 400 records/s, p99", "light", "services_ack_p99_ms", "ms", paced_load="services"),
    Figure("Longest pause of writes after `kill -9` of a leader", "failover", "kill_leader_gap_s", "ms", 1000),
    Figure("Longest pause of writes in a rolling restart", "failover", "cluster_restart_gap_ms", "ms"),
]
QUEUES = [
    Figure("36 workers acknowledge each job singly", "queues", "jobs_acks_per_s", "jobs/s"),
    Figure("The same load, for each CPU second", "queues", "jobs_acks_per_cpu_s", "jobs"),
    Figure("6 Java workers, 100 ms of work, one busy partition", "queues", "jobs_workers_java_6_per_s", "jobs/s"),
    Figure("100 workers, 10 ms of work, order per key", "queues", "jobs_order_100_per_s", "jobs/s"),
]

LARGE_BATCHES = {
    "produce": "Producing",
    "consume": "Consuming",
    "tls_produce": "Producing, TLS",
    "tls_consume": "Consuming, TLS",
}
# The title and the figures of each chart, by the name of its file.
CHARTS = {
    "throughput": (
        "Throughput in MB/s (more is better)",
        [Figure(title, "throughput", f"{load}_mb_per_s", "MB/s") for load, title in LARGE_BATCHES.items()],
    ),
    "cpu": (
        "CPU seconds for each GB (less is better)",
        [Figure(title, "throughput", f"{load}_cpu_s_per_gb", "s/GB") for load, title in LARGE_BATCHES.items()],
    ),
}


@dataclasses.dataclass(frozen=True)
class Reference:
    """What a figure of Ottla is compared with: another key or another system of the same run."""

    title: str
    key: str
    system: str = "ottla"


Compared = tuple[Figure, Reference | None]

TIERED: list[Compared] = [
    (
        Figure("One consumer, through a link of 250 MB/s", "tiered", "tiered_consumer_link_mb_per_s", "MB/s"),
        Reference("for a plain download", "tiered_consumer_link_plain_mb_per_s"),
    ),
    (
        Figure("One consumer, without a limit", "tiered", "tiered_consumer_1_mb_per_s", "MB/s"),
        Reference("for a plain download", "tiered_consumer_1_plain_mb_per_s"),
    ),
    *(
        (
            Figure(f"{quantile} beside transfers of {rate} MB/s", run, f"tiered_live_ack_{quantile}_ms", "ms"),
            Reference("without them", f"tiered_live_alone_ack_{quantile}_ms"),
        )
        for run, rate in (("tiered-light", 38), ("tiered", 150))
        for quantile in ("p50", "p99")
    ),
    (
        Figure("Bytes that a replaced broker copies", "tiered-costs", "tiered_replace_mb", "MB"),
        Reference("without tiering", "tiered_replace_plain_mb"),
    ),
    (Figure("Writes to the bucket", "tiered-costs", "tiered_requests_writes_per_gib", "per GiB"), None),
]
WEAK: list[Compared] = [
    (
        Figure("200 producers at 2,000 records/s, CPU", "small", "services_cores", "cores"),
        Reference("for a minimal program", "services_cores", "unavoidable"),
    ),
    (
        Figure("p99 while consumers reread slow volumes with TLS", "disks", "backfill_tls_ack_p99_ms", "ms"),
        Reference("before", "backfill_tls_alone_ack_p99_ms"),
    ),
    (
        Figure("p99 while replicas are copied without a throttle", "disks", "live_copy_ack_p99_ms", "ms"),
        Reference("before", "live_copy_alone_ack_p99_ms"),
    ),
    (
        Figure("p99 while only `cat` reads the same volumes", "disks", "live_plain_reads_ack_p99_ms", "ms"),
        Reference("before", "live_plain_reads_alone_ack_p99_ms"),
    ),
    (
        Figure("p99 during the first copy of a mirror", "mirror", "mirror_copy_beside_p99_ms", "ms"),
        Reference("before", "mirror_copy_alone_p99_ms"),
    ),
    (
        Figure("One request to 1,000 partitions with `flush.messages=1`", "flush", "flush_2_ms", "ms"),
        Reference("without flushing", "no_flush_2_ms"),
    ),
    (Figure("Slowest response of overloaded brokers with 512 MB", "overload", "overload_512_worst_s", "s"), None),
]
