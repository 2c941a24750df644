"""A mirror topic is read-only until it stops, and then serves every client."""

import asyncio
import itertools

import aiokafka
import confluent_kafka
import kafka
import pytest

from harness import batches
from harness import partitions as at
from harness.brokers import Ottla
from harness.kafka_source import Source
from harness.mirror import Mirror, metric
from harness.tools import KafkaTools, go_program, kcat, run
from harness.transactions import COMMIT, Client, code
from harness.waiting import eventually
from harness.wire import create_topic

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")


@pytest.fixture
def source(start_source):
    cluster = start_source()
    cluster.create("t")
    return cluster


def test_a_topic_cannot_be_changed_until_it_is_promoted(source, start_mirror):
    def attempts():
        return {
            code(at.send(target, "t", batches.batch([b"local"]))),
            at.configure(target, "t", {"retention.ms": 3_600_000}),
            at.grow(target, "t", 2),
            at.delete_records(target, "t", 1),
        }

    at.write(source, "t", "abc")
    mirror = start_mirror(source, "t")
    target = mirror.target
    mirror.wait_copied("t")
    assert attempts() == {"POLICY_VIOLATION"}
    assert mirror.name in at.send(target, "t", batches.batch([b"local"]))["ErrorMessage"]
    mirror.promote("t")
    assert attempts() == {"NONE"}
    at.write(source, "t", "late")
    eventually(lambda: metric(target, "ottla_mirror_late_records") == 4, 60)
    assert at.text(target, "t") == "bclocal"


def test_a_client_cannot_create_a_topic_before_the_mirror_does(source, start_mirror):
    mirror = start_mirror(source, ".*")
    mirror.wait_copied("t")
    with mirror.target.anyone() as wire:
        source.create("explicit")
        assert code(create_topic(wire, "explicit")) in ("POLICY_VIOLATION", "TOPIC_ALREADY_EXISTS")
        source.create("automatic")
        wire.call("Metadata", Topics=[{"Name": "automatic"}], AllowAutoTopicCreation=True)
        assert code(create_topic(wire, "only-here")) == "NONE"
    for topic in ("explicit", "automatic"):
        at.write(source, topic, "abc")
        mirror.assert_equal(topic)


@pytest.mark.parametrize("end", [None, Ottla.kill, Ottla.stop], ids=["running", "killed", "stopped"])
def test_a_new_producer_with_a_mirrored_id_loses_nothing(source, start_mirror, end):
    def write(cluster, values):
        for sequence, value in enumerate(values):
            at.write(cluster, "t", value, producer=(0, 0, sequence))

    write(source, "abcde")
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    chained = start_mirror(mirror.target, "t")
    mirror.promote("t")
    # The second round consists of retries.
    for _ in range(2):
        if end:
            end(mirror.target.brokers[1])
            mirror.target.brokers[1].restart()
        write(mirror.target, "vwxyz")
        assert at.text(mirror.target, "t") == "abcdevwxyz"
    chained.assert_equal("t")


def test_an_open_transaction_delays_a_promotion_and_is_aborted_by_a_stop(source, start_mirror):
    mirror = start_mirror(source, "t")
    with Client(source.bootstrap) as old, Client(mirror.target.bootstrap) as new:
        at.write(source, "t", "a")
        producer = old.producer("open")
        producer.write("t", "hidden")
        at.write(source, "t", "b")
        mirror.wait_copied("t")
        mirror.promote("t", quiet_period_ms=0, wait=False)
        row = mirror.wait_for("t", lambda row: "open transaction at offset 1" in (row["waiting_for"] or ""))
        assert row["state"] == "DRAINING"
        assert code(at.send(mirror.target, "t", batches.batch([b"early"]), retry=False)) == "NOT_ENOUGH_REPLICAS"
        mirror.stop("t")
        assert mirror.partitions("t")[0]["aborted"] == [{"producer_id": producer.id, "first_offset": 1}]
        assert new.is_stable("t")
        assert new.read("t") == ["a", "b"]


def with_java(bootstrap, level, count):
    arguments = ["--topic", "t", "--from-beginning", "--isolation-level", level, "--max-messages", count]
    return KafkaTools(bootstrap)("console-consumer", *arguments).split()[-count:]


def with_librdkafka(bootstrap, level, count):
    settings = {"bootstrap.servers": bootstrap, "group.id": "g", "isolation.level": level, "check.crcs": True}
    consumer = confluent_kafka.Consumer(settings)
    consumer.assign([confluent_kafka.TopicPartition("t", 0, 0)])
    found = consumer.consume(count, 60)
    consumer.close()
    return [message.value().decode() for message in found]


def with_kcat(bootstrap, level, _):
    return kcat(bootstrap, "-C", "-t", "t", "-e", "-X", f"isolation.level={level}").split()


def with_kafka_python(bootstrap, level, count):
    consumer = kafka.KafkaConsumer(
        "t", bootstrap_servers=bootstrap, isolation_level=level, auto_offset_reset="earliest"
    )
    found = [record.value.decode() for record in itertools.islice(consumer, count)]
    consumer.close()
    return found


def with_aiokafka(bootstrap, level, count):
    async def read():
        options = {"bootstrap_servers": bootstrap, "isolation_level": level, "auto_offset_reset": "earliest"}
        async with aiokafka.AIOKafkaConsumer("t", **options) as consumer:
            return [(await consumer.getone()).value.decode() for _ in range(count)]

    return asyncio.run(read())


def with_franz(bootstrap, level, count):
    return go_program("readprobe", "franz", bootstrap, "t", level, count).split()


def with_sarama(bootstrap, level, count):
    return go_program("readprobe", "sarama", bootstrap, "t", level, count).split()


def with_ottla(bootstrap, level, count):
    arguments = ["--from-beginning", "--max-messages", count, *(["--committed"] if level == "read_committed" else [])]
    return run([Ottla.binary(), "consume", "t", "-b", bootstrap, *arguments]).split()


@pytest.fixture(scope="module")
def stopped():
    """A cluster with transactions on both sides of a stop."""
    with Source("ottla") as source, Source("ottla") as target:
        source.create("t")
        mirror = Mirror(target, source).create().start("t")
        with Client(source.bootstrap) as old, Client(target.bootstrap) as new:
            at.write(source, "t", ["before"])
            old.producer("id").write("t", "aborted")
            mirror.wait_copied("t")
            mirror.stop("t")
            producer = new.producer("id")
            producer.write("t", "after")
            producer.finish(COMMIT)
        yield target


@pytest.mark.parametrize(
    "read",
    [with_java, with_librdkafka, with_kcat, with_kafka_python, with_aiokafka, with_franz, with_sarama, with_ottla],
)
def test_every_client_reads_across_a_stop(stopped, read):
    assert read(stopped.bootstrap, "read_uncommitted", 3) == ["before", "aborted", "after"]
    assert read(stopped.bootstrap, "read_committed", 2) == ["before", "after"]
