"""The Kafka broker that all mirror scenarios copy from. One process serves the whole run, so its JVM stays warm."""

import atexit
import contextlib
import functools
import os
import uuid
from collections.abc import Iterator

from harness.brokers import Kafka
from harness.cluster import Cluster
from harness.waiting import eventually

from . import scenarios, systems, traffic

PARTITIONS = 12
RECORD_BYTES = 1000
SETTINGS = {
    "transaction.state.log.num.partitions": 1,
    "log.segment.delete.delay.ms": 0,
    # The broker must keep its partitions while a scenario suspends it.
    "broker.session.timeout.ms": 600_000,
}


@functools.cache
def broker() -> Kafka:
    source: Kafka = systems.launch("kafka", SETTINGS)
    atexit.register(source.kill)
    source.start()
    return source


def fill(bootstrap: str, topic: str, partitions: int, records: int) -> None:
    flags = {"topic": topic, "partitions": partitions, "records": records, "record_bytes": RECORD_BYTES}
    with traffic.started(None, mode="fill", bootstrap=bootstrap, **flags) as client:
        systems.next_report(client)


@functools.cache
def filled_topic(partitions: int, records: int) -> str:
    """A topic that remains for the whole run. Its pages are cached and clean."""
    topic = f"filled-{partitions}-{records}"
    scenarios.make_topic(broker(), topic, partitions)
    fill(broker().bootstrap, topic, partitions, records)
    os.sync()
    return topic


@contextlib.contextmanager
def empty_topic() -> Iterator[str]:
    topic = uuid.uuid4().hex
    scenarios.make_topic(broker(), topic, PARTITIONS)
    try:
        yield topic
    finally:
        with broker().wire() as wire:
            wire.call("DeleteTopics", {"TopicNames": [topic], "TimeoutMs": 60_000}, 5)


def wait_copied(cluster: Cluster, topic: str, partitions: int) -> None:
    """Waits until the leaders in `cluster` report the source's end offsets."""
    with broker().wire() as wire:
        expected = scenarios.wait_leaders(wire, topic, partitions)
    asked = [{"Name": topic, "Partitions": [{"PartitionIndex": index, "Timestamp": -1} for index in expected]}]

    def end_offsets() -> Iterator[tuple[int, int]]:
        for item in cluster.brokers.values():
            with item.wire() as wire:
                rows = wire.call("ListOffsets", {"ReplicaId": -1, "Topics": asked}, 7)["Topics"][0]["Partitions"]
            yield from ((row["PartitionIndex"], row["Offset"]) for row in rows if not row["ErrorCode"])

    eventually(lambda: dict(end_offsets()) == expected, 120, pause=0.2)
