"""Clusters that back up every topic, as a new one with a bucket does."""

import json
import signal

from . import partitions as at
from .transactions import Client
from .waiting import eventually

# This leaves the setting to its default.
BACKED_UP = {"ottla.backup.enable": None}
# Only a request, a deletion or a stop then uploads anything after the first moment.
ON_REQUEST = {**BACKED_UP, "ottla.tier.backup.interval.ms": 86_400_000, "ottla.tier.object.bytes": 1 << 20}
PENDING = {"ottla.tier.restore.pending": "true"}
CLEANING = {"log.cleaner.backoff.ms": 100, "log.retention.check.interval.ms": 100}
COMPACTED = {
    "cleanup.policy": "compact",
    "segment.ms": 50,
    "max.compaction.lag.ms": 50,
    "min.cleanable.dirty.ratio": 0,
    "delete.retention.ms": 1,
}


def upload(cluster):
    eventually(lambda: cluster.run("cluster upload"), 60, pause=0.2)


def lose(cluster):
    for broker in cluster.brokers.values():
        broker.signal(signal.SIGSTOP)
    for broker in cluster.brokers.values():
        broker.kill()


def restore(cluster, options="--take-over --force"):
    """Returns the plan, once every partition serves."""
    plan = json.loads(cluster.run(f"cluster restore --execute {options} -o json"))["plan"]
    with Client(cluster.bootstrap) as client:
        for topic in plan["topics"]:
            for partition in range(topic["partitions"]):
                client.end_offset(topic["name"], partition)
    return plan


def put(cluster, topic, **values):
    """Writes a record for each key. None is a tombstone."""
    at.write(cluster, topic, [(key.encode(), value and value.encode()) for key, value in values.items()])


def table(cluster, topic):
    """The latest value of each key that is not deleted."""
    latest = dict(at.records(cluster, topic).values())
    return {key.decode(): value.decode() for key, value in latest.items() if value is not None}
