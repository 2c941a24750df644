"""librdkafka's transactions continue after the coordinator of their group has left the cluster."""

import signal
import threading

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from test_cluster_isolation import key_at

from harness.cluster import Cluster
from harness.transactions import COMMIT, GROUP_KEY, TRANSACTION_KEY, TV1, Client, code
from harness.waiting import eventually
from harness.wire import Closed

pytestmark = [pytest.mark.ottla_only("on Kafka, such a producer stalls"), pytest.mark.timeout(180)]

SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}


@pytest.fixture
def cluster():
    with Cluster(settings=SETTINGS) as item:
        item.create("t", 3)
        yield item


def remove(cluster, number, stop_signal):
    cluster.brokers[number].signal(stop_signal)
    cluster.brokers[number].process.wait(60)
    cluster.wait_unlisted(number)


@pytest.mark.parametrize("stop_signal", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_librdkafka_finds_the_successor_of_a_coordinator_that_left_between_transactions(cluster, stop_signal):
    group, transactional_id = key_at(cluster, 1, GROUP_KEY), key_at(cluster, 2, TRANSACTION_KEY)
    bootstrap = cluster.brokers[2].bootstrap
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    metadata = consumer.consumer_group_metadata()
    consumer.close()
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": transactional_id})
    producer.init_transactions(60)

    def copy(offset):
        producer.begin_transaction()
        # A connection that opened later would end the stall by chance.
        for partition in range(3):
            producer.produce("t", b"value", partition=partition)
        assert producer.flush(60) == 0
        producer.send_offsets_to_transaction([TopicPartition("t", 0, offset)], metadata, 60)
        producer.commit_transaction(60)

    copy(1)
    remove(cluster, 1, stop_signal)
    eventually(lambda: 1 not in producer.list_topics("t", 10).brokers, 30)
    # A stalled call ignores its timeout, and would block the test.
    copier = threading.Thread(target=copy, args=[2], daemon=True)
    copier.start()
    with Client(bootstrap) as client:
        eventually(lambda: client.committed(group, "t") == 2, 30)
    copier.join()


def test_only_librdkafka_is_disconnected_and_only_once_and_its_transaction_commits(cluster):
    group = key_at(cluster, 1, GROUP_KEY)
    ids = [key_at(cluster, 2, TRANSACTION_KEY, prefix) for prefix in ("java", "finished", "stalled", "later")]
    remove(cluster, 1, signal.SIGTERM)
    coordinator = cluster.brokers[2]

    def add_offsets(producer, software="librdkafka"):
        wire = coordinator.wire(timeout=30)
        wire.call("ApiVersions", version=3, ClientSoftwareName=software, ClientSoftwareVersion="1")
        assert code(wire.call("AddOffsetsToTxn", producer.identity | {"GroupId": group}, 3)) == "NONE"
        return wire

    def commit(wire, producer):
        return code(wire.call("EndTxn", producer.identity | {"Committed": COMMIT}, 3))

    def wait_closed(wire):
        with wire, pytest.raises(Closed):
            wire.read_frame()

    with Client(coordinator.bootstrap) as client:
        java, finished, stalled, later = (client.producer(name, TV1) for name in ids)
        with add_offsets(java, "apache-kafka-java") as java_wire, add_offsets(finished) as finished_wire:
            assert commit(finished_wire, finished) == "NONE"
            wait_closed(add_offsets(stalled))
            assert stalled.commit_offset(group, "t", 7) == "NONE"
            with add_offsets(stalled) as second_wire:
                # Each other connection has been silent for longer than this one.
                wait_closed(add_offsets(later))
                assert commit(second_wire, stalled) == "NONE"
            assert commit(java_wire, java) == "NONE"
            assert commit(finished_wire, finished) == "NONE"
        assert eventually(lambda: client.committed(group, "t") == 7)
