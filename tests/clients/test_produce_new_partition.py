"""The first batches of an idempotent producer in a partition that has never held a record."""

import time

import pytest
from confluent_kafka import Producer
from test_produce import code, init_producer

from conftest import wait_for_leader
from harness import batches
from harness.waiting import eventually
from harness.wire import create_topic, produce


@pytest.mark.ottla_only("Kafka 4.3 accepts any first sequence (KAFKA-15591)")
def test_a_second_batch_cannot_overtake_one_that_arrived_before_the_partition_existed(wire, client, name):
    producer = init_producer(wire)

    def send(sequence):
        return code(produce(wire, name, batches.batch([b"%d" % sequence], producer=(*producer, sequence))))

    assert send(0) == "UNKNOWN_TOPIC_OR_PARTITION"
    create_topic(wire, name)
    wait_for_leader(wire, name)
    assert [send(sequence) for sequence in (1, 0, 1)] == ["NOT_LEADER_OR_FOLLOWER", "NONE", "NONE"]
    assert client.read(name) == ["0", "1"]


@pytest.mark.ottla_only("Kafka 4.3 accepts any first sequence (KAFKA-15591)")
def test_a_continued_sequence_waits_once_for_all_partitions_of_a_new_topic(wire, name):
    producer = init_producer(wire)

    def send(partition):
        return code(produce(wire, name, batches.batch([b"v"], producer=(*producer, 7)), partition))

    create_topic(wire, name, 4)
    wait_for_leader(wire, name)
    assert send(0) == "NOT_LEADER_OR_FOLLOWER"
    eventually(lambda: send(0) == "NONE")
    # The partitions got their leader one after another.
    time.sleep(1)
    assert [send(partition) for partition in (1, 2, 3)] == ["NONE"] * 3


@pytest.mark.long
def test_librdkafka_continues_its_sequence_in_a_topic_that_was_created_again(bootstrap, wire, client, topic):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    producer.produce(topic, b"before")
    assert producer.flush(60) == 0
    wire.call("DeleteTopics", {"TopicNames": [topic], "TimeoutMs": 15_000}, 5)
    eventually(lambda: code(create_topic(wire, topic)) == "NONE")
    wait_for_leader(wire, topic)
    producer.produce(topic, b"after")
    assert producer.flush(60) == 0
    assert client.read(topic) == ["after"]
