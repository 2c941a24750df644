"""What it costs to wait for the disk: the same loads with and without syncs, on volumes with a cloud's limits."""

import argparse
import contextlib
import itertools
import os
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from harness.brokers import Broker
from harness.cluster import Cluster

from . import clusters, steady_scenarios, systems, traffic, volumes
from .traffic import SHAPES, Numbers, Shape, prefixed

# Sparse is last, because its partitions would burden the others.
LOADS = {
    "dense": Shape(1000, producers=2, record_bytes=300),
    "services": SHAPES["services"],
    "stream": SHAPES["stream"],
    "large": Shape(600, partitions=12, consumers=0, record_bytes=100_000),
    "sparse": Shape(1000, partitions=3000, producers=2, record_bytes=300),
}
# The settings of librdkafka, and the size and the number of its records.
PEAKS = {
    "small": (["batch.num.messages=1", "linger.ms=0", "queue.buffering.max.messages=2000"], 300, 60_000),
    "large": (["batch.size=1000000", "linger.ms=5"], 1000, 600_000),
}
PEAK_PARTITIONS = 12
WRITES_PER_SECOND, BYTES_PER_SECOND = 3000, 125_000_000
SYNCED = {"log.flush.interval.messages": 1}

_numbers = itertools.count()
_reused = contextlib.ExitStack()
_warm_kafka: list[Cluster] = []


def stop_clusters() -> None:
    _warm_kafka.clear()
    _reused.close()


def _bare_flush_ms(options: argparse.Namespace) -> float:
    times = []
    with (Path(os.environ["OTTLA_BENCH_DATA"]) / "flushed").open("wb", buffering=0) as file:
        for _ in range(500):
            begin = time.monotonic()
            os.pwrite(file.fileno(), bytes(300), 0)
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - begin)
    return 1000 * statistics.median(times) + float(options.flush_delay_ms)


@contextlib.contextmanager
def _cluster(system: str, settings: dict[str, int], options: argparse.Namespace) -> Iterator[Cluster]:
    folder = Path(systems.new_folder(system))
    slow = {"LD_PRELOAD": f"{os.environ['OTTLA_BENCH_LIBRARIES']}/slow_flush.so"}
    slow["FLUSH_DELAY_US"] = str(round(1000 * options.flush_delay_ms))

    def make(shared: dict[str, object], node_id: int) -> Broker:
        environment = slow if options.flush_delay_ms else {}
        return systems.KINDS[system](shared, folder=folder / str(node_id), node_id=node_id, environment=environment)

    with contextlib.ExitStack() as stack:
        limits = (folder, WRITES_PER_SECOND, BYTES_PER_SECOND)
        groups = [stack.enter_context(volumes.limited_writes(next(_numbers), *limits)) for _ in range(3)]
        cluster = stack.enter_context(Cluster(3, clusters.SETTINGS | settings, make))
        steady_scenarios.warm_up(system, options, bootstrap=cluster.bootstrap)
        for group, pid in zip(groups, clusters.pids(cluster), strict=True):
            (group / "cgroup.procs").write_text(str(pid))
        yield cluster


@contextlib.contextmanager
def _device_rates(out: Numbers) -> Iterator[None]:
    folder = Path(os.environ["OTTLA_BENCH_DATA"])
    before, begin = volumes.device_work(folder), time.monotonic()
    yield
    seconds = time.monotonic() - begin
    after = volumes.device_work(folder)
    writes, flushes, written = ((now - was) / seconds for now, was in zip(after, before, strict=True))
    out |= {"writes_per_s": writes, "flushes_per_s": flushes, "written_mb_per_s": written / 1e6}


def _measure(cluster: Cluster, name: str, options: argparse.Namespace) -> Numbers:
    shape = LOADS[name].scaled(options.rate_scale)
    out: Numbers = {}
    os.sync()
    flags = steady_scenarios.measured_flags(cluster, options)
    out |= traffic.measure(shape, _device_rates(out), topic=f"{name}-{next(_numbers)}", **flags)
    out["sustained"] = out.pop("acks_per_s") / shape.rate
    out["amplification"] = 1e6 * out["written_mb_per_s"] / (3 * out["sustained"] * shape.rate * shape.record_bytes)
    print(f"    {name}: {' '.join(f'{key}={value:.3g}' for key, value in out.items())}", file=sys.stderr, flush=True)
    return out


def _loads(system: str, settings: dict[str, int], options: argparse.Namespace) -> dict[str, Numbers]:
    with contextlib.ExitStack() as stack:
        if system == "kafka" and options.reuse_clusters:
            _warm_kafka[:] = _warm_kafka or [_reused.enter_context(_cluster(system, settings, options))]
            cluster = _warm_kafka[0]
        else:
            cluster = stack.enter_context(_cluster(system, settings, options))
        return {name: _measure(cluster, name, options) for name in LOADS if name in options.durable_loads}


def steady(system: str, options: argparse.Namespace) -> Numbers:
    """Ottla syncs, and is also compared with itself without syncs. Kafka does not sync."""
    flush_ms = _bare_flush_ms(options)
    out: Numbers = {"flush_ms": flush_ms}
    unsynced = _loads(system, {}, options)
    synced = {} if system == "kafka" else _loads(system, SYNCED, options)
    for name, plain in unsynced.items():
        numbers = synced.get(name, plain)
        numbers["net_p99_ms"] = numbers["ack_p99_ms"] - (2 * flush_ms if synced else 0)
        if synced:
            numbers |= prefixed("unsynced", plain)
            numbers["cpu_ratio"] = numbers["cores"] / plain["cores"]
            for key in ("p50", "p99"):
                numbers[f"{key}_ratio"] = numbers[f"ack_{key}_ms"] / (2 * plain[f"ack_{key}_ms"] + 2 * flush_ms)
        out |= prefixed(name, numbers)
    return prefixed("durable", out)


def peak(system: str, options: argparse.Namespace) -> Numbers:
    """The highest rate of one client while every system syncs."""
    out: Numbers = {}
    with _cluster(system, SYNCED, options) as cluster:
        for name, (tuning, size, count) in PEAKS.items():
            cluster.create(name, PEAK_PARTITIONS)
            command = ("produce", cluster.bootstrap, name, PEAK_PARTITIONS, size)
            for records in (count // 4, count):
                made = systems.load(*command, records, "acks=-1", *tuning)
                assert made["failed"] == 0, made
            out[f"{name}_per_s"] = count / made["seconds"]
    return prefixed("durable-peak", out)


SCENARIOS = {"durable": steady, "durable-peak": peak}
