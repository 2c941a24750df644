"""Counts the work of three brokers for one small batch, which varies far less than their CPU time."""

import argparse
import os
import re
import struct
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from harness.cluster import Cluster

from . import clusters, systems
from .lock_step import Load, Shape
from .traffic import Numbers, prefixed

SHAPES = {
    "single": Shape(partitions=6, consumers=1, batches_per_request=1, record_bytes=300, requests=600),
    "fan-out": Shape(partitions=6, consumers=50, batches_per_request=1, record_bytes=300, requests=90),
    "stream": Shape(partitions=96, consumers=1, batches_per_request=8, record_bytes=1_000, requests=300),
}
SETTINGS = {"ottla.worker.threads": 1, "ottla.scrub.enable": "false", "broker.session.timeout.ms": 60_000}
MAX_IDLE_SHARE = 0.4

# Returns the counts while it calls its argument, and the `seconds` that this takes.
Counter = Callable[[Callable[[], None]], Numbers]


def preloaded(library: str) -> str:
    return f"LD_PRELOAD={os.environ['OTTLA_BENCH_LIBRARIES']}/{library}.so"


def _per_batch(cluster: Cluster, count: Counter, options: argparse.Namespace) -> Numbers:
    def measure(name: str, shape: Shape) -> Numbers:
        load = Load(cluster, name, shape)
        load.run(shape.requests // 4)
        busy = count(lambda: load.run(shape.requests))
        idle = count(lambda: time.sleep(options.idle_seconds))
        scale = busy.pop("seconds") / idle["seconds"]
        if any(not idle[key] * scale < MAX_IDLE_SHARE * busy[key] for key in busy):
            raise RuntimeError(f"{name}: the machine is too busy to tell the load from idle work: {busy}, {idle}")
        batches = shape.requests * shape.batches_per_request
        return prefixed(f"counts-{name}", {key: (busy[key] - idle[key] * scale) / batches for key in busy})

    return {key: value for name, shape in SHAPES.items() for key, value in measure(name, shape).items()}


def _natively(system: str, options: argparse.Namespace) -> Numbers:
    totals = Path(systems.new_folder(system), "counts")
    totals.write_bytes(bytes(16))

    def read() -> Numbers:
        allocations, clock_reads = struct.unpack("2q", totals.read_bytes())
        if allocations == 0:
            raise RuntimeError("nothing was counted; the binary must be linked dynamically against glibc")
        return {"allocations": allocations, "clock_reads": clock_reads, "seconds": time.monotonic()}

    def count(work: Callable[[], None]) -> Numbers:
        before = read()
        work()
        return {key: value - before[key] for key, value in read().items()}

    cluster = clusters.new(system, SETTINGS)
    for broker in cluster.brokers.values():
        broker.launcher = ["env", preloaded("count_calls"), f"COUNTS_FILE={totals}"]
    with cluster:
        return _per_batch(cluster, count, options)


def _under_callgrind(system: str, options: argparse.Namespace) -> Numbers:
    """Measures one broker, which does a third of the work."""
    folder = Path(systems.new_folder(system))
    (folder / "state").write_text("1 (ottla) R ")
    cluster = clusters.new(system, SETTINGS)
    broker = cluster.brokers[3]
    channel = f"--vgdb-prefix={folder}/vgdb"
    broker.launcher = ["env", preloaded("always_running"), f"THREAD_STATE={folder}/state", "valgrind", channel]
    broker.launcher += ["--tool=callgrind", "--collect-bus=yes", f"--callgrind-out-file={folder}/profile"]

    def tell(command: str) -> None:
        line = ["vgdb", channel, "--max-invoke-ms=0", f"--pid={broker.pid}", command]
        subprocess.run(line, check=True, capture_output=True)

    def count(work: Callable[[], None]) -> Numbers:
        tell("zero")
        began = time.monotonic()
        work()
        tell("dump")
        seconds = time.monotonic() - began
        (profile,) = folder.glob("profile.*")
        ((instructions, atomics),) = re.findall(r"(?m)^totals: (\d+) (\d+)$", profile.read_text())
        profile.unlink()
        return {"instructions": 3 * int(instructions), "atomics": 3 * int(atomics), "seconds": seconds}

    with cluster:
        return _per_batch(cluster, count, options)


def counts(system: str, options: argparse.Namespace) -> Numbers:
    return _natively(system, options) | _under_callgrind(system, options)


def _sleeps(cluster: Cluster) -> dict[Path, int]:
    """How often each thread has gone to sleep."""
    paths = [path for pid in clusters.pids(cluster) for path in Path(f"/proc/{pid}/task").glob("*/status")]
    return {path: int(path.read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0]) for path in paths}


def idle(system: str, options: argparse.Namespace) -> Numbers:
    with clusters.running(system) as cluster:
        cluster.create("idle", clusters.PARTITIONS)
        time.sleep(options.idle_seconds)
        before = _sleeps(cluster)
        time.sleep(options.seconds)
        wake_ups = sum(count - before.get(thread, 0) for thread, count in _sleeps(cluster).items())
    return {"wake_ups_per_s": wake_ups / options.seconds}


SCENARIOS = {"counts": counts, "wake-ups": idle}
