"""Leads a cluster through the states in which each JSON field, exit code and metric label appears.

Each step waits for its state, so that the result does not depend on timing.
"""

import contextlib
import json
import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness import batches, oauth, sasl
from harness.brokers import Ottla, free_ports
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.transactions import ABORT, GROUP_KEY, TV1, Client
from harness.waiting import eventually
from harness.wire import call_private, fetch, produce

from . import Surface, endpoints, programs

SETTINGS = {
    "default.replication.factor": 3,
    "group.initial.rebalance.delay.ms": 0,
    "broker.session.timeout.ms": 60_000,
    "offsets.topic.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.partition.verification.enable": "false",
    "log.cleaner.backoff.ms": 100,
    # A pass of the cleaner never ends at this rate, so its progress has a series.
    "log.cleaner.io.max.bytes.per.second": 1000,
    "ottla.shutdown.permit.timeout.ms": 1,
}
# The series of these metrics need five minutes or a small volume, so their labels are not guarded.
UNSAMPLED = {"ottla_late_transaction_idle_seconds", "ottla_share_large_backlog_bytes"}
# The objects whose keys are data.
MAPS = (".configs",)
TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "integer", float: "number"}
WAIT_SECONDS = 60


class Tour:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        # The types of each JSON field, apart from null.
        self.types: dict[str, set[str]] = {}
        self.exit_codes: set[str] = set()
        self.metrics = endpoints.Metrics({"quota", "result", "stage", "store"})

    def ottla(self, command: str, *more: object) -> Any:
        return programs.run("ottla", *command.split(), *more, OTTLA_BOOTSTRAP=self.cluster.brokers[1].bootstrap)

    def do(self, command: str, *more: object) -> None:
        done = self.ottla(command, *more)
        assert done.returncode == 0, f"{command}: {done.stderr}"

    def exit_code(self, case: str, command: str, *more: object) -> None:
        self.exit_codes.add(f"ottla, {case}: {self.ottla(command, *more).returncode}")

    def show(self, name: str, arguments: str = "", until: Callable[[Any], Any] = bool, case: str = "") -> Any:
        """Repeats a command until its first JSON value satisfies `until`, and records its fields and exit code."""

        def attempt() -> list[Any]:
            done = self.ottla(f"{name} {arguments} {'--format' if name == 'consume' else '--output'} json")
            is_one_value = done.stdout.startswith(("[", "{\n"))
            values = [json.loads(text) for text in ([done.stdout] if is_one_value else done.stdout.splitlines())]
            assert values and until(values[0]), f"{name} {arguments}: {done.stdout}{done.stderr}"
            self.exit_codes.add(f"ottla {name}, {case or 'success'}: {done.returncode}")
            return values

        values = eventually(attempt, WAIT_SECONDS)
        for value in values:
            self.add_fields(f"ottla {name} $", value)
        return values[0]

    def add_fields(self, path: str, value: Any) -> None:
        types = self.types.setdefault(path, set())
        if value is not None:
            types.add(TYPES[type(value)])
        if isinstance(value, dict):
            for key, child in value.items():
                self.add_fields(f"{path}.{'*' if path.endswith(MAPS) else key}", child)
        elif isinstance(value, list):
            for child in value:
                self.add_fields(f"{path}[]", child)

    @property
    def fields(self) -> Surface:
        typed = {f"{path}: {name}" for path, names in self.types.items() for name in names}
        return Surface(typed | {path for path, names in self.types.items() if not names}, set(self.types))

    def scrape(self) -> None:
        for broker in self.cluster.brokers.values():
            if broker.is_running:
                self.metrics.scrape(broker.ports[1])

    def create(self, topic: str, *replicas: list[int], **configs: object) -> None:
        assignments = [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(replicas)]
        settings = {key.replace("_", "."): value for key, value in configs.items()}
        self.cluster.create(topic, -1, -1, settings, assignments=assignments)

    def append(self, topic: str, records: list[Any]) -> None:
        with self.cluster.brokers[1].wire() as wire:
            eventually(lambda: produce(wire, topic, batches.batch(records))["ErrorCode"] == 0, WAIT_SECONDS)


def healthy_cluster(tour: Tour) -> None:
    tour.show("cluster quorum", until=lambda _: len(tour.cluster.voters()) == 3)
    for name in ("status", "cluster health"):
        tour.show(name, until=lambda report: report["healthy"])
    tour.show("cluster features")


def topics(tour: Tour) -> None:
    tour.show("topic create", "created --config retention.ms=86400000")
    tour.create("orders", [1, 2, 3], index_interval_bytes=1)
    for key, value in [(b"key", b"text"), (b"\xff", b"\xff"), (None, None)]:
        tour.append("orders", [(key, value, [(b"name", value)])])
    tour.show("topic list")
    tour.show("topic describe", "orders --offsets")
    tour.show("consume", "orders --from-beginning --until-end")
    tour.show("config get", "topic/orders --all")
    tour.show("config keys")
    tour.show("config check", "--set num.io.threads=8")
    tour.show("cluster info")
    tour.show("cluster dirs")
    tour.show("soak", "created --seconds 1")


def groups(tour: Tour) -> None:
    tour.show("group reset-offsets", "readers --topic orders --to-earliest --execute")
    tour.show("group reset-offsets", "readers --topic orders --to-latest", lambda rows: None not in rows[0].values())
    with Client(tour.cluster.bootstrap) as client:
        wire = client.coordinator("readers", GROUP_KEY)
        member = {"GroupId": "readers", "MemberId": "member", "InstanceId": "instance", "RackId": "a"}
        join = {"MemberEpoch": 0, "RebalanceTimeoutMs": 60_000, "SubscribedTopicNames": ["orders"]}
        joined = wire.call("ConsumerGroupHeartbeat", {**member, **join, "TopicPartitions": []})
        assert joined["ErrorCode"] == 0, joined
    tour.show("group list", until=lambda rows: None not in rows[0].values())
    tour.show("group describe", "readers")
    tour.show("group describe", "readers --members")


def queues(tour: Tour) -> None:
    tour.create("work", [1])
    tour.create("dlq.work", [1], errors_deadletterqueue_group_enable="true")
    tour.append("work", [b"a", b"b"])
    tour.do("config set group/workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.work")
    tour.show("consume", "work --queue workers -n 1")
    tour.do("consume work --queue workers -n 1 --exec", "exit 65")
    tour.do("consume dlq.work --from-beginning -n 1")
    tour.show("group describe", "workers")
    tour.show("group redrive", "workers")
    # 0.4.0 lacks these commands.
    if tour.ottla("queue --help").returncode == 0:
        tour.show("queue create", "jobs --max-in-flight 5")
        tour.show("queue describe", "jobs")
        tour.show("queue list")
        tour.show("queue redrive", "jobs")
        tour.do("config set topic/jobs ottla.retention.unfinished.bytes=1000000")
    tour.create("trimmed", [1])
    tour.do("group reset-offsets slow --topic trimmed --to-earliest --execute")
    tour.append("trimmed", [b"missed"])
    with tour.cluster.brokers[1].wire() as wire:
        topics = [{"Name": "trimmed", "Partitions": [{"PartitionIndex": 0, "Offset": 1}]}]
        wire.call("DeleteRecords", {"Topics": topics, "TimeoutMs": 10_000})


def transactions(tour: Tour) -> None:
    with Client(tour.cluster.bootstrap) as client:
        producer = client.producer("writer", TV1)
        producer.write("orders", "aborted")
        producer.finish(ABORT)
        producer.write("orders", "open")
        tour.show("transaction list")
        tour.show("transaction describe", "writer")
        tour.show("transaction describe-producers", "--topic orders")
        assert producer.copy(id=4_000_000).produce("orders", "hanging", sequence=0) == "NONE"
        tour.show("transaction find-hanging", "--topic orders")


def security(tour: Tour) -> None:
    tour.do("user create alice")
    tour.show("user list")
    tour.do("acl add --principal User:alice --topic orders --consumer --group readers")
    tour.show("acl list")
    check = "acl check --principal User:alice --topic orders --operation"
    tour.exit_code("acl check of an allowed operation", check, "read")
    tour.exit_code("acl check of a denied operation", check, "write")
    rates = "producer_byte_rate=1e9 consumer_byte_rate=1e9 request_percentage=1e3 controller_mutation_rate=1e3"
    tour.do(f"quota set --user alice --client-id shop {rates}")
    tour.do("quota set --ip 127.0.0.2 connection_creation_rate=1000")
    tour.show("quota list", until=lambda rows: len(rows) == 2)
    broker = tour.cluster.brokers[1]
    with broker.wire() as wire:
        sasl.set_password(wire, "bob", "password")
    login = sasl.jaas("SCRAM-SHA-512", username="bob", password="password")
    properties = broker.folder / "bob.properties"
    lines = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512", f"sasl.jaas.config={login}"]
    properties.write_text("\n".join(lines))
    denied = f"topic create denied --bootstrap {broker.addresses['USERS']} --command-config {properties}"
    eventually(lambda: "AUTHORIZATION_FAILED" in tour.ottla(denied).stderr, WAIT_SECONDS)
    tour.exit_code("not authorized", denied)


def failures(tour: Tour) -> None:
    for case, command in {
        "--help": "--help",
        "--version": "--version",
        "no command": "",
        "unknown command": "no-such-command",
        "unknown flag": "topic list --no-such-flag",
        "missing argument": "topic create",
        "unknown topic": "topic describe absent",
        "existing topic": "topic create orders",
        "existing topic with --if-not-exists": "topic create orders --if-not-exists",
        "unknown group": "group describe absent",
        "invalid setting": "config set topic/orders retention.ms=soon",
        "unregistering a running broker": "cluster unregister 2",
        "broker with an unknown setting": "broker --set no.such.setting=1",
        "consume without records until its timeout": "consume orders --timeout 0",
    }.items():
        tour.exit_code(case, command)
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        for command in ("topic list", "produce orders value", "consume orders", "cluster health"):
            flags = f"--request-timeout 1 --bootstrap 127.0.0.1:{refusing.getsockname()[1]}"
            tour.exit_code(f"{command} without a broker", f"{command} {flags}")


def permits(tour: Tour) -> None:
    tour.show("cluster can-restart", "2", lambda decision: decision["may_restart"])
    tour.create("single", [1])
    for name in ("cluster can-restart", "cluster permit ask"):
        tour.show(name, "1 --single-replica refuse", lambda it: '"single"' in json.dumps(it), "refused")
    forced = tour.show("cluster permit ask", "1 --single-replica refuse --force", lambda it: it["may_restart"])
    tour.show("cluster brokers", until=lambda status: status["brokers"][0]["permit"])
    for name in ("cluster can-restart", "cluster permit ask"):
        tour.show(name, "1 --single-replica refuse", lambda it: "held" in it["answer"], "held")
    tour.do("cluster permit release 1", forced["answer"]["granted"]["epoch"])


def plans(tour: Tour) -> None:
    """No topic has three replicas yet, so a broker can be drained."""
    tour.create("unbalanced", *[[3]] * 3)
    tour.show("cluster rebalance")
    tour.show("cluster drain", "3")


def proposals(tour: Tour) -> None:
    # 0.4.0 has no balancer.
    if "--proposal" not in tour.ottla("cluster rebalance --help").stdout:
        return
    tour.do("config set brokers ottla.balance.interval.ms=1000 ottla.balance.max.volume.percent=100")
    for partition in range(2):
        tour.do(f"produce unbalanced value --partition {partition}")
    tour.show("cluster rebalance", "--by size", lambda proposal: proposal["moves"] and proposal["obstacle"])

    def has_imbalance() -> bool:
        tour.scrape()
        return "ottla_balance_imbalance_ratio" in tour.metrics.sampled

    eventually(has_imbalance, WAIT_SECONDS)


def compaction(tour: Tour) -> None:
    tour.create("compacted", [1], cleanup_policy="compact", segment_ms=1, min_cleanable_dirty_ratio=0)
    for _ in range(3):
        tour.append("compacted", [(b"key", bytes(500_000))])


def mirrors(tour: Tour) -> None:
    def is_copied(status: Any) -> bool:
        rows = [row for topic in status["topics"] for row in topic["partitions"]]
        return {(row["end_offset"], row["lag_ms"], row["waiting_for"]) for row in rows} == {(1, 0, None)}

    def has_series(name: str) -> bool:
        tour.scrape()
        return name in tour.metrics.sampled

    with Ottla() as source:
        file = source.folder / "mirror.properties"
        file.write_text(f"bootstrap.servers={source.bootstrap}")
        tour.do(f"topic create copied -b {source.bootstrap}")
        tour.do(f"produce copied value -b {source.bootstrap}")
        tour.show("mirror check", f"--mirror-config {file}")
        for name in ("create", "update"):
            tour.show(f"mirror {name}", f"old --mirror-config {file}")
        for name in ("start", "pause", "resume", "recover"):
            tour.show(f"mirror {name}", "old")
        tour.show("mirror describe", "old", lambda it: is_copied(it) and not it["warnings"])
        tour.show("mirror list", until=lambda it: is_copied(it[0]) and not it[0]["warnings"])
        eventually(lambda: has_series("ottla_mirror_lag_records"), WAIT_SECONDS)
        tour.show("mirror verify", "old")
        tour.show("mirror check", "old")
        tour.show("mirror offsets", "old --to-source")
        tour.show("mirror promote", "old --topics copied --quiet-period 100ms")
        eventually(lambda: has_series("ottla_mirror_late_records"), WAIT_SECONDS)
        tour.show("mirror stop", "old --topics copied --no-wait")
        tour.show("mirror copy-back", "old")
        tour.show("mirror delete", "old")
    tour.do("topic delete copied -y")


def stopped_broker(tour: Tour) -> None:
    tour.create("offline", [3])
    tour.create("moving", [1, 2])
    tour.scrape()
    tour.exit_codes.add(f"ottla broker, SIGTERM: {tour.cluster.brokers[3].stop()[1]}")
    tour.cluster.wait_unlisted(3)
    move = {"Topics": [{"Name": "moving", "Partitions": [{"PartitionIndex": 0, "Replicas": [1, 3]}]}]}
    with tour.cluster.brokers[1].wire() as wire:
        assert wire.call("AlterPartitionReassignments", move, 0)["ErrorCode"] == 0
    tour.show("cluster moves")
    moves = [{"topic": "moving", "partition": 0, "replicas": [1, 3]}]
    with tour.cluster.brokers[1].wire() as wire:
        assert "move_plan" in call_private(wire, 10_005, {"submit_move_plan": {"name": "tour", "moves": moves}})
    limits = "--parallel 1 --throttle 1000000"
    tour.show("cluster plans", limits, lambda plans: plans[0]["wait"] and plans[0].get("remaining", "not in 0.4.0"))
    tour.show("cluster info", until=lambda info: info["fenced_brokers"])
    tour.show("topic describe", "orders", lambda topics: topics[0]["partitions"][0]["offline_replicas"])
    for name in ("status", "cluster health"):
        tour.show(name, until=lambda report: report["problems"], case="unhealthy")


def all_series(tour: Tour) -> None:
    with tour.cluster.brokers[1].wire() as wire:
        assert fetch(wire, "orders", 1_000_000)["ErrorCode"] != 0

    def is_complete() -> bool:
        tour.scrape()
        assert not (missing := tour.metrics.families - tour.metrics.sampled - UNSAMPLED), f"no series of {missing}"
        return True

    eventually(is_complete, WAIT_SECONDS)


def tiers(tour: Tour) -> None:
    # 0.4.0 has no tiered storage.
    if tour.ottla("cluster tiers --help").returncode != 0:
        return
    settings = {
        "ottla.tier.url": (tour.cluster.brokers[1].folder / "bucket").as_uri(),
        "ottla.tier.backup.interval.ms": 200,
        "remote.log.manager.task.interval.ms": 100,
    }
    with Ottla(settings) as broker:
        address = f"-b {broker.bootstrap}"
        tour.do(f"topic create tiered -c remote.storage.enable=true -c local.retention.ms=1 {address}")

        def has_all_series() -> bool:
            tour.do(f"produce tiered value {address}")
            tour.metrics.scrape(broker.ports[1])
            return tour.metrics.families <= tour.metrics.sampled | UNSAMPLED

        def is_reported(result: Any) -> bool:
            return any(None not in topic.values() for topic in result["plan"]["topics"])

        eventually(has_all_series, WAIT_SECONDS)
        tour.show("cluster tiers", address, lambda rows: rows and None not in rows[0].values())
        tour.show("cluster restore", address, is_reported)


def recovery(tour: Tour) -> None:
    running, stopped = tour.cluster.brokers[1], tour.cluster.brokers[3]
    tour.show("cluster backup", str(running.folder / "backup"))
    tour.show("recover", f"--config {stopped.config_path}")
    tour.exit_code("recover of a directory in use", "recover --config", running.config_path)


def log_files(tour: Tour) -> None:
    """A broker writes its indexes and producer snapshots when it stops."""
    folder = tour.cluster.brokers[3].partition_dir("orders")
    tour.show("log dump", f"{folder} --indexes", lambda _: True)
    tour.show("log dump", f"{folder} --records", lambda _: True)
    segment = next(folder.glob("*.log"))
    segment.write_bytes(segment.read_bytes()[:-1] + b"?")
    tour.exit_code("log dump of a damaged segment", "log dump --verify", segment)


STEPS = [
    healthy_cluster,
    plans,
    proposals,
    topics,
    groups,
    queues,
    transactions,
    security,
    failures,
    permits,
    mirrors,
    compaction,
    stopped_broker,
    all_series,
    tiers,
    recovery,
    log_files,
]


def secure(cluster: Cluster, folder: Path) -> None:
    """Adds the authorizer, and listeners with SASL and TLS."""
    authority, keys = Authority(folder), folder / "keys.json"
    keys.write_text(oauth.key_set(oauth.SigningKey(folder, "key")))
    lists = authority.directory / "ca.crl"
    lists.write_text(authority.revocation_list())
    for broker in cluster.brokers.values():
        broker.settings |= sasl.listener_settings(broker, {"USERS": "SASL_PLAINTEXT", "TLS": "SSL"}, free_ports(2))
        broker.settings |= {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url": keys.as_uri(),
            "ottla.tls.crl.location": lists,
            **oauth.CLAIM_SETTINGS,
            **authority.broker_settings(authority.issue("broker"), "required"),
        }


@contextlib.contextmanager
def running_cluster(folder: Path) -> Iterator[Cluster]:
    cluster = Cluster(3, defaults=SETTINGS)
    for number, broker in cluster.brokers.items():
        broker.settings["broker.rack"] = f"rack-{number}"
    secure(cluster, folder)
    with cluster:
        yield cluster
