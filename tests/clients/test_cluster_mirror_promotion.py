"""Every replica forgets the source's producers at the same place, although the log does not mark it."""

import pytest
from test_mirror_promotion import assert_holds_only, write

from harness import partitions as at
from harness.transactions import code
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")


@pytest.fixture
def source(start_source):
    cluster = start_source()
    cluster.create("t")
    write(cluster, "a")
    return cluster


def test_a_follower_that_missed_the_last_records_and_the_promotion_can_lead(source, start_mirror):
    mirror = start_mirror(source, "t", size=3)
    target = mirror.target
    mirror.wait_copied("t")
    target.brokers[3].stop()
    write(source, "abc")
    mirror.promote("t")
    write(target, "x")
    target.brokers[3].restart()
    at.elect(target, "t", 3)
    # The first batch is a retry, and the second has the sequence of a copied one.
    write(target, "xy")
    assert_holds_only(target, "abcxy")


def test_a_replica_that_is_assigned_after_the_promotion_can_lead(source, start_mirror):
    write(source, "abc")
    mirror = start_mirror(source, "t", size=2, settings={"replication.factor": 1})
    target = mirror.target
    mirror.promote("t")
    write(target, "x")
    other = 3 - target.leader("t")
    with target.anyone() as wire:
        topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": [other]}]}]
        assert code(wire.call("AlterPartitionReassignments", Topics=topics)["Responses"][0]["Partitions"][0]) == "NONE"
    eventually(lambda: target.partitions("t")[0]["ReplicaNodes"] == [other], 60)
    write(target, "xy")
    assert_holds_only(target, "abcxy")
