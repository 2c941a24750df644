"""Backlogs and copies beside live records."""

import contextlib
from pathlib import Path

import pytest
from test_cluster_slow_disks import create_on, write

from harness import batches
from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import create_topic, fetch, produce

pytestmark = pytest.mark.ottla_only("the threads and streams are Ottla's own")

BATCH_BYTES = 400_000
BATCHES = 40
SETTINGS = {"ottla.scrub.enable": "false", "ottla.worker.threads": 2}


def thread_names(broker):
    names = set()
    for path in Path(f"/proc/{broker.pid}/task").glob("*/comm"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            names.add(path.read_text().strip())
    return names


def read_bytes(broker):
    """Counts `read` and `sendfile`."""
    return int(Path(f"/proc/{broker.pid}/io").read_text().split()[1])


def fill(wire, topic):
    for number in range(BATCHES):
        assert produce(wire, topic, batches.batch([bytes([number]) * BATCH_BYTES]))["ErrorCode"] == 0


@pytest.mark.parametrize("threads", [1, 2, 16])
def test_a_backlog_beside_producers_arrives_whole_from_the_bulk_threads(start_broker, threads):
    broker = start_broker(SETTINGS | {"ottla.worker.threads": threads})
    with broker.wire() as wire:
        for topic in ("old", "live"):
            assert create_topic(wire, topic)["ErrorCode"] == 0
        fill(wire, "old")
        for _ in range(2):
            assert fetch(wire, "old", BATCHES - 1)["Records"]
        assert "ottla-bulk" not in thread_names(broker)
        received = b""
        for offset in range(BATCHES):
            assert write(broker, "live") == "NONE"
            received += fetch(wire, "old", offset, partition_max_bytes=1)["Records"]
    assert received == broker.segments("old")[0].read_bytes()
    assert ("ottla-bulk" in thread_names(broker)) == (threads > 1)


def test_a_copy_beside_producers_makes_the_leader_verify_and_send_each_byte_once():
    with Cluster(2, SETTINGS) as cluster, cluster.brokers[1].wire() as wire:
        leader, follower = cluster.brokers.values()
        create_on(cluster, "live", [1, 2])
        create_on(cluster, "old", [1])
        fill(wire, "old")
        before = read_bytes(leader)
        moves = [{"Name": "old", "Partitions": [{"PartitionIndex": 0, "Replicas": [1, 2]}]}]
        assert wire.call("AlterPartitionReassignments", {"Topics": moves, "TimeoutMs": 30_000})["ErrorCode"] == 0
        eventually(lambda: write(leader, "live") == "NONE" and len(cluster.partitions("old")[0]["IsrNodes"]) == 2, 60)
        assert read_bytes(leader) - before == pytest.approx(2 * BATCHES * BATCH_BYTES, rel=0.1)
        assert follower.segments("old")[0].read_bytes() == leader.segments("old")[0].read_bytes()
