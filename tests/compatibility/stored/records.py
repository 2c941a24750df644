"""Writes records and notes their acknowledgements, and reads them back with librdkafka."""

import functools
from collections.abc import Iterable
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from harness import batches, transactions
from harness.transactions import Client, Protocol

# A record has the fields offset, timestamp, key, value and headers, and may name its `transaction`.
Record = dict[str, Any]
# The records of each partition, by names such as `orders/0`.
Logs = dict[str, list[Record]]
COMMITTED, ABORTED, OPEN = "committed", "aborted", "open"
TRANSACTION_TIMEOUT_MS = 900_000


def split(name: str) -> tuple[str, int]:
    topic, index = name.split("/")
    return topic, int(index)


def record(timestamp: int, key: str | None, value: str | None, headers: Iterable[Any] = ()) -> Record:
    return {"timestamp": timestamp, "key": key, "value": value, "headers": [list(pair) for pair in headers]}


def _text(data: bytes | None) -> str | None:
    return None if data is None else data.decode()


class Writer:
    """An idempotent librdkafka producer that adds each acknowledged record to `logs`."""

    def __init__(self, bootstrap: str, logs: Logs, settings: dict[str, Any] | None = None) -> None:
        own = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 1000, "log_level": 0}
        self.logs, self.producer = logs, Producer(own | (settings or {}))

    def write(self, name: str, records: list[Record]) -> None:
        self.write_all({name: records})

    def write_all(self, batches_by_name: Logs, **notes: str) -> None:
        """Sends the batches and waits for the acknowledgements, which have the offsets and the stored timestamps."""
        reports: list[Any] = []
        for name, records in batches_by_name.items():
            topic, index = split(name)
            # Without known partitions, librdkafka would look the topic up only after a second.
            self.producer.list_topics(topic, 30)
            for row in records:
                fields = {**row, "headers": [tuple(pair) for pair in row["headers"]]}
                report = functools.partial(lambda *parts: reports.append(parts), name, row)
                self.producer.produce(topic, partition=index, on_delivery=report, **fields)
        assert self.producer.flush(60) == 0
        for name, row, error, message in reports:
            assert error is None, error
            stored = {"offset": message.offset(), "timestamp": message.timestamp()[1]}
            self.logs.setdefault(name, []).append(row | stored | notes)


class RawProducer(transactions.Producer):
    """A transactional producer of either protocol, whose records have the given timestamp."""

    def __init__(self, client: Client, transactional_id: str, protocol: Protocol, timestamp: int) -> None:
        super().__init__(client, transactional_id, protocol, TRANSACTION_TIMEOUT_MS)
        self.timestamp = timestamp

    def produce_request(
        self, topic: str, value: str, partition: int = 0, sequence: int = 0, attributes: int = batches.TRANSACTIONAL
    ) -> Any:
        request = super().produce_request(topic, value, partition, sequence, attributes)
        options = {"producer": (self.id, self.epoch, sequence), "attributes": attributes}
        batch = batches.batch([value.encode()], timestamps=[self.timestamp], **options)
        request["TopicData"][0]["PartitionData"][0]["Records"] = batch
        return request

    def append(self, logs: Logs, name: str, transaction: str) -> None:
        """Writes one record and adds it to `logs`. No other producer may write to the partition meanwhile."""
        topic, index = split(name)
        self.write(topic, transaction, index)
        stored = {"offset": self.client.end_offset(topic, index) - 1, "transaction": transaction}
        logs.setdefault(name, []).append(record(self.timestamp, None, transaction) | stored)


def read(bootstrap: str, names: Iterable[str], isolation: str) -> Logs:
    """Reads each partition from its start to its end, and verifies the checksums."""
    logs: Logs = {name: [] for name in names}
    settings = {"bootstrap.servers": bootstrap, "group.id": "reader", "enable.auto.commit": False, "log_level": 0}
    settings |= {"isolation.level": isolation, "enable.partition.eof": True, "check.crcs": True}
    consumer, unfinished = Consumer(settings | {"fetch.wait.max.ms": 10}), set(logs)
    try:
        partitions = [TopicPartition(*split(name), OFFSET_BEGINNING) for name in logs]
        consumer.list_topics(timeout=30)
        consumer.assign(partitions)
        while unfinished:
            message: Any = consumer.poll(30)
            assert message is not None, f"{unfinished} did not reach their end"
            name, error = f"{message.topic()}/{message.partition()}", message.error()
            if error:
                assert error.code() == KafkaError._PARTITION_EOF, error
                unfinished.discard(name)
                continue
            headers = [(key, _text(value)) for key, value in message.headers() or []]
            row = record(message.timestamp()[1], _text(message.key()), _text(message.value()), headers)
            logs[name].append(row | {"offset": message.offset()})
    finally:
        consumer.close()
    return logs


def _visible(log: list[Record], outcomes: dict[str, str], isolation: str) -> Iterable[Record]:
    for row in log:
        outcome = outcomes[row["transaction"]] if "transaction" in row else COMMITTED
        if isolation == "read_committed" and outcome == OPEN:
            return
        if isolation == "read_uncommitted" or outcome == COMMITTED:
            yield {key: value for key, value in row.items() if key != "transaction"}


def verify(bootstrap: str, logs: Logs, outcomes: dict[str, str]) -> None:
    """Requires that consumers of both isolation levels receive exactly the records that they should."""
    for isolation in ("read_uncommitted", "read_committed"):
        for name, found in read(bootstrap, logs, isolation).items():
            assert found == list(_visible(logs[name], outcomes, isolation)), f"{name} with {isolation}"


def compacted(log: list[Record], below_offset: int) -> list[Record]:
    """The records that remain when the cleaner has processed the log below an offset."""
    latest = {row["key"]: row["offset"] for row in log if row["offset"] < below_offset}
    return [row for row in log if row["offset"] >= below_offset or latest[row["key"]] == row["offset"]]
