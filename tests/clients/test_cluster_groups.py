"""Groups keep their members and offsets while brokers arrive, stall, fail and lose replicas."""

import contextlib
import signal

import pytest

from harness.cluster import Cluster
from harness.waiting import eventually
from test_cluster_durability import create, kill, write
from test_groups_metrics import scrape
from test_groups_wire import code, commit, committed, find, heartbeat, is_ready, join, join_new, stable

pytestmark = [pytest.mark.ottla_only("Kafka needs settings for small clusters"), pytest.mark.timeout(300)]

OFFSETS = "__consumer_offsets"


def on_coordinator(cluster, call):
    """Repeats a request at the coordinator of group `g` until it succeeds; returns the answer."""

    def attempt():
        with cluster.anyone() as wire:
            found = wire.call("FindCoordinator", {"CoordinatorKeys": ["g"]}, 6)["Coordinators"][0]
        assert code(found) == "NONE"
        with cluster.brokers[found["NodeId"]].wire() as wire, contextlib.suppress(IndexError):
            answer = call(wire)
            assert code(answer) == "NONE", answer
            return answer

    return eventually(attempt, 60)


def offset_of(cluster):
    return on_coordinator(cluster, lambda wire: committed(wire, "g", "t"))["CommittedOffset"]


def in_sync(cluster):
    return {len(row["IsrNodes"]) for row in cluster.partitions(OFFSETS).values()}


@pytest.fixture
def cluster():
    """Broker 1 coordinates all groups. A stopped follower stays in the ISR for longer than any test takes."""
    with Cluster(settings={"broker.session.timeout.ms": 120_000, "replica.lag.time.max.ms": 120_000}) as item:
        create(item, [1, 2, 3], topic=OFFSETS)
        with item.brokers[1].wire() as wire:
            eventually(lambda: is_ready(wire, "g"), 30)
        yield item


@pytest.mark.parametrize("first", [1, 2, 3])
def test_with_only_addresses_set_offsets_are_replicated_whenever_the_brokers_start(first):
    with Cluster(first, defaults={}) as cluster:
        cluster.create("t", replication_factor=1)
        on_coordinator(cluster, lambda wire: commit(wire, "g", "t", 7))
        for number in range(first + 1, 4):
            cluster.add(number)
        eventually(lambda: in_sync(cluster) == {3}, 60)
        with cluster.anyone() as wire:
            asked = {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]}
            eventually(lambda: len(wire.call("DescribeQuorum", asked)["Topics"][0]["Partitions"][0]["CurrentVoters"]) == 3, 60)
            coordinator = wire.call("FindCoordinator", {"CoordinatorKeys": ["g"]}, 6)["Coordinators"][0]["NodeId"]
        kill(cluster, coordinator)
        assert offset_of(cluster) == 7


def test_a_topic_recreated_while_no_broker_coordinates_inherits_no_offset():
    with Cluster(settings={"offsets.topic.replication.factor": 1}) as cluster:
        create(cluster, [3], topic=OFFSETS)
        create(cluster, [1, 2])
        on_coordinator(cluster, lambda wire: commit(wire, "g", "t", 7))
        kill(cluster, 3)
        with cluster.anyone() as wire:
            assert code(wire.call("DeleteTopics", {"TopicNames": ["t"], "TimeoutMs": 30_000}, 5)["Responses"][0]) == "NONE"
        create(cluster, [1, 2])
        cluster.brokers[3].restart()
        assert offset_of(cluster) == -1


def test_joins_and_heartbeats_do_not_wait_for_a_stalled_follower(cluster):
    with cluster.brokers[1].wire() as wire:
        member = stable(wire, "g", session_ms=60_000)
        cluster.brokers[2 if cluster.controller() == 3 else 3].signal(signal.SIGSTOP)
        assert code(join_new(wire, "new")) == "NONE"
        assert heartbeat(wire, "g", member["MemberId"], member["GenerationId"]) == "NONE"


def test_moving_a_follower_away_does_not_reload_the_groups(cluster):
    cluster.add(4)
    with cluster.brokers[1].wire() as wire:
        pending = join(wire, "g", session_ms=120_000)["MemberId"]
        moved = [{"Name": OFFSETS, "Partitions": [{"PartitionIndex": 0, "Replicas": [1, 2, 4]}]}]
        wire.call("AlterPartitionReassignments", {"TimeoutMs": 30_000, "Topics": moved}, 0)
        eventually(lambda: cluster.partitions(OFFSETS)[0]["ReplicaNodes"] == [1, 2, 4], 60)
        assert (find(wire, "g"), code(join(wire, "g", pending))) == ("NONE", "NONE")


def test_lag_does_not_shrink_when_a_leader_fails(cluster):
    create(cluster, [2])
    write(cluster, 10)
    on_coordinator(cluster, lambda wire: commit(wire, "g", "t", 3))
    eventually(lambda: scrape(cluster.brokers[1]).get('ottla_group_lag{group="g"}') == "7", 30)
    cluster.brokers[2].kill()
    eventually(lambda: scrape(cluster.brokers[1])['ottla_group_lag_unknown_partitions{group="g"}'] == "1", 30)
    assert scrape(cluster.brokers[1])['ottla_group_lag{group="g"}'] == "7"
