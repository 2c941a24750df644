"""Fills a cluster with topics, records, consumer groups, transactions, users and their rights."""

import itertools
import multiprocessing
from contextlib import ExitStack
from typing import Any

from builds import BROKER, GROUP, TOPIC, succeed
from confluent_kafka import Consumer, TopicPartition

from harness import acls, quotas, sasl
from harness.acls import Acl
from harness.transactions import ABORT, COMMIT, GROUP_KEY, TV1, TV2, Client
from harness.waiting import eventually
from harness.wire import Wire, alter_config

from . import records
from .archive import WRITTEN_MS, StoredCluster
from .records import ABORTED, COMMITTED, OPEN, TRANSACTION_TIMEOUT_MS, Logs, RawProducer, Record, Writer, record
from .state import stored_batches

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PROTOCOLS = {"tv1": TV1, "tv2": TV2}
SEGMENT_MS = 600_000
SEGMENTED = {"segment.ms": SEGMENT_MS, "index.interval.bytes": 128}
FLUSHED_PARTITIONS = 8
PASSWORD = "stored-password"
ONE_BROKERS_VALUE = str(1 << 40)


def consume(settings: dict[str, Any], commits: Any) -> None:
    """Runs a group member that commits one record of each of its partitions, until its process is killed."""
    consumer = Consumer(settings | {"auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0})
    consumer.subscribe(["orders"])
    while True:
        message: Any = consumer.poll(0.1)
        if message and not message.error():
            position = TopicPartition("orders", message.partition(), message.offset() + 1, "note")
            consumer.pause([position])
            assert not consumer.commit(offsets=[position], asynchronous=False)[0].error
            commits.put((position.partition, position.offset))


class Workload:
    """Each step runs once before a metadata snapshot and a restart, and once after them, as `phase` 0 and 1."""

    def __init__(self, cluster: StoredCluster, client: Client, cleanup: ExitStack) -> None:
        self.cluster, self.client, self.cleanup = cluster, client, cleanup
        self.logs: Logs = {}
        self.outcomes: dict[str, str] = {}
        # The acknowledged offsets by group and partition.
        self.offsets: dict[str, dict[str, int]] = {}
        # The producers that have an open transaction, by transactional id.
        self.open: dict[str, dict[str, Any]] = {}
        # The topic and the producer of a transaction that is open at the source of a mirror.
        self.open_at_source: dict[str, Any] = {}
        # The producer at the source for whose transaction a handover waits.
        self.draining_producer: dict[str, int] = {}
        self.timestamps = itertools.count(WRITTEN_MS - 40 * SEGMENT_MS, 7)

    def _writer(self, settings: dict[str, Any] | None = None) -> Writer:
        return Writer(self.cluster.bootstrap, self.logs, settings)

    def create(self, topic: str, partitions: int = 1, configs: dict[str, Any] | None = None) -> None:
        self.cluster.create(topic, partitions, len(self.cluster.brokers), configs)
        self.logs |= {f"{topic}/{index}": [] for index in range(partitions)}

    def _start_segment(self) -> None:
        """Makes the next batch of a topic with `SEGMENTED` start a segment."""
        self.timestamps = itertools.count(next(self.timestamps) + SEGMENT_MS, 7)

    def _records(self, count: int) -> list[Record]:
        stamps = [next(self.timestamps) for _ in range(count)]
        rows = [record(at, f"key-{at % 1000}", f"value {at} " * 4, [("at", str(at))]) for at in stamps[3:]]
        headers = [("twice", "ä"), ("twice", ""), ("null", None)]
        # The last record is older than those before it.
        return [record(stamps[1], None, "", headers), record(stamps[2], "", None), *rows, record(stamps[0], "k", "v")]

    def topics(self, wire: Wire, phase: int) -> None:
        if phase == 0:
            succeed([alter_config(wire, BROKER, "", {"log.retention.ms": -1, "message.max.bytes": 500_000})])
            self.create("orders", 2, SEGMENTED | {"max.message.bytes": 400_000, "retention.bytes": 1 << 30})
            self.create("trimmed", 1, SEGMENTED)
            self.create("table", 1, SEGMENTED | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.001})
            self.create("stamped", 1, {"message.timestamp.type": "LogAppendTime", "compression.type": "zstd"})
            self.create("flushed", FLUSHED_PARTITIONS, {"flush.messages": 1})
            self.create("payments", 2, SEGMENTED)
            self.create("recreated")
        else:
            succeed([alter_config(wire, BROKER, "", {"message.max.bytes": None, "log.index.interval.bytes": 2048})])
            succeed([alter_config(wire, TOPIC, "orders", {"max.message.bytes": 300_000, "retention.bytes": None})])
            grown = [{"Name": "orders", "Count": 3, "Assignments": None}]
            succeed(wire.call("CreatePartitions", Topics=grown, TimeoutMs=30_000)["Results"])
            self._delete(wire, "recreated")
            self.create("recreated")
        with self.cluster.brokers[1].wire() as own:
            key = ["log.retention.bytes", "log.roll.ms"][phase]
            succeed([alter_config(own, BROKER, "1", {key: ONE_BROKERS_VALUE})])
        self.create(f"deleted-{phase}")
        self._writer().write(f"deleted-{phase}/0", self._records(3))
        self._delete(wire, f"deleted-{phase}")
        self.cluster.wait_until_whole()

    def _delete(self, wire: Wire, topic: str) -> None:
        succeed(wire.call("DeleteTopics", {"TopicNames": [topic], "TimeoutMs": 30_000}, 5)["Responses"])
        del self.logs[f"{topic}/0"]

    def plain_records(self, phase: int) -> None:
        for codec in CODECS:
            writer = self._writer({"compression.type": codec})
            self._start_segment()
            for name in [f"orders/{index}" for index in range(2 + phase)] * 2 + ["trimmed/0"]:
                writer.write(name, self._records(8))
        for name in ["stamped/0", "recreated/0"]:
            writer.write(name, self._records(4))
        assert {batch.codec for batch in stored_batches(self.client, "orders", 0)} == set(range(len(CODECS)))
        # The new start lies inside a batch, and the segments before it become obsolete.
        start = self.logs["trimmed/0"][-20]["offset"]
        trimmed = [{"Name": "trimmed", "Partitions": [{"PartitionIndex": 0, "Offset": start}]}]
        answer = self.client.leader("trimmed").call("DeleteRecords", Topics=trimmed, TimeoutMs=30_000)
        succeed(answer["Topics"][0]["Partitions"])
        del self.logs["trimmed/0"][:-20]

    def flushed_records(self) -> None:
        """Partitions that are flushed together share the flush journal, which only a crash leaves behind."""
        writer = self._writer()
        for _ in range(4):
            writer.write_all({f"flushed/{index}": self._records(3) for index in range(FLUSHED_PARTITIONS)})

    def compacted_records(self, phase: int) -> None:
        writer = self._writer({"compression.type": "lz4"})
        for step in (1, 2, 3, 5):
            self._start_segment()
            keys = [*range(phase * 6, phase * 6 + 12, step), phase * 6]
            values = [None if (key + step) % 4 == 0 else f"{phase} {step} " * 20 for key in keys]
            rows = [record(next(self.timestamps), f"key-{key}", value) for key, value in zip(keys, values, strict=True)]
            writer.write("table/0", rows)
        log = self.logs["table/0"]
        log[:] = records.compacted(log, log[-len(rows)]["offset"])
        assert any(row["value"] is None for row in log[: -len(rows)]), "the cleaner must keep a tombstone"
        self.cluster.wait_until_compacted("table", len(log))

    def idle_groups(self, wire: Wire, phase: int) -> None:
        idle, deleted = f"idle-{phase}", f"deleted-{phase}"
        for group in (idle, deleted):
            consumer = Consumer({"bootstrap.servers": self.cluster.bootstrap, "group.id": group, "log_level": 0})
            for offset in (3, 5):
                positions = [TopicPartition("orders", index, offset + index, "ü") for index in range(2)]
                assert not any(row.error for row in consumer.commit(offsets=positions, asynchronous=False))
            consumer.close()
        succeed(self.client.coordinator(deleted, GROUP_KEY).call("DeleteGroups", GroupsNames=[deleted])["Results"])
        body = {"GroupId": idle, "Topics": [{"Name": "orders", "Partitions": [{"PartitionIndex": 1}]}]}
        succeed(self.client.coordinator(idle, GROUP_KEY).call("OffsetDelete", body)["Topics"][0]["Partitions"])
        succeed([alter_config(wire, GROUP, idle, {"consumer.heartbeat.interval.ms": 6000 + phase})])
        self.offsets[idle] = {"orders/0": 5}

    def active_groups(self) -> None:
        """Starts a dynamic and a static member of each protocol, which stay until the brokers have ended."""
        context = multiprocessing.get_context("spawn")
        timeouts = {"session.timeout.ms": 900_000, "max.poll.interval.ms": 900_000, "heartbeat.interval.ms": 200}
        protocols: dict[str, Any] = {"classic": timeouts, "consumer": {"client.rack": "rack"}}
        for protocol, own in protocols.items():
            commits, offsets = context.Queue(), self.offsets.setdefault(protocol, {})
            for member in ({"client.id": "dynamic"}, {"client.id": "static", "group.instance.id": "instance"}):
                shared = {"bootstrap.servers": self.cluster.bootstrap, "group.id": protocol, "group.protocol": protocol}
                process = context.Process(target=consume, args=(shared | own | member, commits))
                process.start()
                self.cleanup.callback(process.kill)
                # The first member commits in all three partitions, and the second in the one that it takes over.
                for _ in range(1 if offsets else 3):
                    index, offset = commits.get(timeout=60)
                    offsets[f"orders/{index}"] = offset

    def security(self, wire: Wire, phase: int) -> None:
        user, removed = f"user-{phase}", f"removed-{phase}"
        for name in (user, removed):
            sasl.set_password(wire, name, PASSWORD)
        for number, _ in sasl.SCRAM.values():
            assert sasl.alter_users(wire, deletions=[{"Name": removed, "Mechanism": number}]) == {removed: 0}
        principal = f"User:{user}"
        revoked = Acl(acls.READ, acls.TOPIC, "table", principal=principal)
        granted = [
            Acl(acls.READ, acls.TOPIC, "ord", acls.PREFIXED, principal),
            Acl(acls.ALL, acls.TOPIC, "trimmed", principal=principal),
            Acl(acls.READ, acls.TOPIC, "trimmed", principal=principal, permission=acls.DENY),
            Acl(acls.READ, acls.TOPIC, "stamped", principal=principal, host="192.0.2.1"),
            Acl(acls.READ, acls.GROUP, "*", principal=principal),
            Acl(acls.WRITE, acls.TRANSACTIONAL_ID, "tv", acls.PREFIXED, principal),
            Acl(acls.DESCRIBE, principal=principal),
        ]
        assert not any(acls.create(wire, [*granted, revoked]))
        assert acls.delete(wire, revoked) == {revoked}
        quotas.set_quota(wire, {"client-id": f"slow-{phase}"}, consumer_byte_rate=10.0, request_percentage=99.9)
        quotas.set_quota(wire, {"user": user, "client-id": None}, producer_byte_rate=1e9, controller_mutation_rate=2.5)
        quotas.set_quota(wire, {"ip": f"192.0.2.{phase + 1}"}, connection_creation_rate=5.0)
        quotas.set_quota(wire, {"user": removed}, producer_byte_rate=1e6)
        succeed([quotas.alter(wire, {"user": removed}, {"producer_byte_rate": None})])

    def finished_transactions(self, phase: int) -> None:
        self._start_segment()
        writer = self._writer({"transactional.id": "librdkafka", "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS})
        writer.producer.init_transactions(60)
        ends = {ABORTED: writer.producer.abort_transaction, COMMITTED: writer.producer.commit_transaction}
        for outcome, end in ends.items():
            name = f"librdkafka {phase} {outcome}"
            writer.producer.begin_transaction()
            writer.write_all({f"payments/{index}": self._records(4) for index in range(2)}, transaction=name)
            end(60)
            self.outcomes[name] = outcome
        eventually(lambda: self.client.describe("librdkafka")["TransactionState"] == "CompleteCommit")
        for protocol, (outcome, result) in itertools.product(PROTOCOLS, {COMMITTED: COMMIT, ABORTED: ABORT}.items()):
            self._transact(f"{protocol}-{outcome}", phase, outcome).finish(result)

    def open_transactions(self, phase: int) -> None:
        """Those of the first phase stay open across the restart, and so are in a snapshot of the producer state."""
        for protocol in PROTOCOLS:
            name = f"{protocol}-open-{phase}"
            producer = self._transact(name, phase, OPEN)
            self.open[name] = {"id": producer.id, "epoch": producer.epoch, "offset": 20 + phase}

    def _transact(self, name: str, phase: int, outcome: str) -> RawProducer:
        """Writes to both partitions, and replaces a committed offset of a group with the producer's name."""
        producer = RawProducer(self.client, name, PROTOCOLS[name[:3]], next(self.timestamps))
        assert producer.init() == "NONE"
        producer.send_offset(name, "orders", 10 + phase)
        producer.finish(COMMIT)
        for index in range(2):
            producer.append(self.logs, f"payments/{index}", f"{name} {phase}")
        producer.send_offset(name, "orders", 20 + phase)
        self.outcomes[f"{name} {phase}"] = outcome
        self.offsets[name] = {"orders/0": (20 if outcome == COMMITTED else 10) + phase}
        return producer
