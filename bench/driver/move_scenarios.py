"""Fills a fourth broker from slow volumes under load, with a move plan and with plain reassignments."""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.waiting import eventually
from ledger import LedgerProducer, verify

from . import systems
from .clusters import SETTINGS
from .volumes import Volume, volume

PARTITIONS = 24
VOLUME_BYTES_PER_SECOND = 40_000_000
TIMEOUT_SECONDS = 3600


@contextlib.contextmanager
def lopsided(gigabytes: float) -> Iterator[tuple[Cluster, Volume]]:
    """Yields three brokers with uncached records and a fourth without replicas, and the volume of the fourth."""
    folder = Path(systems.new_folder("ottla"))
    with contextlib.ExitStack() as stack:
        size = int((2 * gigabytes + 2) * 1e9)
        volumes = {n: stack.enter_context(volume(folder / f"volume{n}", size)) for n in (1, 2, 3, 4)}

        def make(settings: dict[str, Any], node_id: int) -> Ottla:
            return Ottla(settings, folder / str(node_id), [volumes[node_id].path / "data"], node_id=node_id)

        cluster = stack.enter_context(Cluster(4, SETTINGS, make))
        rows = [{"PartitionIndex": p, "BrokerIds": [(p + n) % 3 + 1 for n in range(3)]} for p in range(PARTITIONS)]
        for topic in ("old", "live"):
            cluster.create(topic, -1, -1, assignments=rows)
        systems.load("produce", cluster.bootstrap, "old", PARTITIONS, 100_000, int(gigabytes * 1e4), "acks=-1")
        for number, each in volumes.items():
            each.evict_logs()
            each.limit(cluster.brokers[number].pid, VOLUME_BYTES_PER_SECOND)
        yield cluster, volumes[4]


def ottla(cluster: Cluster, *arguments: str) -> Any:
    command = [os.environ["OTTLA_BIN"], "cluster", *arguments, "--output", "json", "--bootstrap", cluster.bootstrap]
    return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=TIMEOUT_SECONDS).stdout)


def with_plan(cluster: Cluster) -> None:
    ottla(cluster, "rebalance", "--execute")


def with_reassignments(cluster: Cluster) -> None:
    topics: dict[str, list[dict[str, Any]]] = {}
    for move in ottla(cluster, "rebalance"):
        topics.setdefault(move["topic"], []).append({"PartitionIndex": move["partition"], "Replicas": move["replicas"]})
    with cluster.anyone() as wire:
        body = {"Topics": [{"Name": name, "Partitions": rows} for name, rows in topics.items()]}
        assert wire.call("AlterPartitionReassignments", body, 0)["ErrorCode"] == 0
        eventually(lambda: not wire.call("ListPartitionReassignments", Topics=None)["Topics"], TIMEOUT_SECONDS, 0.2)
        wire.call("ElectLeaders", {"ElectionType": 0, "TopicPartitions": None, "TimeoutMs": 30_000})


def isr_shrinks(cluster: Cluster) -> float:
    total = 0.0
    for broker in cluster.brokers.values():
        with urllib.request.urlopen(f"{broker.http}/metrics", timeout=30) as answer:
            total += next(float(line.split()[1]) for line in answer if line.startswith(b"ottla_isr_shrinks_total "))
    return total


def measure(move: Callable[[Cluster], None], gigabytes: float) -> dict[str, float]:
    with lopsided(gigabytes) as (cluster, fourth):
        producer = LedgerProducer(cluster.bootstrap, "live", PARTITIONS, size=1000, acks="all", pause=0.005).start()
        try:
            eventually(lambda: producer.acknowledged_count > 500, 60)
            shrinks, begin = isr_shrinks(cluster), time.monotonic()
            producer.latencies.clear()
            move(cluster)
            seconds = time.monotonic() - begin
        finally:
            unanswered = producer.finish(120)
        verdict = verify(cluster.to_leaders("live"), producer)
        assert verdict.is_clean, str(verdict)
        percentiles = statistics.quantiles(producer.latencies, n=100)
        return {
            "s": seconds,
            "mb": fourth.log_bytes() / 1e6,
            "isr_shrinks": isr_shrinks(cluster) - shrinks,
            "failed": len(producer.failed) + unanswered,
            "p50_ms": 1000 * percentiles[49],
            "p99_ms": 1000 * percentiles[98],
            "worst_ms": 1000 * max(producer.latencies),
        }


def fill(system: str, options: argparse.Namespace) -> dict[str, float]:
    """Kafka has no move plans, so it has no figures."""
    modes = {"plan": with_plan, "plain": with_reassignments} if system == "ottla" else {}
    results = {mode: measure(move, options.fill_gigabytes) for mode, move in modes.items()}
    return {f"fill_{mode}_{key}": value for mode, numbers in results.items() for key, value in numbers.items()}


SCENARIOS = {"cluster-fill": fill}
