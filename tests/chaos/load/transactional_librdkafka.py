"""The transactional workload of librdkafka, which speaks TV1. `load.transactional` describes it and its arguments."""

import itertools
import random
import sys
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

from .journal import Journal
from .librdkafka import QUICK

TIMEOUT = 5
STALL_TIMEOUT = 10
MAX_READS = 500


class Job:
    """The state shared by the client threads."""

    def __init__(self, arguments):
        bootstrap, self.topic, partitions, path, self.name, self.group, self.id_prefix = arguments
        self.partitions, self.note = int(partitions), Journal(path).note
        self.connection = {"bootstrap.servers": bootstrap, **QUICK}
        self.draining = threading.Event()

    def consumer(self, group):
        settings = {
            "group.id": group,
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "session.timeout.ms": 3000,
            "heartbeat.interval.ms": 500,
            "max.poll.interval.ms": 10_000,
            "socket.timeout.ms": 5000,
            "fetch.wait.max.ms": 200,
        }
        return Consumer({**self.connection, **settings})


def work(job, suffix):
    """Runs one session after another.

    A session that stalls is abandoned, because librdkafka can block in `send_offsets_to_transaction` forever, despite
    the timeout, after it has lost a connection (librdkafka issue 5456)."""
    for number in itertools.count():
        if job.draining.wait(0.1):
            return
        session = Session(job, f"{job.name}-{suffix}{number}", f"{job.id_prefix}-{suffix}")
        session.start()
        while session.is_alive() and time.monotonic() < session.deadline:
            session.join(0.2)
        session.is_abandoned = True


class Session(threading.Thread):
    """Runs transactions with one producer and one consumer, until an error that an abort does not resolve."""

    def __init__(self, job, name, transactional_id):
        super().__init__(name=name, daemon=True)
        self.job, self.transactional_id = job, transactional_id
        self.transactions, self.records = itertools.count(), itertools.count()
        self.reads, self.membership = [], None
        self.deadline, self.is_abandoned = time.monotonic() + STALL_TIMEOUT, False

    def run(self):
        try:
            self._run()
        except (KafkaException, TimeoutError) as error:
            self.job.note(self.name, "trouble", e=str(error))

    def _run(self):
        settings = {
            "transactional.id": self.transactional_id,
            "transaction.timeout.ms": 1000 * TIMEOUT,
            "linger.ms": 2,
            # Permanent connections make the stall that `work` describes rare.
            "enable.sparse.connections": False,
        }
        producer = Producer({**self.job.connection, **settings})
        producer.init_transactions(TIMEOUT)
        consumer = self.job.consumer(self.job.group)
        try:
            consumer.subscribe([self.job.topic], on_assign=self._assigned, on_revoke=self._revoked)
            while not self.job.draining.wait(0.1) and not self.is_abandoned:
                self.deadline = time.monotonic() + STALL_TIMEOUT
                self._poll(consumer)
                self._transact(producer, consumer)
        finally:
            producer.purge()
            consumer.close()

    def _assigned(self, consumer, partitions):
        # librdkafka clears the member id and generation of an expelled member, and a commit without them is not fenced.
        self.membership = consumer.consumer_group_metadata()
        # librdkafka's own lookup falls back on auto.offset.reset if the assignment changes while an open transaction
        # has offsets of the partition, whatever the broker answers afterwards.
        positions = consumer.committed(partitions, STALL_TIMEOUT)
        for position in positions:
            if position.error:
                raise KafkaException(position.error)
            if position.offset < 0:
                position.offset = OFFSET_BEGINNING
        consumer.assign(positions)

    def _revoked(self, *_):
        self.reads.clear()

    def _poll(self, consumer):
        self.reads.clear()
        while len(self.reads) < MAX_READS and (message := consumer.poll(0)) is not None:
            if message.error() is None:
                self.reads.append((message.partition(), message.offset(), message.value().decode()))

    def _transact(self, producer, consumer):
        job, name = self.job, f"{self.name}/{next(self.transactions)}"
        writes = [(partition, f"{self.name}:{next(self.records)}") for partition in random.sample(range(job.partitions), 2) * 2]
        job.note(self.name, "begin", x=name, group=job.group, reads=self.reads, writes=writes)
        producer.begin_transaction()
        if self._write(producer, writes) and random.random() >= 0.2:
            job.note(self.name, "commit", x=name)
            producer.commit_transaction(TIMEOUT)
            job.note(self.name, "committed", x=name)
            return
        job.note(self.name, "abort", x=name)
        producer.abort_transaction(TIMEOUT)
        for partition, offset in {partition: offset for partition, offset, _ in reversed(self.reads)}.items():
            consumer.seek(TopicPartition(job.topic, partition, offset))

    def _write(self, producer, writes):
        """Sends the records and the offsets. Returns false if the transaction must be aborted."""
        ends = {partition: offset + 1 for partition, offset, _ in self.reads}
        try:
            for index, (partition, value) in enumerate(writes):
                producer.produce(self.job.topic, value, partition=partition)
                if index in (0, len(writes) - 1) and producer.flush(TIMEOUT):
                    raise TimeoutError("the records were not delivered in time")
            if ends:
                offsets = [TopicPartition(self.job.topic, *end) for end in ends.items()]
                producer.send_offsets_to_transaction(offsets, self.membership, TIMEOUT)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            self.job.note(self.name, "trouble", e=str(error))
            return False
        return True


def read(job):
    """Reads the whole topic with read_committed until the process ends."""
    name = f"{job.name}-reader"
    consumer = job.consumer(name)
    consumer.assign([TopicPartition(job.topic, partition, OFFSET_BEGINNING) for partition in range(job.partitions)])
    job.note(name, "assigned", p=list(range(job.partitions)))
    while True:
        messages = [message for message in consumer.consume(MAX_READS, 0.1) if message.error() is None]
        for partition, rows in itertools.groupby(messages, lambda message: message.partition()):
            job.note(name, "poll", p=partition, r=[(row.offset(), row.value().decode()) for row in rows])


def main():
    job = Job(sys.argv[1:])
    workers = [threading.Thread(target=work, args=[job, suffix], daemon=True) for suffix in "ab"]
    for thread in [*workers, threading.Thread(target=read, args=[job], daemon=True)]:
        thread.start()
    sys.stdin.readline()
    job.draining.set()
    for worker in workers:
        worker.join()
    print("drained", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
