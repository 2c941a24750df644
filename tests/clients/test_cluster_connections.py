"""Clients that exhaust max.connections do not keep brokers from connecting to each other."""

import socket
from contextlib import ExitStack

import pytest

from harness.cluster import Cluster
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Kafka reserves connections only on a separate listener"), pytest.mark.timeout(180)]

LIMIT = 40


def test_a_follower_rejoins_while_idle_clients_hold_every_connection():
    with Cluster(3, {"max.connections": LIMIT}) as cluster, ExitStack() as held:
        cluster.create("t", 3)
        observer = held.enter_context(cluster.brokers[1].wire())

        def isr_sizes():
            topic = observer.call("Metadata", {"Topics": [{"Name": "t"}]}, 12)["Topics"][0]
            return {len(partition["IsrNodes"]) for partition in topic["Partitions"]}

        cluster.brokers[3].kill()
        eventually(lambda: isr_sizes() == {2}, 60)
        for number in (1, 2):
            for _ in range(3 * LIMIT):
                held.enter_context(socket.create_connection(("127.0.0.1", cluster.brokers[number].ports[0])))
            with pytest.raises((OSError, EOFError)), cluster.brokers[number].wire() as client:
                client.call("Metadata", {"Topics": []}, 12)

        cluster.brokers[3].start()
        eventually(lambda: isr_sizes() == {3}, 60)
