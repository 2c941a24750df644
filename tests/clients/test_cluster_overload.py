"""Replication and the quorum make progress whatever clients do to the request budget."""

import contextlib
import struct

import pytest

from harness.cluster import Cluster
from harness.memory import Limited, flood
from test_cluster_durability import create, write

pytestmark = [pytest.mark.ottla_only("Kafka has no request budget by default"), pytest.mark.timeout(300)]


@pytest.fixture
def cluster():
    settings = {"queued.max.request.bytes": 2 << 20, "broker.session.timeout.ms": 30_000, "replica.lag.time.max.ms": 30_000}
    with Cluster(settings={**settings, "ottla.network.slow.sender.ms": 600_000}, make=Limited) as item:
        yield item


def test_five_times_the_budget_in_flight_fails_nothing_and_moves_no_leader(cluster):
    cluster.create("t", 3)
    before = cluster.partitions("t")
    assert {error for error, _ in flood(cluster, "t", 30, 2)} == {0}
    assert cluster.partitions("t") == before


def test_unfinished_requests_hold_up_no_producer(cluster):
    create(cluster, [1, 2, 3])
    with contextlib.ExitStack() as stack:
        for broker in cluster.brokers.values():
            for arrived in [0] * 40 + [40_000] * 4:
                stack.enter_context(broker.wire()).send_raw(struct.pack(">i", 7 << 20) + bytes(arrived))
        assert write(cluster) == 1
        assert {error for error, _ in flood(cluster, "t", 1, 1)} == {0}
