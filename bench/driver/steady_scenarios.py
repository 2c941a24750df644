"""Steady production loads: small batches, many clients and idle partitions."""

import argparse
import contextlib
import sys
import time
import traceback
from collections.abc import Iterator
from pathlib import Path

from harness.cluster import Cluster

from . import clusters, systems, traffic
from .traffic import SHAPES, Numbers, Shape, prefixed
from .volumes import volume

# These loads share a cluster. Sparse is last, because its partitions would burden the others.
LOADS = [*SHAPES, "sparse"]
SPARSE_RATE = 1000
SCRATCH_BYTES = 32 << 30

_running = contextlib.ExitStack()
_reused: dict[str, Cluster] = {}


def selected(options: argparse.Namespace) -> list[str]:
    return LOADS if "steady" in options.only else [name for name in LOADS if name in options.only]


def warm_up(system: str, options: argparse.Namespace, **connection: object) -> None:
    """Lets the JVM compile the paths of small requests."""
    if system == "kafka" and options.jvm_warmup_seconds > 0:
        shape = Shape(2000, producers=8, consumers=2, record_bytes=300)
        traffic.measure(shape, topic="warm", seconds=options.jvm_warmup_seconds, **connection)


def measured_flags(cluster: Cluster, options: argparse.Namespace) -> dict[str, object]:
    return {
        "bootstrap": cluster.bootstrap,
        "pids": ",".join(map(str, clusters.pids(cluster))),
        "seconds": options.seconds,
        "warmup_seconds": options.warmup_seconds,
    }


@contextlib.contextmanager
def scratch_folder(system: str, options: argparse.Namespace) -> Iterator[Path]:
    folder = Path(systems.new_folder(system))
    if options.scratch_volume:
        with volume(folder / "scratch", SCRATCH_BYTES, journal=False) as scratch:
            yield scratch.path
    else:
        yield folder


@contextlib.contextmanager
def _warm_cluster(system: str, options: argparse.Namespace) -> Iterator[Cluster]:
    with scratch_folder(system, options) as folder, clusters.new(system, folder=folder) as cluster:
        warm_up(system, options, bootstrap=cluster.bootstrap)
        yield cluster


def _cluster_of_round(system: str, options: argparse.Namespace) -> contextlib.AbstractContextManager[Cluster]:
    if not options.reuse_clusters:
        return _warm_cluster(system, options)
    if system not in _reused:
        _reused[system] = _running.enter_context(_warm_cluster(system, options))
    return contextlib.nullcontext(_reused[system])


def stop_clusters() -> None:
    _reused.clear()
    _running.close()


def _measure(cluster: Cluster, name: str, shape: Shape, options: argparse.Namespace) -> Numbers:
    shape = shape.scaled(options.rate_scale)
    timeout = f"{120 + shape.partitions // 100}s"
    begin = time.monotonic()
    numbers = traffic.measure(shape, topic=name, timeout=timeout, **measured_flags(cluster, options))
    numbers["sustained"] = numbers.pop("acks_per_s") / shape.rate
    del numbers["gap_s"]
    print(f"    {name} ({time.monotonic() - begin:.0f} s): {numbers['cores']:.3f} cores", file=sys.stderr, flush=True)
    return numbers


def _sparse(cluster: Cluster, partitions: int, options: argparse.Namespace) -> Numbers:
    few = _measure(cluster, "dense", Shape(SPARSE_RATE), options)
    many = _measure(cluster, "sparse", Shape(SPARSE_RATE, partitions), options)
    return {**prefixed("6", few), **many, "cpu_ratio": many["cores"] / few["cores"]}


def steady(system: str, options: argparse.Namespace) -> Numbers:
    """Runs the selected loads in turn. One that fails is counted in `failed_loads`, and the others are kept."""
    out: Numbers = {"failed_loads": 0}
    with _cluster_of_round(system, options) as cluster:
        for name in selected(options):
            try:
                shape = SHAPES.get(name)
                numbers = _measure(cluster, name, shape, options) if shape else _sparse(cluster, 3000, options)
                out |= prefixed(name, numbers)
            except RuntimeError:
                traceback.print_exc()
                out["failed_loads"] += 1
    return out


def sparse_30000(system: str, options: argparse.Namespace) -> Numbers:
    with _warm_cluster(system, options) as cluster:
        return prefixed("sparse-30000", _sparse(cluster, 30_000, options))


def lower_bounds(options: argparse.Namespace) -> Numbers:
    out: Numbers = {}
    with scratch_folder("unavoidable", options) as folder:
        for name in selected(options):
            if shape := SHAPES.get(name):
                out |= prefixed(name, traffic.lower_bound(shape.scaled(options.rate_scale), options.seconds, folder))
    return out


SCENARIOS = {"steady": steady, "sparse-30000": sparse_30000}
FLOORS = {"steady": lower_bounds}
OURS_ALONE = {"sparse-30000"}
