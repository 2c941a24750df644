"""Consumers that set only an address and a group, and must read each record once although they keep restarting."""

import contextlib

from confluent_kafka import Consumer, TopicPartition

from ..tools import KafkaTools
from ..waiting import eventually
from . import topics
from .application import Application
from .servers import DEADLINE_SECONDS

TOPIC = "orders"
PARTITIONS = range(6)
FED_PER_PARTITION = 200
READ_BEFORE_A_RESTART = 10
SILENCE_SECONDS = 60


def _connect(address, group):
    return contextlib.closing(Consumer({"bootstrap.servers": address, "group.id": group}))


def _has_fetched_every_partition(consumer):
    cached = [consumer.get_watermark_offsets(partition, cached=True) for partition in consumer.assignment()]
    return all(high_watermark > 0 for _, high_watermark in cached)


def read_with_librdkafka(address, group, count):
    values = []
    with _connect(address, group) as consumer:
        consumer.subscribe([TOPIC])
        while len(values) < count and (message := consumer.poll(SILENCE_SECONDS)) is not None:
            assert not message.error(), message.error()
            values.append(message.value().decode())
        # When librdkafka closes, it can commit past unread records if it has fetched a marker behind them.
        eventually(lambda: _has_fetched_every_partition(consumer), DEADLINE_SECONDS)
    return values


def read_with_java(address, group, count):
    arguments = ["--topic", TOPIC, "--group", group, "--max-messages", count, "--timeout-ms", SILENCE_SECONDS * 1000]
    return KafkaTools(address)("console-consumer", *arguments, timeout=DEADLINE_SECONDS).split()


READER_OF_GROUP = {"billing": read_with_librdkafka, "shipping": read_with_java}


class Consumers(Application):
    """The groups and the producer of their topic. A value is `PARTITION:NUMBER`."""

    topics = (TOPIC,)

    def __init__(self):
        self.producer_address = None
        self.consumer_address = None
        self.ledger = {partition: [] for partition in PARTITIONS}
        self.consumed = {group: [] for group in READER_OF_GROUP}

    def deploy(self, cluster):
        cluster.create(TOPIC, len(PARTITIONS))
        # By default, a group without offsets would begin at the end.
        beginning = [TopicPartition(TOPIC, partition, 0) for partition in PARTITIONS]
        for group in READER_OF_GROUP:
            with _connect(cluster.bootstrap, group) as consumer:
                consumer.commit(offsets=beginning, asynchronous=False)
        self.producer_address = self.consumer_address = cluster.bootstrap

    def move_groups(self, address):
        """Restarts each group at `address` right after a commit in the old cluster, where the producer stays."""
        for group in READER_OF_GROUP:
            self._read(self.consumer_address, group, READ_BEFORE_A_RESTART)
            self._read(address, group, READ_BEFORE_A_RESTART)
        self.consumer_address = address

    def start(self, address):
        self.producer_address = self.consumer_address = address
        for group in READER_OF_GROUP:
            self._read(address, group, READ_BEFORE_A_RESTART)

    def stop(self):
        """Each client has already closed after its last read or write."""

    def feed(self):
        added = {}
        for partition, values in self.ledger.items():
            added[partition] = [f"{partition}:{len(values) + index}" for index in range(FED_PER_PARTITION)]
            values.extend(added[partition])
        topics.produce(self.producer_address, TOPIC, added)

    def _read(self, address, group, count):
        """Starts a consumer, and closes it after `count` records."""
        values = READER_OF_GROUP[group](address, group, count)
        assert len(values) == count, f"{group} has received only {len(values)} of {count} waiting records"
        self.consumed[group] += values

    def verify(self):
        produced = sum(map(len, self.ledger.values()))
        for group, consumed in self.consumed.items():
            self._read(self.consumer_address, group, produced - len(consumed))
            for partition, values in self.ledger.items():
                assert [value for value in consumed if value.startswith(f"{partition}:")] == values, group
