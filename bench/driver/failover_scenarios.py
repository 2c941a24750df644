"""Elections that must be quick after a crash, and must not happen when brokers are only short of CPU."""

import argparse
import contextlib
import functools
import os
import time
from collections.abc import Iterator
from pathlib import Path

from . import clusters, stability, systems, traffic
from .steady_scenarios import measured_flags, warm_up
from .traffic import SHAPES, Numbers, Shape, prefixed

V1, V2 = Path("/sys/fs/cgroup/cpu"), Path("/sys/fs/cgroup")
# This is the default of the kernel and of Kubernetes.
PERIOD_US = 100_000


def kill(system: str, options: argparse.Namespace, controller: bool) -> Numbers:
    """The rate is not scaled, because the interval between a partition's records bounds the resolution."""
    with clusters.running(system) as cluster:
        warm_up(system, options, bootstrap=cluster.bootstrap)
        shape = Shape(1000, record_bytes=300)
        cluster.create("live", shape.partitions)
        flags = {"bootstrap": cluster.bootstrap, "warmup_seconds": options.warmup_seconds}
        with traffic.started(shape, seconds=3, eager_retries=True, **flags) as client:
            systems.next_report(client)
            active = stability.quorum(cluster)["LeaderId"]
            leaders = {row["LeaderId"] for row in cluster.partitions("live").values()}
            time.sleep(0.5)
            cluster.brokers[min(leaders & {active} if controller else leaders - {active})].kill()
            systems.next_report(client)
            gap = systems.next_report(client)["gap_s"]
        return prefixed("kill-controller" if controller else "kill-leader", {"gap_s": gap})


@contextlib.contextmanager
def _cpu_group(number: int) -> Iterator[Path]:
    group = (V1 if V1.exists() else V2) / f"ottla-bench-{os.getpid()}-cpu{number}"
    group.mkdir()
    try:
        yield group
    finally:
        group.rmdir()


def _set_quota(group: Path, quota_us: int | None) -> None:
    if group.parent == V1:
        (group / "cpu.cfs_quota_us").write_text(str(quota_us or -1))
    else:
        (group / "cpu.max").write_text(f"{quota_us or 'max'} {PERIOD_US}")


@contextlib.contextmanager
def _throttling(groups: list[Path], cores: float) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for group in groups:
            _set_quota(group, round(cores * PERIOD_US))
            stack.callback(_set_quota, group, None)
        yield


def _throttled_share(group: Path) -> float:
    counts = dict(line.split() for line in (group / "cpu.stat").read_text().splitlines())
    return int(counts["nr_throttled"]) / max(1, int(counts["nr_periods"]))


def throttled(system: str, options: argparse.Namespace) -> Numbers:
    """The stream load while each broker has a CPU quota that is too small for it."""
    with contextlib.ExitStack() as stack:
        groups = [stack.enter_context(_cpu_group(number)) for number in range(3)]
        cluster = stack.enter_context(clusters.running(system))
        warm_up(system, options, bootstrap=cluster.bootstrap)
        shape = SHAPES["stream"].scaled(options.rate_scale)
        cluster.create("live", shape.partitions)
        for group, pid in zip(groups, clusters.pids(cluster), strict=True):
            (group / "cgroup.procs").write_text(str(pid))
        with stability.watched(cluster, "live") as counts:
            seen = traffic.measure(shape, _throttling(groups, options.quota_cores), **measured_flags(cluster, options))
        return prefixed("throttled", seen | counts | {"share": min(map(_throttled_share, groups))})


SCENARIOS = {
    "kill-leader": functools.partial(kill, controller=False),
    "kill-controller": functools.partial(kill, controller=True),
    "throttled": throttled,
}
