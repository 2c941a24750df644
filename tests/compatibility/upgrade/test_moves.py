"""The CLI moves replicas at every stage of an upgrade."""

import functools

from builds import TOPIC, BrokerOfBuild

from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.tools import run
from harness.waiting import eventually
from harness.wire import describe_config


def test_replicas_move_before_and_after_the_upgrade(released):
    with Cluster(3, {}, functools.partial(BrokerOfBuild, released)) as cluster:

        def ottla(words, check=True):
            return run([Ottla.binary(), *words.split(), "--bootstrap", cluster.bootstrap], check=check)

        def move(topic):
            cluster.create(topic, -1, -1, assignments=[{"PartitionIndex": n, "BrokerIds": [1]} for n in range(3)])
            ottla(f"cluster rebalance --topic {topic} --execute --throttle 1000000")
            eventually(lambda: {row["LeaderId"] for row in cluster.partitions(topic).values()} == {1, 2, 3})
            assert "3 partitions changed" in ottla(f"topic alter {topic} --replication-factor 3")
            with cluster.anyone() as wire:
                assert not describe_config(wire, TOPIC, topic)[1]["leader.replication.throttled.replicas"]["Value"]
            ottla("cluster moves --cancel")
            return ottla("cluster plans", check=False)[1]

        # Each call completes two plans.
        assert move("released").count("completed") == 2
        for broker in cluster.brokers.values():
            broker.stop(120)
            broker.executable = Ottla.binary()
            broker.restart()
            eventually(lambda: cluster.is_whole("released"), 60)
        assert move("upgraded").count("completed") == 4
