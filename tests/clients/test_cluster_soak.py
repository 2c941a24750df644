"""An hour of applications that come and go, in which no broker may keep growing and no record may be lost."""

import collections
import contextlib
import itertools
import os
import statistics
import time
import uuid

import pytest
from test_groups_wire import code, commit, is_ready, leave, stable

from harness import batches
from harness.cluster import Cluster
from harness.memory import MB, anonymous_bytes, descriptors, gauges
from harness.queues import ACCEPT, GROUP_CONFIG, Member, configure
from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import alter_config, fetch, produce
from ledger import LedgerProducer, verify

SECONDS = int(os.environ.get("OTTLA_TEST_SOAK_SECONDS", "3600"))
SAMPLE_SECONDS = 10
SECONDS_PER_APPLICATION = 0.3
LIVE_APPLICATIONS = 50
GROUP_KEY = 0
SETTINGS = {
    "ottla.memory.bytes": 512 * MB,
    "offsets.retention.minutes": 1,
    "offsets.retention.check.interval.ms": 10_000,
    "transactional.id.expiration.ms": 60_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 10_000,
    "producer.id.expiration.ms": 60_000,
    "log.roll.ms": 60_000,
    "log.retention.check.interval.ms": 10_000,
    "log.segment.delete.delay.ms": 5_000,
    "log.cleaner.delete.retention.ms": 10_000,
    "log.cleaner.max.compaction.lag.ms": 60_000,
    "offsets.topic.num.partitions": 6,
    "transaction.state.log.num.partitions": 6,
    "share.coordinator.state.topic.num.partitions": 6,
    # The metadata log grows up to this size in memory and on disk, so it must do so several times in each third.
    "metadata.log.max.record.bytes.between.snapshots": MB,
}

pytestmark = [pytest.mark.ottla_only("the process of a broker"), pytest.mark.long]


def run_application(cluster, number):
    """Uses a topic, producers, three kinds of groups and connections. Every second one leaves without a farewell."""
    name = f"app-{number}"
    is_polite = number % 2 == 0
    cluster.create(name, 2, configs={"retention.ms": 600_000})
    with Client(cluster.bootstrap) as client:
        assert code(produce(client.leader(name), name, batches.batch([b"job"] * 3))) == "NONE"
        producer = client.producer(name)
        producer.write("events", "x" * 1_000, number % 3)
        producer.send_offset(f"{name}-transactional", "events", 1)
        producer.finish(is_polite)

        coordinator = eventually(lambda: client.coordinator(name, GROUP_KEY), 30)
        eventually(lambda: is_ready(coordinator, name), 30)
        member = stable(coordinator, name)
        for topic in (name, "events"):
            assert code(commit(coordinator, name, topic, 1, member["MemberId"], member["GenerationId"])) == "NONE"
        if is_polite:
            assert code(leave(coordinator, name, member["MemberId"])) == "NONE"

        body = {"GroupId": f"{name}-consumer", "MemberId": uuid.uuid4().hex, "RebalanceTimeoutMs": 10_000}
        body |= {"SubscribedTopicNames": [name, "events"], "TopicPartitions": []}
        wire = client.coordinator(body["GroupId"], GROUP_KEY)
        eventually(lambda: code(wire.call("ConsumerGroupHeartbeat", body)) == "NONE", 30)
        configure(client.leader(name), f"{name}-queue")
    with cluster.brokers[cluster.leader(name)].wire(client_id=name) as wire:
        assert fetch(wire, name, 0)["HighWatermark"] == 3
    worker = Member(cluster.bootstrap, f"{name}-queue", name)
    with worker.client:
        assert eventually(worker.fetch, 30) == {0: 1, 1: 1, 2: 1}
        assert worker.ack((1, 1, ACCEPT)) == 0
        worker.close()
    return name


def remove_application(cluster, name):
    """Deletes what never expires: the topic, and the share group with its settings."""
    queue = f"{name}-queue"
    with Client(cluster.bootstrap) as client:
        wire = client.coordinator(queue, GROUP_KEY)
        assert code(wire.call("DeleteGroups", GroupsNames=[queue])["Results"][0]) == "NONE"
        assert code(alter_config(wire, GROUP_CONFIG, queue, {"share.auto.offset.reset": None})) == "NONE"
        assert code(wire.call("DeleteTopics", {"TopicNames": [name], "TimeoutMs": 30_000}, 5)["Responses"][0]) == "NONE"


def file_sizes(broker):
    """The sizes of all files but those of the ledger, which must keep its records."""
    sizes = []
    for folder, _, names in os.walk(broker.partition_dir("ledger").parent):
        for name in [] if os.path.basename(folder).startswith("ledger-") else names:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(os.path.getsize(os.path.join(folder, name)))
    return sizes


def measure(broker):
    series, sizes = gauges(broker), file_sizes(broker)
    return {
        "heap": anonymous_bytes(broker),
        "counted": sum(value for name, value in series.items() if name.startswith("ottla_memory_used_bytes")),
        "descriptors": descriptors(broker),
        "series": len(series),
        "files": len(sizes),
        "disk": sum(sizes),
    }


def levels(samples):
    """The ninth decile of each third. It is near the top of a sawtooth, and ignores a single spike."""
    third = len(samples) // 3
    return [round(statistics.quantiles(samples[at * third : (at + 1) * third], n=10)[-1]) for at in range(3)]


@pytest.mark.timeout(SECONDS + 600)
def test_heap_descriptors_series_and_disk_reach_a_plateau():
    history = collections.defaultdict(list)
    with Cluster(3, SETTINGS, defaults={"group.initial.rebalance.delay.ms": 0, "min.insync.replicas": 2}) as cluster:
        cluster.create("ledger", 3, configs={"segment.ms": 10**9})
        cluster.create("events", 3, configs={"retention.ms": 60_000})
        ledger = LedgerProducer(cluster.bootstrap, "ledger", 3, size=20, pause=0.02).start()
        live = collections.deque()
        started = sample_at = time.monotonic()
        for number in itertools.takewhile(lambda _: time.monotonic() < started + SECONDS, itertools.count()):
            next_at = time.monotonic() + SECONDS_PER_APPLICATION
            live.append(run_application(cluster, number))
            if len(live) > LIVE_APPLICATIONS:
                remove_application(cluster, live.popleft())
            if time.monotonic() >= sample_at:
                sample_at += SAMPLE_SECONDS
                for node, broker in cluster.brokers.items():
                    measured = measure(broker)
                    print(f"{time.monotonic() - started:.0f} s, {number} applications, broker {node}: {measured}")
                    for name, value in measured.items():
                        history[name, node].append(value)
            time.sleep(max(0, next_at - time.monotonic()))
        assert (ledger.finish(), ledger.failed) == (0, [])
        verdict = verify(cluster.to_leaders("ledger"), ledger)
        assert verdict.is_clean and verdict.stored == ledger.sent, verdict
    thirds = {key: levels(samples) for key, samples in sorted(history.items())}
    print(verdict, *thirds.items(), sep="\n")
    growing = {key: found for key, found in thirds.items() if found[2] > 1.1 * max(found[:2])}
    assert not growing
