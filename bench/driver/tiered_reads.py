"""Reads from a bucket: one consumer, a thousand readers, and the first read after a start."""

import argparse
import contextlib
import os
import socket
import statistics
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.memory import frame
from harness.waiting import eventually

from . import proc, scenarios, systems, tiered_store
from .tiered_topic import TIERED, TIMEOUT_SECONDS, Topic, records_in
from .traffic import Numbers, prefixed

# A broker with 512 MiB downloads this many objects at a time.
CONNECTIONS = 10
TURNS = 3
# Without a limit, two cores bound a read through the broker, because they also run the store and the consumer.
LINK_BYTES_PER_SECOND = 250_000_000
# librdkafka pauses for half a second before it looks up an offset, and for a second when its queue is full.
CONSUMING = [*scenarios.CONSUMING, "offset=0", "queued.min.messages=10000000", "queued.max.messages.kbytes=2000000"]
READERS = 1000
FETCHES_OF_READER = 4
FETCH_BYTES = 1 << 20
STARTS = 15
KAFKA_STORAGE_ERROR = 56
# All readers overwrite this buffer, because none looks at its records.
_DISCARDED = bytearray(FETCH_BYTES)


def _medians(turns: list[Numbers]) -> Numbers:
    return {key: statistics.median(turn[key] for turn in turns) for key in turns[0]}


def _consume(partitions: int, records: int, link_bytes_per_second: int = 0) -> Numbers:
    with tiered_store.running() as store, systems.launch("ottla", store.settings()) as broker:
        topic = Topic(broker, "old", partitions).create(is_tiered=False)
        topic.write(records)
        arguments = ["consume", broker.bootstrap, topic.name, partitions, records, *CONSUMING]
        local = systems.load(*arguments)
        topic.configure(TIERED)
        topic.offload(records)
        store.limit(0, link_bytes_per_second)
        turns = []
        for _ in range(TURNS):
            # A start empties the broker's cache.
            broker.stop()
            broker.restart()
            eventually(lambda: topic.total("remote_bytes"), TIMEOUT_SECONDS)
            plain = store.download(CONNECTIONS)
            systems.back_pages(int(plain["bytes"]))
            earlier_cpu_seconds = proc.children_cpu_seconds()
            with (
                store.counting() as counts,
                proc.Cost(broker.pid) as cost,
                proc.Cost(store.relay.pid) as relay,
                proc.Cost(store.bucket.server.process.pid) as server,
            ):
                cold = systems.load(*arguments)
            consumer_cpu_seconds = proc.children_cpu_seconds() - earlier_cpu_seconds
            cpu_seconds = cost.cpu + relay.cpu + server.cpu + consumer_cpu_seconds
            megabytes = plain["bytes"] / 1e6
            turn = {
                "ratio": plain["seconds"] / cold["seconds"],
                "mb_per_s": megabytes / cold["seconds"],
                "plain_mb_per_s": megabytes / plain["seconds"],
                "local_mb_per_s": megabytes / local["seconds"],
                "downloaded_share": counts["down_bytes"] / plain["bytes"],
                "cores": cost.cpu / cost.seconds,
                "broker_cpu_share": cost.cpu / cpu_seconds,
                "cpu_bound_mb_per_s": megabytes * len(os.sched_getaffinity(0)) / cpu_seconds,
                "relay_cores": relay.cpu / relay.seconds,
            }
            turns.append(turn)
        return _medians(turns)


def consumer(options: argparse.Namespace) -> Numbers:
    records = records_in(1e9 * options.tiered_scale)
    unlimited = prefixed("1", _consume(1, records)) | prefixed("6", _consume(6, records))
    return unlimited | prefixed("link", _consume(1, records, LINK_BYTES_PER_SECOND))


def _connect(broker: Any) -> socket.socket:
    return socket.create_connection(("127.0.0.1", broker.ports[0]), TIMEOUT_SECONDS)


def _fetch(connection: socket.socket, partition: int, offset: int) -> int:
    """Repeats a fetch of the topic `old` until it has records, and returns the number of storage errors."""
    asked = [{"Partition": partition, "FetchOffset": offset, "PartitionMaxBytes": FETCH_BYTES}]
    body = {"ReplicaId": -1, "MaxWaitMs": 500, "MinBytes": 1, "Topics": [{"Topic": "old", "Partitions": asked}]}
    request = frame("Fetch", body, 4)
    # The error code and the size of the records, in a response of version 4 without aborted transactions.
    head = struct.Struct(">29xh20xi")
    deadline = time.monotonic() + TIMEOUT_SECONDS
    unread = 0
    errors = 0
    while unread <= 0:
        assert time.monotonic() < deadline, f"offset {offset} of partition {partition} did not arrive"
        connection.sendall(request)
        error, unread = head.unpack(connection.recv(head.size, socket.MSG_WAITALL))
        assert error in (0, KAFKA_STORAGE_ERROR), f"offset {offset} of partition {partition} returned error {error}"
        errors += error != 0
    while unread > 0:
        received = connection.recv_into(_DISCARDED, min(unread, FETCH_BYTES))
        assert received, "the broker closed a connection"
        unread -= received
    return errors


def readers(options: argparse.Namespace) -> Numbers:
    """The readers begin together, at offsets that are spread over four times the size of the cache."""
    size_bytes = 1e9 * options.tiered_scale
    records = records_in(size_bytes)
    cache = {"ottla.tier.cache.bytes": max(32 << 20, int(size_bytes / 4))}
    with tiered_store.running() as store, systems.launch("ottla", store.settings() | cache) as broker:
        topic = Topic(broker, "old", 10).create()
        topic.write(records)
        topic.offload(records)
        with broker.wire() as wire:
            ends = [item for item in scenarios.wait_leaders(wire, topic.name, topic.partitions).items() if item[1]]
        connected = threading.Barrier(READERS, timeout=TIMEOUT_SECONDS)

        def read(number: int) -> int:
            partition, end = ends[number % len(ends)]
            with _connect(broker) as connection:
                connected.wait()
                first = end * number // READERS
                offsets = [(first + step * records_in(FETCH_BYTES)) % end for step in range(FETCHES_OF_READER)]
                return sum(_fetch(connection, partition, offset) for offset in offsets)

        proc.reset_peak_memory(broker.pid)
        with store.counting() as counts, proc.Cost(broker.pid) as cost, ThreadPoolExecutor(READERS) as pool:
            errors = sum(pool.map(read, range(READERS)))
        return {
            "peak_mib": proc.peak_memory(broker.pid) * proc.MEGABYTE / (1 << 20),
            "s": cost.seconds,
            "errors": errors,
            "downloaded_share": counts["down_bytes"] / topic.total("remote_bytes"),
        }


def _time_start(topic: Topic) -> Numbers:
    broker = topic.broker
    broker.launch()
    begin = time.monotonic()
    systems.wait_answer(broker, begin)
    with broker.wire() as wire:
        scenarios.wait_leaders(wire, topic.name, topic.partitions)
    out = {"ms": 1000 * (time.monotonic() - begin)}
    with _connect(broker) as connection:
        errors = _fetch(connection, 0, 0)
    assert not errors, "the first read after a start failed"
    out |= {"first_read_ms": 1000 * (time.monotonic() - begin), "mb": proc.peak_memory(broker.pid)}
    broker.stop()
    return out


def start(options: argparse.Namespace) -> Numbers:
    """Two brokers start in turn. Each record is an object, and is uploaded without the delay."""
    few = max(10, round(500 * options.tiered_scale))
    out: Numbers = {}
    topics = {}
    with tiered_store.running() as store, contextlib.ExitStack() as stack:
        settings = store.settings(is_delayed=False) | {"ottla.tier.object.bytes": 1024}
        for name, records in (("few", few), ("many", 10 * few)):
            broker = stack.enter_context(systems.launch("ottla", settings))
            earlier_objects = len(store.objects())
            topics[name] = Topic(broker, "old", 1).create()
            topics[name].write(records, batch_records=1)
            topics[name].offload(records)
            out[f"{name}_objects"] = len(store.objects()) - earlier_objects
            broker.stop()
            broker.settings |= store.settings()
        os.sync()
        turns = [
            prefixed("few", _time_start(topics["few"])) | prefixed("many", _time_start(topics["many"]))
            for _ in range(STARTS)
        ]
    out |= _medians(turns)
    return out | {"ratio": out["many_ms"] / out["few_ms"]}
