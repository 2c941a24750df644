"""Clients that run throughout a rolling upgrade, and afterwards verify what was acknowledged to them."""

import itertools
import threading
from abc import ABC, abstractmethod
from typing import Any

from confluent_kafka import Consumer, KafkaException, TopicPartition

from harness.transactions import ABORT, COMMIT, Client, Protocol
from harness.waiting import eventually
from ledger import LedgerProducer

PARTITIONS = 3


class Load(ABC):
    """A client on its own thread."""

    def __init__(self, name: str) -> None:
        self.name, self.stopping = name, threading.Event()
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._run_and_catch, daemon=True)

    @abstractmethod
    def run(self) -> None:
        """Works until `stopping` is set."""

    @abstractmethod
    def counts(self) -> list[int]:
        """Numbers that all grow while the client makes progress."""

    @abstractmethod
    def verify(self, client: Client) -> None:
        """Compares the cluster with the acknowledgements, after the client has stopped."""

    def _run_and_catch(self) -> None:
        try:
            self.run()
        except BaseException as error:
            self._error = error

    def _check(self) -> None:
        if self._error:
            raise RuntimeError(f"{self.name} failed") from self._error

    def start(self) -> None:
        self._thread.start()

    def wait_for_progress(self) -> None:
        before = self.counts()

        def has_progressed() -> bool:
            self._check()
            assert all(now >= then + 3 for now, then in zip(self.counts(), before, strict=True)), self.name
            return True

        eventually(has_progressed, 120)

    def stop(self) -> None:
        self.stopping.set()
        self._thread.join()
        self._check()


class Group(Load):
    """A group member that reads a ledger and commits. It must skip no record, and reread none that it committed."""

    def __init__(self, bootstrap: str, name: str, protocol: str, ledger: LedgerProducer) -> None:
        super().__init__(name)
        self.ledger = ledger
        self.settings = {"bootstrap.servers": bootstrap, "group.id": name, "group.protocol": protocol}
        self.settings |= {"auto.offset.reset": "earliest", "reconnect.backoff.max.ms": "200", "log_level": "0"}
        self.committed = [0] * PARTITIONS
        # The ledger's number at each offset of each partition.
        self.seen: list[dict[int, int]] = [{} for _ in range(PARTITIONS)]

    def run(self) -> None:
        consumer = Consumer({**self.settings, "enable.auto.commit": False})
        consumer.subscribe([self.ledger.topic])
        while not self.stopping.is_set():
            messages: list[Any] = [message for message in consumer.consume(500, 0.1) if not message.error()]
            for message in messages:
                self._note(message)
            positions = {message.partition(): message.offset() + 1 for message in messages}
            if positions:
                self._commit(consumer, positions)
        consumer.close()

    def _note(self, message: Any) -> None:
        index, offset, number = message.partition(), message.offset(), int(message.value().split(b":")[1])
        assert offset >= self.committed[index], f"partition {index} went back below its committed offset to {offset}"
        assert self.seen[index].setdefault(offset, number) == number, f"offset {offset} of partition {index} changed"

    def _commit(self, consumer: Consumer, positions: dict[int, int]) -> None:
        offsets = [TopicPartition(self.ledger.topic, index, offset) for index, offset in positions.items()]
        try:
            results = consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException:
            # A commit may fail while its coordinator moves, and a later one replaces it.
            return
        for result in results:
            if not result.error:
                self.committed[result.partition] = result.offset

    def counts(self) -> list[int]:
        return list(self.committed)

    def verify_committed(self, client: Client) -> None:
        """The coordinator must have every commit that was acknowledged so far."""
        for index, acknowledged in enumerate(self.counts()):
            assert client.committed(self.name, self.ledger.topic, index) >= acknowledged, self.name

    def has_read_all(self) -> bool:
        self._check()
        return sum(map(len, self.seen)) >= self.ledger.acknowledged_count

    def verify(self, client: Client) -> None:
        self.verify_committed(client)
        for index, acknowledged in self.ledger.acknowledged.items():
            assert [number for _, number in sorted(self.seen[index].items())] == sorted(acknowledged), self.name


class Transactions(Load):
    """Writes the number of each transaction to every partition and as an offset. Every third transaction aborts."""

    def __init__(self, bootstrap: str, name: str, protocol: Protocol, topic: str) -> None:
        super().__init__(name)
        self.bootstrap, self.protocol, self.topic = bootstrap, protocol, topic
        self.committed: list[int] = []

    def run(self) -> None:
        with Client(self.bootstrap) as client:
            producer = client.producer(self.name, self.protocol)
            for number in itertools.takewhile(lambda _: not self.stopping.wait(0.05), itertools.count()):
                for index in range(PARTITIONS):
                    producer.write(self.topic, f"{self.name} {number}", index)
                producer.send_offset(self.name, self.topic, number)
                result = ABORT if number % 3 == 2 else COMMIT
                assert producer.end(result) == "NONE"
                if result is COMMIT:
                    self.committed.append(number)

    def counts(self) -> list[int]:
        return [len(self.committed)]

    def verify(self, client: Client) -> None:
        eventually(lambda: all(client.is_stable(self.topic, index) for index in range(PARTITIONS)), 60)
        for index in range(PARTITIONS):
            values = [value.split() for value in client.read(self.topic, index)]
            assert [int(number) for name, number in values if name == self.name] == self.committed, self.name
        eventually(lambda: client.committed(self.name, self.topic) == self.committed[-1])
