"""Which figures are published, and in which tables and charts."""

import dataclasses

from .results import Figure

SYSTEMS = {"ottla": "Ottla", "kafka": "Kafka", "rabbitmq": "RabbitMQ", "elasticmq": "ElasticMQ"}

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
SQS = [
    Figure("Jobs in tens", "sqs", "sqs_tens_per_s", "jobs/s"),
    Figure("Jobs in tens, for each CPU second", "sqs", "sqs_tens_per_cpu_s", "jobs"),
    Figure("Single jobs", "sqs", "sqs_single_per_s", "jobs/s"),
    Figure("Single jobs, for each CPU second", "sqs", "sqs_single_per_cpu_s", "jobs"),
]

DURABLE = [
    *(
        Figure(f"{title}, {what}", "durable-light", f"durable_{load}_{key}", unit, paced_load=f"durable_{load}")
        for load, title in (
            ("dense", "200 records/s to 6 partitions"),
            ("services", "400 records/s from 200 producers"),
            ("stream", "4,000 records/s to 100 partitions"),
            ("large", "12 MB/s in batches of 100 kB"),
        )
        for what, key, unit in (("CPU", "cores", "cores"), ("p99", "ack_p99_ms", "ms"))
    ),
]
DURABLE_PEAK = [
    Figure("Batches of one record of 300 B", "durable-peak", "durable_peak_small_per_s", "records/s"),
    Figure("Batches of 1 MB", "durable-peak", "durable_peak_large_per_s", "MB/s", 0.001),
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
]
DURABLE_COSTS: list[Compared] = [
    *(
        (
            Figure(f"{title}, {what}", "durable", f"durable_{load}_{key}", unit),
            None if key == "writes_per_s" else Reference("without syncs", f"durable_{load}_unsynced_{key}"),
        )
        for load, title in (
            ("dense", "1,000 records/s to 6 partitions"),
            ("sparse", "1,000 records/s to 3,000 partitions"),
            ("services", "2,000 records/s from 200 producers"),
            ("stream", "20,000 records/s to 100 partitions"),
            ("large", "60 MB/s in batches of 100 kB"),
        )
        for what, key, unit in (
            ("CPU", "cores", "cores"),
            ("p99", "ack_p99_ms", "ms"),
            ("device writes", "writes_per_s", "a second"),
        )
    ),
]
FAIRNESS: list[Compared] = [
    (
        Figure("Slowest answer to 120 producers of 1.9 MB batches", "fairness", "fairness_slowest_s", "s"),
        Reference("for the median answer", "fairness_median_s"),
    ),
    (
        Figure("p99 during the first copy of a mirror", "mirror", "mirror_copy_beside_p99_ms", "ms"),
        Reference("beside a plain read at its rate", "mirror_copy_read_p99_ms"),
    ),
    (
        Figure("The rate of that copy", "mirror", "mirror_copy_replicated_mb_per_s", "MB/s"),
        Reference("to one replica without producers", "mirror_copy_mb_per_s"),
    ),
]
COMMANDS: list[Compared] = [
    *(
        (Figure(title, "growth", f"growth_{name}_s", "s"), Reference(other_title, f"growth_{other}_s"))
        for title, name, other_title, other in (
            ("`ottla produce`", "produce", "with kcat", "produce_kcat"),
            ("`ottla consume`", "consume", "with kcat", "consume_kcat"),
            ("Writing them as Avro", "produce_avro", "for reading", "consume_avro"),
            ("Writing them as Protobuf", "produce_protobuf", "for reading", "consume_protobuf"),
        )
    ),
    (Figure("The console's search for a word", "growth", "growth_search_mb_per_s", "MB a CPU second"), None),
]
BACKUP: list[Compared] = [
    (Figure("Restoring 100 compacted topics of 1 GB in all", "backup", "tiered_backup_restore_s", "s"), None),
    (
        Figure("Undeleting a topic of 1 GB", "backup", "tiered_backup_undelete_large_s", "s"),
        Reference("for 1 MB", "tiered_backup_undelete_small_s"),
    ),
    (
        Figure("p99 of one producer at 500 records/s", "backup", "tiered_backup_live_on_p99_ms", "ms"),
        Reference("without the backup", "tiered_backup_live_off_p99_ms"),
    ),
]
SQS_WAITING: list[Compared] = [
    *(
        (
            Figure(f"From a send to a waiting poll, {quantile}", "sqs", f"sqs_latency_poll_{quantile}_ms", "ms"),
            Reference("to a share consumer", f"sqs_latency_share_{quantile}_ms"),
        )
        for quantile in ("p50", "p99")
    ),
    *(
        (Figure(f"{many}, {what}", "sqs", f"sqs_{load}_many_{key}", unit), Reference(few, f"sqs_{load}_few_{key}"))
        for load, many, few in (
            ("polls", "10,000 waiting polls", "with 30"),
            ("backlog", "A million waiting jobs", "without them"),
        )
        for what, key, unit in (("CPU for a job", "cpu_us", "\N{MICRO SIGN}s"), ("memory", "peak_mib", "MiB"))
    ),
]

# The tables of the manual's page, by the names of their marks.
BESIDE_PEERS = {
    "one-broker": ONE_BROKER,
    "three-brokers": THREE_BROKERS,
    "durable": DURABLE,
    "durable-peak": DURABLE_PEAK,
    "queues": QUEUES,
    "sqs": SQS,
}
BESIDE_REFERENCES = {
    "durable-costs": DURABLE_COSTS,
    "sqs-waiting": SQS_WAITING,
    "tiered": TIERED,
    "backup": BACKUP,
    "commands": COMMANDS,
    "fairness": FAIRNESS,
    "weak": WEAK,
}
SECTIONS = {
    "One broker": ["one-broker"],
    "Three brokers": ["three-brokers"],
    "Waiting for the disk": ["durable", "durable-peak", "durable-costs"],
    "Queues": ["queues"],
    "The SQS API": ["sqs", "sqs-waiting"],
    "Tiered storage": ["tiered"],
    "The backup": ["backup"],
    "The CLI and the console": ["commands"],
    "Overload and mirrors": ["fairness"],
    "Where Ottla is weak": ["weak"],
}
