"""`ottla cluster health` names partitions that have a leader in the metadata and are not served all the same."""

import pytest
from test_cluster_incidents import ottla
from test_transactions_lifecycle import make_unreadable

from harness.disks import without_descriptors
from harness.transactions import STATE_TOPIC, Client
from harness.waiting import eventually
from harness.wire import call_private, create_topic

pytestmark = pytest.mark.ottla_only("Ottla's own command")

CLUSTER_ADMIN = 10005


def is_healthy(broker):
    """Whether a lone broker is healthy, and notes nothing but that it has no other broker to rely on."""
    status, text = ottla(broker, "cluster", "health")
    lines = sorted(line.split(":")[:2] for line in text.splitlines() if not line.startswith("  next: "))
    note = " the cluster would not survive the loss of broker 1, because there are too few brokers"
    return (status, lines) == (0, [["healthy"], ["note", note]])


def test_a_coordinator_that_cannot_load_its_partition(start_broker):
    broker = start_broker({"transaction.state.log.num.partitions": 1})
    with Client(broker.bootstrap) as client:
        client.producer("x")
    assert is_healthy(broker)
    broker.stop()
    make_unreadable(broker, STATE_TOPIC)
    broker.restart()
    status, text = ottla(broker, "cluster", "health")
    assert status == 1 and f"the transactions are not loaded: {STATE_TOPIC}-0" in text, text


def test_a_log_that_cannot_be_opened(start_broker):
    broker = start_broker()
    with broker.wire() as wire:
        wire.advertised()
        with without_descriptors(broker):
            create_topic(wire, "t")
            report = call_private(wire, CLUSTER_ADMIN, {"describe_broker": {}})["broker"]
    assert report["unserved_partitions"] == [["the log is offline", "t-0"]]
    eventually(lambda: is_healthy(broker))
