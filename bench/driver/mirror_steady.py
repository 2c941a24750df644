"""A copy that has caught up: its lag, CPU and memory under a steady load, and the memory of idle partitions."""

import argparse
import functools
import statistics
import time
from pathlib import Path

from . import clusters, mirror_copiers, mirror_source, proc, systems, traffic
from .mirror_copiers import Mirror
from .mirror_source import PARTITIONS, RECORD_BYTES
from .steady_scenarios import scratch_folder
from .traffic import Numbers, Shape, prefixed

LOAD = Shape(50_000, PARTITIONS, linger_ms=5)
SETTLE_SECONDS = 2


def _kibibytes(pid: int, field: str) -> int:
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(fields[field].split()[0])


def _under_load(system: str, shape: Shape, seconds: float, warmup_seconds: float) -> Numbers:
    with mirror_source.empty_topic() as topic, mirror_copiers.running(system, replicas=3) as copier:
        idle = {pid: _kibibytes(pid, "VmRSS") for pid in clusters.pids(copier.cluster)}
        copier.start(topic)
        mirror_source.wait_copied(copier.cluster, topic, PARTITIONS)
        # The source and three replicas store each record.
        systems.back_pages(int(4 * shape.rate * RECORD_BYTES * (seconds + warmup_seconds)))
        with proc.Cost() as cost:
            seen = traffic.measure(
                shape,
                topic=topic,
                bootstrap=mirror_source.broker().bootstrap,
                copy_at=copier.cluster.bootstrap,
                pids=",".join(map(str, [*idle, *copier.worker_pids])),
                seconds=seconds,
                warmup_seconds=warmup_seconds,
            )
        return {
            **{key: seen[key] for key in ("lag_p50_ms", "lag_p99_ms", "e2e_p99_ms", "cores", "client_cores")},
            "source_ack_p99_ms": seen["ack_p99_ms"],
            "stolen_cores": cost.steal / cost.seconds,
            "sustained": seen["acks_per_s"] / shape.rate,
            "broker_mib": max(_kibibytes(pid, "VmHWM") - before for pid, before in idle.items()) / 1024,
            "worker_mib": sum(_kibibytes(pid, "VmRSS") for pid in copier.worker_pids) / 1024,
        }


def _partition_kibibytes(system: str, options: argparse.Namespace, *, mirrored: bool) -> float:
    """A broker's memory for a partition with one record. A small topic first incurs the fixed costs."""
    with scratch_folder(system, options) as folder, clusters.new(system, folder=folder) as cluster:
        mirror = Mirror(cluster, replicas=3) if mirrored else None

        def memory_after_adding(partitions: int) -> float:
            topic = mirror_source.filled_topic(partitions, partitions)
            if mirror:
                mirror.start(topic)
            else:
                cluster.create(topic, partitions)
                mirror_source.fill(cluster.bootstrap, topic, partitions, partitions)
            mirror_source.wait_copied(cluster, topic, partitions)
            time.sleep(SETTLE_SECONDS)
            return statistics.mean(_kibibytes(pid, "RssAnon") for pid in clusters.pids(cluster))

        before = memory_after_adding(3)
        return (memory_after_adding(options.mirror_partitions) - before) / int(options.mirror_partitions)


@functools.cache
def _warm_up_once(shape: Shape, seconds: float) -> None:
    if seconds > 0:
        _under_load("kafka", shape, seconds, 0)


def run(system: str, options: argparse.Namespace) -> Numbers:
    shape = LOAD.scaled(options.rate_scale)
    if system == "kafka":
        _warm_up_once(shape, options.mirror_warmup_seconds)
    out = _under_load(system, shape, options.seconds, options.warmup_seconds)
    if system != "kafka":
        out["ordinary_partition_kib"] = _partition_kibibytes(system, options, mirrored=False)
        out["partition_kib"] = _partition_kibibytes(system, options, mirrored=True) - out["ordinary_partition_kib"]
    return prefixed("mirror-steady", out)
