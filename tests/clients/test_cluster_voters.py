"""Six brokers in three racks: where the voters are, and what may stop together."""

import collections
import json
import os
import signal

import pytest

from harness import batches
from harness.brokers import for_each
from harness.cluster import Cluster
from harness.tools import run
from harness.waiting import eventually
from harness.wire import alter_config, error_name, produce

pytestmark = [pytest.mark.ottla_only("Kafka has fixed voters and no restart permit"), pytest.mark.timeout(240)]

BROKER_RESOURCE = 4
RACKS = {"a": [1, 4], "b": [2, 5], "c": [3, 6]}
# With four brokers in one rack, five voters cannot survive its loss, but three can.
UNEVEN_RACKS = {"a": [1, 2, 3, 4], "b": [5], "c": [6]}


def in_racks(racks):
    cluster = Cluster(6)
    for rack, numbers in racks.items():
        for number in numbers:
            cluster.brokers[number].settings["broker.rack"] = rack
    return cluster


def votes(cluster):
    """The number of voters in each rack, from the most to the fewest."""
    racks = collections.Counter(cluster.brokers[number].settings["broker.rack"] for number in cluster.voters())
    return sorted(racks.values(), reverse=True)


def create(cluster, topic, *replica_sets):
    assignments = [{"PartitionIndex": index, "BrokerIds": replicas} for index, replicas in enumerate(replica_sets)]
    cluster.create(topic, -1, -1, assignments=assignments)


def accepts_writes(cluster, topic):
    for index, row in cluster.partitions(topic).items():
        if row["LeaderId"] not in cluster.running():
            return False
        with cluster.brokers[row["LeaderId"]].wire() as wire:
            if produce(wire, topic, batches.batch([b"x"]), index)["ErrorCode"]:
                return False
    return True


def restart(cluster, numbers):
    brokers = [cluster.brokers[number] for number in numbers]
    for_each(brokers, lambda broker: broker.launch())
    for_each(brokers, lambda broker: broker.wait_ready())
    eventually(lambda: cluster.is_whole("t"), 60)


def ottla(cluster, *arguments):
    """Returns the exit code and the output of an `ottla cluster` command."""
    running = ",".join(cluster.brokers[number].bootstrap for number in cluster.running())
    return run([os.environ["OTTLA_BIN"], "cluster", *arguments, "--bootstrap", running], check=False)


def holders(cluster):
    brokers = json.loads(ottla(cluster, "brokers", "-o", "json")[1])["brokers"]
    return sorted(broker["id"] for broker in brokers if broker["permit"])


@pytest.mark.parametrize(
    ("racks", "replica_sets", "expected"),
    [(RACKS, [[1, 2, 3], [5, 6, 4]], [2, 2, 1]), (UNEVEN_RACKS, [[1, 5, 6], [5, 6, 2], [6, 3, 5]], [1, 1, 1])],
    ids=["even", "uneven"],
)
def test_the_cluster_survives_the_loss_of_each_rack_in_turn(racks, replica_sets, expected):
    with in_racks(racks) as cluster:
        create(cluster, "t", *replica_sets)
        for lost in reversed(racks.values()):
            eventually(lambda: votes(cluster) == expected, 30)
            for number in lost:
                cluster.brokers[number].kill()
            eventually(lambda: accepts_writes(cluster, "t"), 60)
            restart(cluster, lost)


def test_the_voters_of_a_running_cluster_follow_a_change_of_racks():
    with in_racks({"a": range(1, 7)}) as cluster:
        create(cluster, "t", [1, 2, 3], [4, 5, 6])
        eventually(lambda: votes(cluster) == [5], 30)
        for number, rack, expected in [(5, "b", [4, 1]), (6, "c", [1, 1, 1]), (4, "b", [2, 2, 1])]:
            cluster.brokers[number].stop()
            cluster.brokers[number].settings["broker.rack"] = rack
            restart(cluster, [number])
            eventually(lambda expected=expected: votes(cluster) == expected, 30)


def test_the_brokers_of_a_rack_restart_together_if_the_setting_and_the_partitions_allow_it():
    with in_racks(RACKS) as cluster:
        create(cluster, "t", [1, 2, 3], [4, 5, 6])
        create(cluster, "twice-in-b", [2, 5, 3])
        eventually(lambda: votes(cluster) == [2, 2, 1], 30)
        assert ottla(cluster, "permit", "ask", "1")[0] == 0
        assert "broker 1 holds restart permit" in ottla(cluster, "permit", "ask", "4")[1]
        with cluster.anyone() as wire:
            answer = alter_config(wire, BROKER_RESOURCE, "", {"ottla.permit.same.rack": "true"})
        assert error_name(answer["ErrorCode"]) == "NONE"
        assert ottla(cluster, "permit", "ask", "4")[0] == 0
        assert "holds restart permit" in ottla(cluster, "permit", "ask", "2")[1]
        assert holders(cluster) == [1, 4]

        stopping = [cluster.brokers[number] for number in RACKS["a"]]
        for_each(stopping, lambda broker: broker.signal(signal.SIGTERM))
        for broker in stopping:
            assert broker.wait_exit() == 0
            assert "leaders handed over" in broker.output(1000)
            assert "STOPPING WITHOUT" not in broker.output(1000)
        eventually(lambda: accepts_writes(cluster, "t"), 60)
        restart(cluster, RACKS["a"])
        eventually(lambda: holders(cluster) == [], 30)

        assert ottla(cluster, "permit", "ask", "2")[0] == 0
        assert "twice-in-b-0 would have 1 in-sync replicas and needs 2" in ottla(cluster, "permit", "ask", "5")[1]
        assert "broker 2 holds restart permit" in ottla(cluster, "permit", "ask", "5", "--force")[1]
        assert holders(cluster) == [2]


def test_three_quorum_only_nodes_take_all_votes_and_a_broker_stands_in():
    cluster = in_racks(RACKS)
    try:
        for number, node in cluster.brokers.items():
            node.settings["ottla.quorum.only"] = str(number > 3).lower()
            node.launch()
        for_each(cluster.brokers.values(), lambda node: node.wait_ready())
        eventually(lambda: cluster.voters() == {4, 5, 6} and cluster.sees(1) == {1, 2, 3}, 60)
        with cluster.anyone() as wire:
            assert {row["BrokerId"] for row in wire.call("DescribeCluster", {}, 0)["Brokers"]} == {1, 2, 3}
        cluster.create("t", 6)
        assert {number for row in cluster.partitions("t").values() for number in row["ReplicaNodes"]} == {1, 2, 3}
        cluster.brokers[6].kill()
        eventually(lambda: cluster.voters() == {3, 4, 5} and accepts_writes(cluster, "t"), 60)
        cluster.brokers[6].start()
        eventually(lambda: cluster.voters() == {4, 5, 6}, 60)
    finally:
        cluster.destroy()
