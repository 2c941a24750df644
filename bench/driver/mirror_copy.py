"""The initial copy of a topic: its rate and CPU, and its effect on a local producer."""

import argparse
import contextlib
import functools
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.cluster import Cluster
from harness.waiting import eventually

from . import clusters, mirror_copiers, mirror_source, proc, systems, traffic
from .mirror_copiers import Copier, Mirror
from .mirror_source import PARTITIONS, RECORD_BYTES
from .traffic import Numbers, Shape, prefixed

LOCAL = Shape(1000)
ALONE_SECONDS = 3
SETTLE_SECONDS = 8
TIMEOUT_SECONDS = 300
# A copy is measured between these shares of its bytes, which leaves out the start of a connector or a mirror.
FIRST_SHARE, LAST_SHARE = 0.05, 0.95


def _stored_bytes(cluster: Cluster, topic: str) -> int:
    folders = [broker.data_dirs[0] for broker in cluster.brokers.values()]
    return sum(path.stat().st_size for folder in folders for path in folder.glob(f"{topic}-*/*.log"))


def _measure(
    copier: Copier,
    topic: str,
    size_bytes: int,
    start: Callable[[str], None],
    replicas: int = 1,
    during: contextlib.AbstractContextManager[object] | None = None,
) -> Numbers:
    """Measures the copy that `start` begins. A byte counts once, however many replicas store it."""
    before = _stored_bytes(copier.cluster, topic)

    def copied_beyond(share: float) -> float:
        if starting.done():
            starting.result()
        copied = (_stored_bytes(copier.cluster, topic) - before) / replicas
        release(copied * replicas)
        return copied if copied >= share * size_bytes else 0

    with systems.reserved_pages(size_bytes * replicas) as release, ThreadPoolExecutor() as pool:
        starting = pool.submit(start, topic)
        first = eventually(lambda: copied_beyond(FIRST_SHARE), TIMEOUT_SECONDS, pause=0.02)
        with (
            during or contextlib.nullcontext(),
            proc.Cost(*clusters.pids(copier.cluster)) as destination,
            proc.Cost(*copier.worker_pids) as worker,
            proc.Cost(mirror_source.broker().pid) as source,
        ):
            last = eventually(lambda: copied_beyond(LAST_SHARE), TIMEOUT_SECONDS, pause=0.02)
    if first > size_bytes / 2:
        raise RuntimeError("the copy was too short to measure: raise --mirror-gigabytes")
    gigabytes = (last - first) / 1e9
    return {
        "mb_per_s": 1000 * gigabytes / destination.seconds,
        "cpu_s_per_gb": (destination.cpu + worker.cpu) / gigabytes,
        "worker_cpu_s_per_gb": worker.cpu / gigabytes,
        "source_cpu_s_per_gb": source.cpu / gigabytes,
        "stolen_cores": source.steal / source.seconds,
    }


def _add_followers(cluster: Cluster, topic: str) -> None:
    leaders = {index: row["LeaderId"] for index, row in cluster.partitions(topic).items()}
    rows = [{"PartitionIndex": index, "Replicas": [leader, leader % 3 + 1]} for index, leader in leaders.items()]
    with cluster.anyone() as wire:
        answer = wire.call("AlterPartitionReassignments", {"Topics": [{"Name": topic, "Partitions": rows}]}, 0)
    if any(row["ErrorCode"] for row in [answer, *answer["Responses"][0]["Partitions"]]):
        raise RuntimeError(f"the reassignment failed: {answer}")


def _alone(system: str, topic: str, size_bytes: int) -> Numbers:
    with mirror_copiers.running(system, replicas=1) as copier:
        out = _measure(copier, topic, size_bytes, copier.start)
        mirror_source.wait_copied(copier.cluster, topic, PARTITIONS)
        if isinstance(copier, Mirror):
            copier.command("stop", "--topics", topic)
            rate = _measure(copier, topic, size_bytes, functools.partial(_add_followers, copier.cluster))["mb_per_s"]
            out |= {"follower_mb_per_s": rate, "follower_ratio": out["mb_per_s"] / rate}
        return out


@contextlib.contextmanager
def _measuring(client: subprocess.Popen[str]) -> Iterator[None]:
    print(file=client.stdin, flush=True)
    yield
    print(file=client.stdin, flush=True)


def _source_blocks(topic: str, mb_per_s: float) -> Iterator[bytes]:
    """Reads the source's files at a steady rate."""
    due = time.monotonic()
    for path in mirror_source.broker().data_dirs[0].glob(f"{topic}-*/*.log"):
        with path.open("rb", buffering=0) as file:
            while block := file.read(1 << 20):
                yield block
                due += len(block) / 1e6 / mb_per_s
                time.sleep(max(0, due - time.monotonic()))


def _beside_plain_copy(bootstrap: str, blocks: Iterator[bytes], size_bytes: int, copies: int) -> float:
    """The p99 of the local producer while the blocks are written to so many files, without a network or a broker."""
    folder = Path(systems.new_folder("plain"))
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context((folder / str(index)).open("wb", buffering=0)) for index in range(copies)]
        client = stack.enter_context(traffic.started(LOCAL, bootstrap=bootstrap, gated=True, seconds=TIMEOUT_SECONDS))
        systems.next_report(client)
        release, written = stack.enter_context(systems.reserved_pages(size_bytes * max(copies, 1))), 0
        with _measuring(client):
            for block in blocks:
                release(written)
                written += sum(file.write(block) for file in files)
        _begin, _end, beside = (systems.next_report(client) for _ in range(3))
        for file in files:
            file.truncate(0)
    return float(beside["ack_p99_ms"])


def _beside_local_load(system: str, topic: str, size_bytes: int) -> Numbers:
    with mirror_copiers.running(system, replicas=3) as copier:
        bootstrap = copier.cluster.bootstrap
        # The removal of the previous copy would otherwise raise the latency that the ratio is based on.
        os.sync()
        time.sleep(SETTLE_SECONDS)
        alone = traffic.measure(LOCAL, bootstrap=bootstrap, seconds=ALONE_SECONDS)
        with traffic.started(LOCAL, bootstrap=bootstrap, gated=True, seconds=TIMEOUT_SECONDS) as client:
            systems.next_report(client)
            copy = _measure(copier, topic, size_bytes, copier.start, 3, _measuring(client))
            _begin, _end, beside = (systems.next_report(client) for _ in range(3))
        mirror_source.wait_copied(copier.cluster, topic, PARTITIONS)
        plain = []
        for copies in (0, 3):
            os.sync()
            plain.append(_beside_plain_copy(bootstrap, _source_blocks(topic, copy["mb_per_s"]), size_bytes, copies))
    return {
        **prefixed("replicated", copy),
        "alone_p99_ms": alone["ack_p99_ms"],
        "beside_p99_ms": beside["ack_p99_ms"],
        "read_p99_ms": plain[0],
        "write_p99_ms": plain[1],
        "p99_ratio": beside["ack_p99_ms"] / plain[0],
    }


@functools.cache
def _warm_up_once(topic: str, seconds: float) -> None:
    while seconds > 0:
        with mirror_copiers.running("kafka", replicas=1) as copier:
            begin = time.monotonic()
            copier.start(topic)
            mirror_source.wait_copied(copier.cluster, topic, PARTITIONS)
            seconds -= time.monotonic() - begin


def run(system: str, options: argparse.Namespace) -> Numbers:
    size_bytes = int(options.mirror_gigabytes * 1e9)
    topic = mirror_source.filled_topic(PARTITIONS, size_bytes // RECORD_BYTES)
    if system == "kafka":
        _warm_up_once(topic, options.mirror_warmup_seconds)
    return prefixed("mirror-copy", _alone(system, topic, size_bytes) | _beside_local_load(system, topic, size_bytes))
