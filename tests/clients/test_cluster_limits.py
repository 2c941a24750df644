"""A broker whose clock is wrong."""

import pytest
from test_cluster_durability import create, kill, on_leader, write
from test_retention_arrival import wait_for_retention
from world import clock

from harness.cluster import Cluster
from harness.wire import list_offset

pytestmark = pytest.mark.ottla_only("the clock of a broker")

EIGHT_DAYS_SECONDS = 8 * 24 * 3600


def test_a_follower_whose_clock_runs_ahead_keeps_its_records(tmp_path):
    def start_offset():
        return on_leader(cluster, lambda wire: list_offset(wire, "t", -2))["Offset"]

    cluster = Cluster(3, {"log.retention.check.interval.ms": 50})
    follower, wrong = cluster.brokers[2], clock.Clock(clock.build(tmp_path), tmp_path / "clock")
    follower.environment |= wrong.environment()
    with cluster:
        create(cluster, [1, 2, 3])
        write(cluster, 5)
        wrong.set(EIGHT_DAYS_SECONDS)
        wait_for_retention(cluster, 2)
        wrong.set(0)
        assert cluster.is_whole("t") and start_offset() == 0
        kill(cluster, 1)
        assert (start_offset(), cluster.leader("t")) == (0, 2)
