"""A partition whose replication has stalled delays only its own transactions."""

import signal

import pytest
from test_cluster_durability import create
from test_cluster_incidents import metric
from test_cluster_isolation import key_at, roles

from harness.cluster import Cluster
from harness.transactions import COMMIT, TRANSACTION_KEY, TV1, TV2, Client, code
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka sends the markers for one broker in one queue")

SETTINGS = {
    "broker.session.timeout.ms": 600_000,
    "replica.lag.time.max.ms": 600_000,
    "transaction.state.log.num.partitions": 3,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
}


def test_markers_that_await_a_frozen_follower_are_written_once_and_overtaken_by_others():
    with Cluster(settings=SETTINGS) as cluster:
        leader, other, frozen = roles(cluster)
        create(cluster, [leader, other], topic="healthy")
        create(cluster, [leader, frozen], topic="stalled")
        with Client(cluster.brokers[leader].bootstrap) as client:
            # The leader gets the markers of its own coordinator by a call, and the others by a request.
            kinds = [(number, protocol) for protocol in (TV1, TV2) * 3 for number in (leader, other)]
            local, remote, *stalled = [
                client.producer(key_at(cluster, number, TRANSACTION_KEY, f"id{index}"), protocol)
                for index, (number, protocol) in enumerate(kinds)
            ]
            for producer in stalled:
                producer.write("stalled", "x")
            cluster.brokers[frozen].signal(signal.SIGSTOP)
            assert {producer.end(COMMIT) for producer in stalled} == {"NONE"}
            for producer in [local, remote] * 5:
                producer.write("healthy", "x")
                producer.finish(COMMIT)
            assert {producer.describe()["TransactionState"] for producer in stalled} == {"PrepareCommit"}
            cluster.brokers[frozen].signal(signal.SIGCONT)
            for producer in stalled:
                producer.wait_for("CompleteCommit")
            assert len(client.markers("stalled")) == len(client.read("stalled")) == len(stalled)


def test_a_stalled_coordinator_responds_early_to_a_leader_which_asks_again():
    settings = {**SETTINGS, "transaction.state.log.replication.factor": 3}
    with Cluster(settings=settings) as cluster:
        leader, coordinator, frozen = roles(cluster)
        create(cluster, [leader, coordinator])
        with Client(cluster.brokers[leader].bootstrap) as client, cluster.brokers[leader].wire() as wire:
            producer = client.producer(key_at(cluster, coordinator, TRANSACTION_KEY))
            cluster.brokers[frozen].signal(signal.SIGSTOP)
            pending = wire.send("Produce", producer.produce_request("t", "x"), TV2.produce)
            series = 'ottla_request_errors_total{api="AddPartitionsToTxn",error="REQUEST_TIMED_OUT"}'
            eventually(lambda: metric(cluster.brokers[coordinator], series) >= 2)
            cluster.brokers[frozen].signal(signal.SIGCONT)
            assert code(wire.receive(pending)["Responses"][0]["PartitionResponses"][0]) == "NONE"
