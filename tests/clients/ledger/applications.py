"""Starts and stops the Java clients of `LedgerApplications`, and reads their journal."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from harness.brokers import die_with_parent
from harness.tools import java_command
from harness.waiting import eventually

PARTITIONS = range(3)
DEADLINE_SECONDS = 120


class Entry(NamedTuple):
    topic: str
    partition: int
    offset: int
    key: str


class Applications:
    """Instances are selected by a prefix of their names. An error in any of them raises RuntimeError."""

    def __init__(self, process: subprocess.Popen[str], folder: Path) -> None:
        self.process, self.folder = process, folder
        self.running: set[str] = set()

    def start(self, name: str, kind: str, bootstrap: str, *topics: str) -> None:
        print("start", name, kind, bootstrap, *topics, file=self.process.stdin, flush=True)
        self.running.add(name)
        self._wait_event(name, "started")

    def stop(self, *prefixes: str) -> None:
        names = {name for name in self.running if name.startswith(prefixes)}
        self.running -= names
        for name in names:
            print("stop", name, file=self.process.stdin, flush=True)
        for name in names:
            self._wait_event(name, "stopped")

    def entries(self, event: str, prefix: str = "") -> list[Entry]:
        """The records that were `written`, `aborted` or `consumed`, in the order of those events."""
        rows = (line.split() for line in self._journal() if line.startswith(prefix))
        return [Entry(row[2], int(row[3]), int(row[4]), row[5]) for row in rows if row[1] == event]

    def wait_any(self, event: str, prefix: str) -> None:
        eventually(lambda: self.entries(event, prefix), DEADLINE_SECONDS, pause=0.2)

    def wait_progress(self, event: str, prefix: str, *topics: str) -> None:
        """Waits until the event occurs again in every partition of the topics."""
        known = len(self.entries(event, prefix))
        wanted = {(topic, partition) for topic in topics for partition in PARTITIONS}

        def has_progressed() -> bool:
            idle = wanted - {entry[:2] for entry in self.entries(event, prefix)[known:]}
            assert not idle, f"{prefix} has {event} nothing more in {sorted(idle)}"
            return True

        eventually(has_progressed, DEADLINE_SECONDS, pause=0.2)

    def _wait_event(self, name: str, event: str) -> None:
        eventually(lambda: f"{name} {event}" in self._journal(), DEADLINE_SECONDS)

    def _journal(self) -> list[str]:
        if self.process.poll() is not None:
            raise RuntimeError((self.folder / "applications.log").read_text()[-5000:])
        # The last line may be incomplete.
        return (self.folder / "journal").read_text().split("\n")[:-1]


@contextlib.contextmanager
def java_applications(folder: Path) -> Iterator[Applications]:
    command = java_command("LedgerApplications", classes=os.environ["OTTLA_TEST_JAVA"])
    with (
        open(folder / "journal", "w") as journal,
        open(folder / "applications.log", "w") as log,
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=journal, stderr=log, text=True, preexec_fn=die_with_parent
        ) as process,
    ):
        try:
            yield Applications(process, folder)
        finally:
            process.kill()
