"""The librdkafka clients of the scenario coordinator-moves, each on a thread and with default timeouts.

    clients.py BOOTSTRAP JOURNAL GROUP,PROTOCOL,TOPIC,[TRANSACTIONAL_ID]...

A client commits after each poll. With a transactional id, it copies the records to the topic `output` and commits
their offsets in the same transaction. The journal gets a line `UNIX_MS GROUP EVENT DETAIL` for each event: assigned,
read (with the record's value), committed, failed (a commit), or aborted. Any other error ends the process.
"""

import os
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import TextIO

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, Producer, TopicPartition

POLL_RECORDS = 500
COORDINATOR_ERRORS = {"NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS", "_TRANSPORT"}


class Client:
    def __init__(self, bootstrap: str, journal: TextIO, description: str) -> None:
        self.bootstrap = bootstrap
        self.journal = journal
        self.group, self.protocol, self.topic, self.transactional_id = description.split(",")

    def note(self, event: str, detail: str = "") -> None:
        self.journal.write(f"{time.time_ns() // 1_000_000} {self.group} {event} {detail}\n")

    def subscribe(self) -> Consumer:
        consumer = Consumer({
            "bootstrap.servers": self.bootstrap,
            "group.id": self.group,
            "group.protocol": self.protocol,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
        })
        consumer.subscribe([self.topic], on_assign=lambda *_: self.note("assigned"))
        return consumer

    def read(self, consumer: Consumer) -> list[bytes]:
        """Waits for a record, and returns its value with those of the others that have arrived, like Java's poll."""
        values: list[bytes] = []
        while not values:
            first = consumer.poll(1)
            messages: list[Message] = [] if first is None else [first, *consumer.consume(POLL_RECORDS - 1, 0)]
            values = [message.value() or b"" for message in messages if not message.error()]
        for value in values:
            self.note("read", value.decode())
        return values

    def consume(self) -> None:
        consumer = self.subscribe()
        while True:
            self.read(consumer)
            try:
                consumer.commit(asynchronous=False)
                self.note("committed")
            except KafkaException as error:
                self.note("failed", error.args[0].name())

    def new_producer(self) -> Producer:
        producer = Producer({"bootstrap.servers": self.bootstrap, "transactional.id": self.transactional_id})
        retry(producer.init_transactions)
        return producer

    def transform(self) -> None:
        producer = self.new_producer()
        consumer = self.subscribe()
        while True:
            values = self.read(consumer)
            producer.begin_transaction()
            try:
                for value in values:
                    producer.produce("output", value, value)
                positions = consumer.position(consumer.assignment())
                retry(producer.send_offsets_to_transaction, positions, consumer.consumer_group_metadata())
                retry(producer.commit_transaction)
                self.note("committed")
            except KafkaException as error:
                self.note("aborted", error.args[0].name())
                try:
                    retry(producer.abort_transaction)
                except KafkaException:
                    # A pause beyond the transaction's timeout fences the producer.
                    producer = self.new_producer()
                rewind(consumer)


def retry(call: Callable[..., object], *arguments: object) -> None:
    while True:
        try:
            call(*arguments)
            return
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def committed_positions(consumer: Consumer) -> list[TopicPartition]:
    """Repeats the request for as long as the coordinator is moving."""
    while True:
        try:
            return list(consumer.committed(consumer.assignment()))
        except KafkaException as error:
            if error.args[0].name() not in COORDINATOR_ERRORS:
                raise
        time.sleep(0.1)


def rewind(consumer: Consumer) -> None:
    for position in committed_positions(consumer):
        if position.offset < 0:
            position.offset = OFFSET_BEGINNING
        consumer.seek(position)


def exit_with(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> None:
    bootstrap, path, *descriptions = sys.argv[1:]
    threading.excepthook = exit_with
    with open(path, "a", buffering=1) as journal:
        clients = [Client(bootstrap, journal, description) for description in descriptions]
        loops = [client.transform if client.transactional_id else client.consume for client in clients]
        threads = [threading.Thread(target=loop) for loop in loops]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()


if __name__ == "__main__":
    main()
