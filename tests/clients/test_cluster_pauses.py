"""A controller that stands still, and a cluster in which every broker is fenced."""

import signal
import time

import pytest
from confluent_kafka import Producer

from harness.cluster import Cluster
from harness.setups import BROKER, CONTROLLER, kraft, running
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("tests Ottla's own controller")


@pytest.mark.parametrize("size", [1, 3])
def test_a_pause_of_all_brokers_changes_no_leader(size):
    with Cluster(size, defaults={}) as cluster:
        cluster.create("t", size, size)
        before = cluster.partitions("t")
        for broker in cluster.brokers.values():
            broker.signal(signal.SIGSTOP)
        # The session timeout is 9 seconds.
        time.sleep(10)
        for broker in cluster.brokers.values():
            broker.signal(signal.SIGCONT)

        # A fencing would be in the metadata log before this topic.
        cluster.create("later", 1, size)
        assert cluster.partitions("t") == before


def deliver(producer):
    errors = []
    producer.produce("t", "value", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None]


@pytest.mark.own_security("has the listeners of Kafka's examples")
def test_librdkafka_continues_after_the_only_broker_was_fenced():
    controller, broker = nodes = kraft([CONTROLLER, BROKER])
    # The broker's heartbeats are too rare for its controller, so it is fenced between each two.
    controller.settings |= {"broker.session.timeout.ms": 2000, "broker.heartbeat.interval.ms": 300}
    broker.settings |= {"broker.heartbeat.interval.ms": 4000}
    with running(nodes):
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        deliver(producer)

        def metadata_without_leader():
            metadata = producer.list_topics("t", timeout=10)
            return metadata if metadata.topics["t"].partitions[0].leader == -1 else None

        # A fenced broker sends a heartbeat at once, so each fencing lasts only for milliseconds.
        assert list(eventually(metadata_without_leader, 60, pause=0).brokers) == [broker.node_id]
        deliver(producer)
