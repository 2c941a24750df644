"""Watches a cluster for the effects of late heartbeats, through requests that Kafka answers too."""

import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.cluster import Cluster
from harness.waiting import eventually

from .traffic import Numbers

POLL_SECONDS = 0.5


def quorum(cluster: Cluster) -> Any:
    """The metadata partition, whose leader is the controller. Kafka's Metadata names a random broker instead."""

    def describe() -> Any:
        with cluster.anyone() as wire:
            asked = [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]
            row = wire.call("DescribeQuorum", {"Topics": asked}, 1)["Topics"][0]["Partitions"][0]
            return row["ErrorCode"] == 0 and row

    return eventually(describe, 60)


def _epochs(cluster: Cluster, topic: str) -> Numbers:
    return {
        "elections": sum(row["LeaderEpoch"] for row in cluster.partitions(topic).values()),
        "controller_elections": quorum(cluster)["LeaderEpoch"],
    }


def _poll(cluster: Cluster, topic: str, stop: threading.Event) -> Numbers:
    fenced: set[int] = set()
    out_of_sync: set[tuple[int, int]] = set()
    unanswered = 0
    while not stop.wait(POLL_SECONDS):
        for broker in cluster.brokers.values():
            try:
                with broker.wire(timeout=2) as wire:
                    answer = wire.call("Metadata", Topics=[{"Name": topic}], AllowAutoTopicCreation=False)
            except OSError:
                unanswered += 1
                continue
            fenced |= cluster.brokers.keys() - {row["NodeId"] for row in answer["Brokers"]}
            for row in answer["Topics"][0]["Partitions"]:
                out_of_sync |= {(row["PartitionIndex"], n) for n in row["ReplicaNodes"] if n not in row["IsrNodes"]}
    return {"fenced": len(fenced), "isr_shrinks": len(out_of_sync), "unanswered": unanswered}


@contextlib.contextmanager
def watched(cluster: Cluster, topic: str) -> Iterator[Numbers]:
    """Yields counts that are filled in when the context ends. A broker or a replica counts at most once."""
    counts: Numbers = {}
    before, stop = _epochs(cluster, topic), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        polled = pool.submit(_poll, cluster, topic, stop)
        try:
            yield counts
        finally:
            stop.set()
    counts |= polled.result()
    counts |= {key: epoch - before[key] for key, epoch in _epochs(cluster, topic).items()}
