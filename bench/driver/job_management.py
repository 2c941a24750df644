"""Times the commands that list, retry and purge jobs, in queues with a million of them."""

import json
import subprocess
import time
from typing import Any

from harness.brokers import Ottla, clean_environment
from harness.cluster import Cluster
from harness.waiting import eventually

from . import proc
from .job_queues import new_name
from .traffic import Numbers

JOBS = 1_000_000
RETRIED = 100_000
PAGE_JOBS = 50
PAGES = 10


class Queue:
    """A new queue with default settings, whose jobs have 100 bytes."""

    def __init__(self, cluster: Cluster, *options: str) -> None:
        self.cluster, self.name = cluster, new_name()
        self.ottla("queue", "create", self.name)
        jobs = b"".join(b"%0100d\n" % number for number in range(JOBS))
        self.ottla("produce", self.name, *options, stdin=jobs)

    def ottla(self, *words: str, stdin: bytes = b"") -> bytes:
        environment = clean_environment() | {"OTTLA_BOOTSTRAP": self.cluster.bootstrap}
        done = subprocess.run([Ottla.binary(), *words], input=stdin, capture_output=True, env=environment, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def timed(self, command: str, *options: str) -> tuple[float, Any]:
        begin = time.monotonic()
        output = self.ottla("queue", command, self.name, *options, "-o", "json")
        return time.monotonic() - begin, json.loads(output)

    def wait_for(self, count: str, jobs: int) -> None:
        eventually(lambda: self.timed("describe")[1][count] == jobs, 300, pause=0.5)

    def memory_mb(self) -> list[float]:
        return [proc.memory(broker.pid)[0] for broker in self.cluster.brokers.values()]

    def pages(self, state: str, topic: str) -> tuple[float, float]:
        """Returns the time of the slowest page, and the largest growth of a broker's memory."""
        before = self.memory_mb()
        slowest_s = 0.0
        for offset in range(0, JOBS, JOBS // PAGES):
            seconds, page = self.timed("jobs", "--state", state, "-n", str(PAGE_JOBS), "--from", f"{topic}/0/{offset}")
            assert len(page["jobs"]) == PAGE_JOBS, page
            slowest_s = max(slowest_s, seconds)
        return slowest_s, max(after - own for own, after in zip(before, self.memory_mb(), strict=True))

    def change(self, jobs: int, command: str, *options: str) -> float:
        seconds, result = self.timed(command, *options)
        assert result["jobs"] == jobs, result
        return seconds


def measure(cluster: Cluster) -> Numbers:
    numbers: Numbers = {}
    growth_mb: dict[str, float] = {}
    for state, options in (("due", ()), ("delayed", ("--delay", "1d"))):
        queue = Queue(cluster, *options)
        queue.wait_for(state, JOBS)
        numbers[f"{state}_page_s"], growth_mb[state] = queue.pages(state, queue.name)
        numbers[f"{state}_purge_s"] = queue.change(JOBS, "purge")
    queue = Queue(cluster)
    queue.ottla("config", "set", f"group/{queue.name}", "ottla.share.record.ttl.ms=1")
    queue.wait_for("dead", JOBS)
    queue.ottla("config", "set", f"group/{queue.name}", "ottla.share.record.ttl.ms=0")
    numbers["dead_page_s"], growth_mb["dead"] = queue.pages("dead", f"dlq.{queue.name}")
    numbers["retry_s"] = queue.change(RETRIED, "retry", "--all", "-n", str(RETRIED))
    queue.wait_for("due", RETRIED)
    return numbers | {"growth_mb": max(growth_mb.values())}
