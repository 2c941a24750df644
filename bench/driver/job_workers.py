"""One and six workers with default settings in each language, on six partitions of which only one has jobs.

The workers mostly sleep, so all groups run at the same time, each on its own topic."""

import argparse
import contextlib
import dataclasses
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer

from harness.brokers import die_with_parent
from harness.cluster import Cluster
from harness.waiting import eventually

from . import clusters, job_queues, proc
from .queue_scenarios import RECORD_BYTES
from .restart_clients import now_ms
from .traffic import Numbers, prefixed

PROGRAMS = Path(__file__).parent.parent / "workers"
LANGUAGES = ("python", "java", "go")
PARTITIONS = 6
WORKERS = 6
WORK_MS = 100
JOIN_SECONDS = 120
FIRST_JOB_SECONDS = 30


class FinishedJob(NamedTuple):
    worker: int
    offset: int
    end_ms: int

    def part_within(self, window_ms: range) -> float:
        overlap_ms = min(self.end_ms, window_ms.stop) - max(self.end_ms - WORK_MS, window_ms.start)
        return max(overlap_ms, 0) / WORK_MS


@dataclasses.dataclass(frozen=True)
class Group:
    """The workers of one queue, which are threads of one process with a client each."""

    language: str
    size: int
    queue: str
    process: subprocess.Popen[bytes]
    journal: Path

    def check_running(self) -> None:
        if self.process.poll() is not None:
            raise RuntimeError(f"the {self.language} workers have ended with {self.process.returncode}")

    def finished(self) -> list[FinishedJob]:
        self.check_running()
        complete_lines = self.journal.read_text().split("\n")[:-1]
        return [FinishedJob(*map(int, line.split())) for line in complete_lines]

    def measure(self, window_ms: range) -> Numbers:
        jobs = self.finished()
        if repeats := len(jobs) - len({job.offset for job in jobs}):
            raise RuntimeError(f"{self.size} {self.language} workers repeated {repeats} jobs")
        rate = 1000 * sum(job.part_within(window_ms) for job in jobs) / len(window_ms)
        busy = {job.worker for job in jobs if job.part_within(window_ms)}
        return prefixed(f"{self.language}_{self.size}", {"per_s": rate, "busy": len(busy)})


def _command(language: str, bootstrap: str, queue: str, size: int) -> list[str]:
    if language == "go":
        flags = [f"-bootstrap={bootstrap}", f"-topic={queue}", f"-consumers={size}", f"-work={WORK_MS}ms"]
        return [os.environ["OTTLA_BENCH_TRAFFIC"], "-mode=workers", *flags]
    arguments = [bootstrap, queue, str(size), str(WORK_MS)]
    if language == "python":
        return [sys.executable, str(PROGRAMS / "workers.py"), *arguments]
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{os.environ['OTTLA_KAFKA_LIBS']}/*"]
    return [*java, str(PROGRAMS / "Workers.java"), *arguments]


@contextlib.contextmanager
def _started(cluster: Cluster, language: str, size: int) -> Iterator[Group]:
    queue = job_queues.declare(cluster, PARTITIONS, {})
    command = _command(language, cluster.bootstrap, queue, size)
    with (
        tempfile.NamedTemporaryFile() as journal,
        subprocess.Popen(command, stdout=journal, preexec_fn=die_with_parent) as process,
    ):
        try:
            yield Group(language, size, queue, process, Path(journal.name))
        finally:
            process.kill()


def _is_assigned(cluster: Cluster, group: Group) -> bool:
    group.check_running()
    with cluster.anyone() as wire:
        coordinator = wire.call("FindCoordinator", CoordinatorKeys=[group.queue])["Coordinators"][0]
    with cluster.brokers[coordinator["NodeId"]].wire() as wire:
        described = wire.call("ShareGroupDescribe", GroupIds=[group.queue])["Groups"][0]
    current = [member for member in described["Members"] if member["MemberEpoch"] == described["GroupEpoch"]]
    return sum(bool(member["Assignment"]["TopicPartitions"]) for member in current) == group.size


def _produce(cluster: Cluster, groups: list[Group], seconds: float) -> None:
    """Gives each group the jobs that keep all of its workers busy for this time."""
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 3})
    for group in groups:
        for _ in range(round(group.size * seconds * 1000 / WORK_MS)):
            producer.produce(
                group.queue, bytes(RECORD_BYTES), partition=0, on_delivery=lambda error, _: errors.append(error)
            )
    assert producer.flush(FIRST_JOB_SECONDS) == 0, "the jobs were not confirmed in time"
    assert not any(errors), set(map(str, errors))


def measure(cluster: Cluster, options: argparse.Namespace) -> Numbers:
    numbers: Numbers = {}
    with contextlib.ExitStack() as stack:
        groups = [stack.enter_context(_started(cluster, name, size)) for name in LANGUAGES for size in (1, WORKERS)]
        eventually(lambda: all(_is_assigned(cluster, group) for group in groups), JOIN_SECONDS, pause=0.25)
        _produce(cluster, groups, FIRST_JOB_SECONDS + options.warmup_seconds + options.seconds)
        eventually(lambda: all(group.finished() for group in groups), FIRST_JOB_SECONDS)
        time.sleep(options.warmup_seconds)
        client_pids = [group.process.pid for group in groups]
        with proc.Cost(*clusters.pids(cluster)) as brokers, proc.Cost(*client_pids) as clients:
            begin_ms = now_ms()
            time.sleep(options.seconds)
            window_ms = range(begin_ms, now_ms())
        # The jobs that are running at the end count in part.
        time.sleep(2 * WORK_MS / 1000)
        for group in groups:
            numbers |= group.measure(window_ms)
    for language in LANGUAGES:
        alone = numbers[f"{language}_1_per_s"]
        assert alone > 0, f"the single {language} worker finished no job: {numbers}"
        numbers[f"{language}_speedup"] = numbers[f"{language}_{WORKERS}_per_s"] / alone
    return numbers | {"cores": brokers.cpu / brokers.seconds, "client_cores": clients.cpu / clients.seconds}
