"""Transactions with five client libraries and Kafka's tools.

Every library runs one scenario, in which the group and the transactional id are both NAME. It copies two records
from NAME-in to both partitions of NAME-out, each in a transaction with its offset, and commits the first and aborts
the second. It then writes "zombie", is fenced by a producer that commits "successor", and reports "fenced" and
what a `read_committed` consumer sees.
"""

import confluent_kafka
import kafka
import pytest

from conftest import wait_for_leader
from harness import batches
from harness.tools import go_program, java_program
from harness.transactions import ABORT, COMMIT, READ_UNCOMMITTED, Producer
from harness.waiting import eventually
from harness.wire import create_topic, produce


def librdkafka_producer(bootstrap, name, **settings):
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "transactional.id": name, **settings})
    # Without this request the first record waits for a periodic metadata refresh.
    producer.list_topics(f"{name}-out", 60)
    producer.init_transactions(60)
    return producer


def librdkafka(bootstrap, name):
    def begin(producer, value):
        producer.begin_transaction()
        for partition in (0, 1):
            producer.produce(f"{name}-out", value, partition=partition)
        assert producer.flush(60) == 0

    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": name, "enable.auto.commit": False,
                                         "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50})
    consumer.subscribe([f"{name}-in"])
    producer = librdkafka_producer(bootstrap, name)
    for end in (producer.commit_transaction, producer.abort_transaction):
        begin(producer, consumer.poll(60).value())
        producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata(), 60)
        end(60)
    begin(producer, "zombie")
    successor = librdkafka_producer(bootstrap, name)
    with pytest.raises(confluent_kafka.KafkaException, match="_FENCED"):
        producer.commit_transaction(60)
    begin(successor, "successor")
    successor.commit_transaction(60)
    consumer.assign([confluent_kafka.TopicPartition(f"{name}-out", 0, 0)])
    seen = [consumer.poll(60).value().decode() for _ in range(2)]
    consumer.close()
    return ["fenced", *seen]


def kafka_python(bootstrap, name):
    def start():
        producer = kafka.KafkaProducer(bootstrap_servers=bootstrap, transactional_id=name)
        producer.init_transactions()
        return producer

    def begin(producer, value):
        producer.begin_transaction()
        for sent in [producer.send(f"{name}-out", value, partition=partition) for partition in (0, 1)]:
            sent.get(60)

    settings = {"bootstrap_servers": bootstrap, "enable_auto_commit": False, "auto_offset_reset": "earliest",
                "isolation_level": "read_committed", "consumer_timeout_ms": 60_000, "fetch_max_wait_ms": 50}
    consumer, producer = kafka.KafkaConsumer(f"{name}-in", group_id=name, **settings), start()
    for end in (producer.commit_transaction, producer.abort_transaction):
        record = next(consumer)
        begin(producer, record.value)
        offsets = {kafka.TopicPartition(record.topic, 0): kafka.OffsetAndMetadata(record.offset + 1, "", -1)}
        producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
        end()
    begin(producer, b"zombie")
    successor = start()
    with pytest.raises(kafka.errors.ProducerFencedError):
        producer.commit_transaction()
    begin(successor, b"successor")
    successor.commit_transaction()
    reader = kafka.KafkaConsumer(**settings)
    reader.assign([kafka.TopicPartition(f"{name}-out", 0)])
    seen = [next(reader).value.decode() for _ in range(2)]
    for item in (consumer, reader, producer, successor):
        item.close()
    return ["fenced", *seen]


def go(program):
    return lambda bootstrap, name: go_program(program, "transactions", "-bootstrap", bootstrap, "-topic", name, "-group", name).split()[:-1]


def java(group_protocol):
    return lambda bootstrap, name: java_program("TransactionProbe", bootstrap, name, group_protocol).split()


LIBRARIES = {
    "java-classic": java("classic"),
    "java-consumer": java("consumer"),
    "librdkafka": librdkafka,
    "franz-go": go("franz"),
    "sarama": go("saramaprobe"),
    "kafka-python": kafka_python,
}


@pytest.fixture
def output(wire, name):
    """Creates the topics of the scenario, and returns the name of the output topic."""
    for topic, partitions in [(f"{name}-in", 1), (f"{name}-out", 2)]:
        assert create_topic(wire, topic, partitions)["ErrorCode"] == 0
        wait_for_leader(wire, topic, 60)
    assert produce(wire, f"{name}-in", batches.batch([b"committed", b"aborted"]))["ErrorCode"] == 0
    return f"{name}-out"


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_client_commits_aborts_sends_offsets_and_is_fenced(bootstrap, client, name, output, library):
    assert LIBRARIES[library](bootstrap, name) == ["fenced", "committed", "successor"]
    eventually(lambda: client.describe(name)["TransactionState"] == "CompleteCommit", 60)
    for partition in (0, 1):
        assert client.read(output, partition) == ["committed", "successor"]
        assert client.read(output, partition, READ_UNCOMMITTED) == ["committed", "aborted", "zombie", "successor"]
    assert client.committed(name, f"{name}-in") == 1
    # The first marker has a bumped epoch only if the client used TV2.
    assert client.markers(output)[0] == (COMMIT, int(library.startswith(("java", "franz"))))


def test_librdkafka_cannot_commit_a_transaction_that_timed_out(bootstrap, client, name, output):
    producer = librdkafka_producer(bootstrap, name, **{"transaction.timeout.ms": 1000})
    producer.begin_transaction()
    producer.produce(output, "late", partition=0)
    producer.flush(60)
    # On a busy machine the record can expire in the client, which then never begins the transaction.
    described = client.describe(name)
    Producer(client, name).copy(id=described["ProducerId"], epoch=0).add((output, 0))
    eventually(lambda: client.describe(name)["TransactionState"] == "CompleteAbort", 60)
    with pytest.raises(confluent_kafka.KafkaException):
        producer.commit_transaction(60)
    assert client.read(output) == [] and client.is_stable(output)


def test_kafka_transactions_shows_and_terminates_a_transaction(client, tools, name, topic):
    def row(*arguments):
        header, *rows = (line.split() for line in tools("transactions", *arguments).splitlines())
        (found,) = (dict(zip(header, row)) for row in rows)
        assert found["ProducerId"] == str(producer.id)
        return found

    producer = client.producer(name)
    producer.write(topic, "a")
    assert row("list", "--transactional-id-pattern", name)["TransactionState"] == "Ongoing"
    assert row("describe", "--transactional-id", name)["TopicPartitions"] == f"{topic}-0"
    assert row("describe-producers", "--topic", topic, "--partition", 0)["CurrentTransactionStartOffset"] == "0"
    tools("transactions", "forceTerminateTransaction", "--transactionalId", name)
    eventually(lambda: client.markers(topic) == [(ABORT, 1)], 60)
    assert producer.produce(topic, "late") == "INVALID_PRODUCER_EPOCH"
