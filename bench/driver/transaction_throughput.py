"""Scenarios that compare the throughput of one producer with and without transactions of one second.

The speed of a shared machine changes by more than the difference in question. The producers therefore take many
short turns on one broker, and the ratio of their rates is reported with its standard error."""

import contextlib
import functools
import math
import os
import statistics
import struct
import time

import crc32c

from harness import batches, schema
from harness.transactions import COMMIT, TV1, TV2, Client, Producer
from harness.wire import error_name

from . import proc, systems
from .scenarios import PARTITIONS, make_topic, running

TOPIC, RECORD_BYTES, TURN_SECONDS = "turns", 1000, 1
IDEMPOTENT = ["enable.idempotence=true", "linger.ms=5", "batch.size=1000000", "socket.nagle.disable=true", "log_level=3"]
# The broker reuses the same pages of memory, whose first use can cost several times as much in a virtual machine.
SHORT_RETENTION = {"log.segment.bytes": 64 << 20, "log.retention.bytes": 1, "log.retention.check.interval.ms": 100,
                   "log.segment.delete.delay.ms": 0}
# Two equal client processes can differ by a few percent for as long as they run, so they are replaced regularly.
TURNS_PER_PROCESS = 8
BATCH_RECORDS, IN_FLIGHT = 990, 5
# A record batch has this many bytes before its checksum, and before its records.
CRC_OFFSET, HEADER_BYTES = 17, 61


def throughput(system, options):
    """librdkafka producers, whose own cost of a transaction is part of the result."""
    tunings = {"plain": IDEMPOTENT, "transactional": [*IDEMPOTENT, "transactional.id=bench"]}
    rounds = []
    with running(system, SHORT_RETENTION) as broker:
        make_topic(broker, TOPIC, PARTITIONS)
        arguments = ("OTTLA_BENCH_LOAD", "turns", broker.bootstrap, TOPIC, PARTITIONS, RECORD_BYTES, TURN_SECONDS)
        while (left := options.transaction_turns - len(rounds)) > 0:
            with contextlib.ExitStack() as stack:
                clients = {kind: stack.enter_context(systems.started(*arguments, *more)) for kind, more in tunings.items()}
                turns = {kind: functools.partial(_librdkafka_turn, client) for kind, client in clients.items()}
                rounds += _alternate(broker, turns, min(left, TURNS_PER_PROCESS))
    return _summary("txn", rounds)


def _librdkafka_turn(client):
    client.stdin.write("\n")
    made = systems.next_report(client)
    assert made["failed"] == 0, made
    return made["bytes"], made["mb_per_s"]


def replay(system, options):
    """Producers of records that were encoded beforehand, so that only the broker's cost differs."""
    with running(system, SHORT_RETENTION) as broker, Client(broker.bootstrap) as client:
        make_topic(broker, TOPIC, PARTITIONS)
        producers = {"plain": Replayer(client, None, TV2), "kip98": Replayer(client, "kip98", TV1),
                     "kip890": Replayer(client, "kip890", TV2)}
        turns = {kind: producer.turn for kind, producer in producers.items()}
        return _summary("txn_replay", _alternate(broker, turns, options.transaction_turns))


class Replayer:
    """Sends the same records to each partition in turn. Without a transactional id, it is only idempotent."""

    def __init__(self, client, transactional_id, protocol):
        self.wire = client.leader(TOPIC)
        self.producer = client.producer(transactional_id, protocol) if transactional_id else _idempotent(client, protocol)
        self.batch = batches.batch([os.urandom(RECORD_BYTES) for _ in range(BATCH_RECORDS)])
        self.records = self.batch[HEADER_BYTES:]
        self.frames = [self._frame_around_batch(partition) for partition in range(PARTITIONS)]

    def _frame_around_batch(self, partition):
        data = {"Name": TOPIC, "PartitionData": [{"Index": partition, "Records": self.batch}]}
        body = {"TransactionalId": self.producer.transactional_id, "Acks": -1, "TimeoutMs": 30_000, "TopicData": [data]}
        request = schema.encode_request(schema.key_of("Produce"), self.producer.protocol.produce, body, 0)
        return (struct.pack(">i", len(request)) + request).split(self.batch)

    def turn(self):
        """Returns the bytes sent and the MB/s, from the first request to the response to the last one."""
        producer, begin, sent = self.producer, time.monotonic(), 0
        if producer.transactional_id and not producer.protocol.is_tv2:
            assert set(producer.add(*((TOPIC, index) for index in range(PARTITIONS))).values()) == {"NONE"}
        while sent < IN_FLIGHT or time.monotonic() < begin + TURN_SECONDS:
            self._send(sent % PARTITIONS)
            sent += 1
            if sent >= IN_FLIGHT:
                self._receive()
        for _ in range(IN_FLIGHT - 1):
            self._receive()
        if producer.transactional_id:
            assert producer.end(COMMIT) == "NONE"
        size = sent * BATCH_RECORDS * RECORD_BYTES
        return size, size / 1e6 / (time.monotonic() - begin)

    def _send(self, partition):
        producer, (head, tail) = self.producer, self.frames[partition]
        sequence = producer.sequences.get(partition, 0)
        producer.sequences[partition] = sequence + BATCH_RECORDS
        attributes, now = batches.TRANSACTIONAL if producer.transactional_id else 0, int(time.time() * 1000)
        checked = struct.pack(">hiqqqhii", attributes, BATCH_RECORDS - 1, now, now, producer.id, producer.epoch, sequence, BATCH_RECORDS)
        checksum = struct.pack(">I", crc32c.crc32c(self.records, crc32c.crc32c(checked)))
        for part in (head + self.batch[:CRC_OFFSET] + checksum + checked, self.records, tail):
            self.wire.send_raw(part)

    def _receive(self):
        answer = self.wire.receive((schema.key_of("Produce"), self.producer.protocol.produce, 0))
        error = error_name(answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"])
        assert error == "NONE", error


def _idempotent(client, protocol):
    producer = Producer(client, None, protocol)
    answer = client.request(lambda: client.leader(TOPIC).call("InitProducerId", producer.identity, protocol.init))
    producer.id, producer.epoch = answer["ProducerId"], answer["ProducerEpoch"]
    return producer


def _alternate(broker, turns, count):
    """Measures each kind of turn `count` times, in rotating order and after one turn of warm-up."""
    kinds, rounds = list(turns), []
    for _ in range(1 + count):
        rounds.append({})
        for kind in kinds:
            with proc.Cost(broker.pid) as cost:
                size, rate = turns[kind]()
            rounds[-1][kind] = {"mb_per_s": rate, "cpu_s_per_gb": cost.cpu / (size / 1e9)}
        kinds.append(kinds.pop(0))
    return rounds[1:]


def _summary(prefix, rounds):
    """Medians of each kind, and the geometric mean of its ratios to the plain turn of the same round."""
    out = {}
    for kind, first in rounds[0].items():
        out |= {f"{prefix}_{kind}_{key}": statistics.median(turns[kind][key] for turns in rounds) for key in first}
        if kind != "plain":
            logs = [math.log(turns[kind]["mb_per_s"] / turns["plain"]["mb_per_s"]) for turns in rounds]
            out[f"{prefix}_{kind}_share"] = math.exp(statistics.mean(logs))
            out[f"{prefix}_{kind}_share_error"] = statistics.stdev(logs) / math.sqrt(len(logs))
    return out


SCENARIOS = {"transaction-throughput": throughput, "transaction-replay": replay}
