"""A follower replicates over several connections to one leader, and moves partitions between them under load."""

import contextlib
import functools
import socket
import struct
import threading

import pytest

from harness import batches
from harness.distance import DistantCluster
from harness.waiting import eventually
from harness.wire import alter_config, create_topic, error_name, produce, topic_id
from ledger import LedgerProducer, verify

pytestmark = [
    pytest.mark.ottla_only("Kafka has one kind of fetcher"),
    pytest.mark.own_security("the brokers reach each other through proxies"),
    pytest.mark.timeout(240),
]

TOPIC = 2
BROKER = 4
FETCH = struct.pack(">hh", 1, 17)
PATIENT = {"replica.lag.time.max.ms": 600_000, "broker.session.timeout.ms": 600_000}


class Streams:
    """Watches the fetches that pass a proxy, and can hold those that name a topic."""

    def __init__(self, proxy):
        self.open = set()
        self.held_topic = None
        self.is_holding = threading.Event()
        self.is_released = threading.Event()
        proxy._forward = self.forward

    def forward(self, source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if data[4:8] == FETCH and b"-fetcher" in data[:40]:
                    self.open.add(source)
                    if self.held_topic and self.held_topic in data:
                        self.is_holding.set()
                        self.is_released.wait()
                sink.sendall(data)
        self.open.discard(source)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def create(cluster, topic, replicas, partitions=1, configs=None):
    assignments = [{"PartitionIndex": index, "BrokerIds": replicas} for index in range(partitions)]
    cluster.create(topic, -1, -1, configs, assignments=assignments)


def write(wire, topic, **options):
    return produce(wire, topic, batches.batch([b"record"]), **options)["ErrorCode"]


def test_the_number_of_streams_follows_the_settings_and_no_record_is_lost():
    cluster = DistantCluster(PATIENT)
    streams = Streams(cluster.proxies[1])
    with cluster, cluster.brokers[1].wire() as wire:
        # At the end, the follower must be able to commit its last record alone.
        create(cluster, "ledger", [1, 2], 12, {"min.insync.replicas": 1})
        create(cluster, "other", [1, 2])
        ledger = LedgerProducer(cluster.bootstrap, "ledger", 12, size=100, pause=0.005).start()
        eventually(lambda: len(streams.open) == 1, 60)
        for kind, name, change, expected in [
            (BROKER, "", {"num.replica.fetchers": 3}, 3),
            (TOPIC, "ledger", {"flush.messages": 1000}, 4),
            (BROKER, "", {"num.replica.fetchers": None}, 2),
            (TOPIC, "ledger", {"flush.messages": None}, 1),
        ]:
            assert alter_config(wire, kind, name, change)["ErrorCode"] == 0
            eventually(lambda expected=expected: len(streams.open) == expected, 60)
            count = ledger.acknowledged_count + 50
            eventually(lambda count=count: ledger.acknowledged_count > count, 60)
        assert (ledger.finish(), ledger.failed) == (0, [])
        cluster.brokers[1].stop()
        eventually(lambda: {row["LeaderId"] for row in cluster.partitions("ledger", 2).values()} == {2}, 60)
        verdict = verify(lambda _: cluster.brokers[2].wire(), ledger)
        assert verdict.is_clean and verdict.stored == ledger.sent, verdict


def test_live_records_do_not_wait_for_a_copy():
    cluster = DistantCluster(PATIENT)
    streams = Streams(cluster.proxies[1])
    with cluster, cluster.brokers[1].wire() as wire:
        create(cluster, "live", [1, 2])
        create(cluster, "moved", [1])
        assert write(wire, "moved") == 0
        streams.held_topic = topic_id(wire, "moved").bytes
        moves = [{"Name": "moved", "Partitions": [{"PartitionIndex": 0, "Replicas": [1, 2]}]}]
        assert wire.call("AlterPartitionReassignments", {"Topics": moves, "TimeoutMs": 30_000})["ErrorCode"] == 0
        assert streams.is_holding.wait(60)
        assert [write(wire, "live") for _ in range(10)] == [0] * 10
        assert cluster.partitions("moved")[0]["IsrNodes"] == [1]
        streams.is_released.set()
        eventually(lambda: len(cluster.partitions("moved")[0]["IsrNodes"]) == 2 and len(streams.open) == 1, 60)
        assert write(wire, "moved") == 0


def test_live_records_do_not_wait_for_the_sync_of_another_topic():
    cluster = DistantCluster(PATIENT)
    streams = Streams(cluster.proxies[1])
    with cluster, cluster.brokers[1].wire() as wire:
        create(cluster, "live", [1, 2], configs={"flush.messages": 1000})
        create(cluster, "synced", [1, 2])
        assert write(wire, "synced") == 0
        # The fetch that follows a sync acknowledges it, so the leader cannot tell a held fetch from a slow sync.
        streams.held_topic = topic_id(wire, "synced").bytes
        assert error_name(write(wire, "synced", timeout_ms=100)) == "REQUEST_TIMED_OUT"
        assert streams.is_holding.wait(60)
        assert [write(wire, "live") for _ in range(10)] == [0] * 10
        streams.is_released.set()
        assert write(wire, "synced") == 0


def test_a_broker_returns_although_a_proxy_discards_what_its_open_connections_carry():
    cluster = DistantCluster({"broker.session.timeout.ms": 3_000, "broker.heartbeat.interval.ms": 500})
    opened = {number: [] for number in cluster.brokers}
    discarding = set()

    def forward(number, source, sink):
        opened[number].append(source)
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if source not in discarding:
                    sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)

    for number, proxy in cluster.proxies.items():
        proxy._forward = functools.partial(forward, number)
    with cluster:
        with cluster.anyone() as wire:
            asked = [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]
            controller = wire.call("DescribeQuorum", Topics=asked)["Topics"][0]["Partitions"][0]["LeaderId"]
        victim = controller % 3 + 1
        discarding.update(opened[victim])
        with cluster.brokers[controller].wire() as wire:
            assert create_topic(wire, "late", replication_factor=3)["ErrorCode"] == 0
        eventually((cluster.brokers[victim].data_dirs[0] / "late-0").exists, 40)
        eventually(lambda: cluster.is_whole("late"), 40)
