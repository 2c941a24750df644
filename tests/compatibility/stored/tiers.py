"""Leaves tiered topics whose older records are only in the bucket, and the cluster's backup beside them.

Each phase has a topic, with a consumer group and a share group whose positions lie in the bucket.
"""

import json
from typing import Any

from builds import TOPIC

from harness import partitions as at
from harness import queues
from harness.tiers import EARLIEST_LOCAL, Directory, wait_for_backups
from harness.transactions import ABORT, COMMIT, TV2, Client
from harness.waiting import eventually
from harness.wire import describe_config, list_offset

from . import records
from .archive import StoredCluster
from .records import ABORTED, COMMITTED, Logs, RawProducer, Writer, record
from .workload import CODECS, Workload

NAMES = ["tiered-0", "tiered-1"]
RECORDS_PER_CODEC = 3
# Both groups have finished the first batch.
POSITION = RECORDS_PER_CODEC
# The records of each codec, two transactions of one record and a marker, and a last record.
REMOTE_OFFSETS = RECORDS_PER_CODEC * len(CODECS) + 5


def local_start(cluster: StoredCluster, topic: str) -> int:
    with Client(cluster.bootstrap) as client:
        return client.request(lambda: list_offset(client.leader(topic), topic, EARLIEST_LOCAL))["Offset"]


def _leave_disks(cluster: StoredCluster, topic: str) -> None:
    """Waits until no replica has a record of the topic. Later records stay on the disks."""
    assert at.configure(cluster, topic, {"local.retention.ms": 200}) == "NONE"
    brokers = cluster.brokers.values()
    eventually(lambda: not any(path.stat().st_size for broker in brokers for path in broker.segments(topic)), 60)
    assert at.configure(cluster, topic, {"local.retention.ms": -2}) == "NONE"
    for broker in brokers:
        eventually(lambda broker=broker: _local_retention(broker, topic) == "-2", 60)


def _local_retention(broker: Any, topic: str) -> str:
    with broker.wire() as wire:
        return describe_config(wire, TOPIC, topic)[1]["local.retention.ms"]["Value"]


def fill(workload: Workload, phase: int) -> None:
    cluster, topic = workload.cluster, NAMES[phase]
    name = f"{topic}/0"
    workload.create(topic, 1, {"remote.storage.enable": "true", "retention.ms": -1})
    for codec in CODECS:
        rows = [record(cluster.now_ms(), str(key), f"{codec} " * 200) for key in range(RECORDS_PER_CODEC)]
        Writer(cluster.bootstrap, workload.logs, {"compression.type": codec}).write(name, rows)
    producer = RawProducer(workload.client, topic, TV2, cluster.now_ms())
    assert producer.init() == "NONE"
    for outcome, result in [(ABORTED, ABORT), (COMMITTED, COMMIT)]:
        producer.append(workload.logs, name, f"{topic} {outcome}")
        producer.finish(result)
        workload.outcomes[f"{topic} {outcome}"] = outcome
    writer = Writer(cluster.bootstrap, workload.logs)
    writer.write(name, [record(cluster.now_ms(), None, "remote")])
    _leave_disks(cluster, topic)
    assert local_start(cluster, topic) == REMOTE_OFFSETS
    writer.write(name, [record(cluster.now_ms(), None, "local")])
    at.commit(cluster, topic, topic, POSITION)
    with cluster.anyone() as wire:
        queues.configure(wire, f"{topic}-jobs")
    member = queues.Member(cluster.bootstrap, f"{topic}-jobs", topic)
    assert eventually(lambda: member.fetch(POSITION, wait_ms=100), 60).keys() == set(range(POSITION))
    assert member.ack((0, POSITION - 1, queues.ACCEPT)) == 0
    member.close()
    workload.offsets |= {topic: {name: POSITION}, f"{topic}-jobs": {}}


def wait_for_backup(cluster: StoredCluster) -> None:
    wait_for_backups(Directory(cluster.bucket).files)


def continue_uploading(cluster: StoredCluster) -> None:
    """The cluster still owns its bucket, and continues the stored manifests."""
    for topic in NAMES:
        assert local_start(cluster, topic) == REMOTE_OFFSETS, "the older records must come from the bucket"
        _leave_disks(cluster, topic)


def restore(cluster: StoredCluster, logs: Logs, outcomes: dict[str, str]) -> None:
    """Restores an empty cluster, which then has at least the records that had left the disks, and uploads more."""
    plan = json.loads(cluster.run("cluster restore -o json"))["plan"]
    assert [topic["name"] for topic in plan["topics"] if topic["is_tiered"]] == NAMES
    cluster.run("cluster restore --execute --take-over")
    cluster.wait_until_whole()
    cluster.run("config delete brokers ottla.cleanup.paused")
    restored: Logs = {}
    for topic in NAMES:
        name, end = f"{topic}/0", local_start(cluster, topic)
        assert end >= REMOTE_OFFSETS
        restored[name] = [row for row in logs[name] if row["offset"] < end]
        Writer(cluster.bootstrap, restored).write(name, [record(cluster.now_ms(), None, "restored")])
        _leave_disks(cluster, topic)
    records.verify(cluster.bootstrap, restored, outcomes)


def resume_restored_groups(cluster: StoredCluster) -> None:
    """The groups of the second phase were stored behind an open transaction, and so are not in the backup."""
    topic = NAMES[0]
    assert at.committed(cluster, topic, topic) == POSITION
    member = queues.Member(cluster.bootstrap, f"{topic}-jobs", topic)
    assert eventually(lambda: member.fetch(1, wait_ms=100), 60) == {POSITION: 1}
