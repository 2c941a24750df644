"""Clients that exhaust max.connections shut out neither brokers nor administrators."""

import socket
from contextlib import ExitStack

import pytest

from harness.cli import Shell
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


def test_the_health_check_names_the_limit_while_clients_and_its_imitators_hold_every_connection(tmp_path):
    with Cluster(3, {"max.connections": LIMIT}) as cluster, ExitStack() as held:
        broker = cluster.brokers[1]
        imitators = []
        for _ in range(3 * LIMIT):
            imitators.append(held.enter_context(broker.wire(client_id="ottla-operator")))
            imitators[-1].call("Metadata", {"Topics": []}, 12)
        assert imitators[LIMIT].is_closed_within(30)
        imitators[0].call("Metadata", {"Topics": []}, 12)
        findings = Shell(tmp_path, broker.bootstrap)("! ottla cluster health")
        assert b"has reached its limit for max_connections" in findings and b"raise max.connections" in findings
