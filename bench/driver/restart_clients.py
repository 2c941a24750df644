"""Runs the clients of bench/restart and the producer that feeds them, and reads their journal.

A record's value is the Unix time in milliseconds at which it was sent, so a commit shows how long it has waited."""

import contextlib
import dataclasses
import itertools
import os
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from confluent_kafka import Producer

from harness.brokers import die_with_parent

PROGRAMS = Path(__file__).parent.parent / "restart"
LIBRARIES = ("java", "librdkafka")
PARTITIONS = 3
# The seconds between two records of each input topic.
INTERVALS = {"frequent": 0.5, "rare": 4.0}


@dataclasses.dataclass(frozen=True)
class Client:
    """The only member of its group. `kind` names its row in the report."""

    library: str
    kind: str
    group: str
    protocol: str
    topic: str
    transactional_id: str


@dataclasses.dataclass
class History:
    """The events of one client, with Unix times in milliseconds."""

    # The first commit of each record, by the time at which it was sent.
    committed_ms: dict[int, int] = dataclasses.field(default_factory=dict)
    uncommitted: list[int] = dataclasses.field(default_factory=list)
    seen: set[int] = dataclasses.field(default_factory=set)
    rebalances: list[int] = dataclasses.field(default_factory=list)
    repeats: list[int] = dataclasses.field(default_factory=list)
    errors: list[int] = dataclasses.field(default_factory=list)

    def add(self, at_ms: int, event: str, detail: str) -> None:
        if event == "read":
            sent_ms = int(detail)
            if sent_ms in self.seen:
                self.repeats.append(at_ms)
            self.seen.add(sent_ms)
            self.uncommitted.append(sent_ms)
        elif event == "committed":
            for sent_ms in self.uncommitted:
                self.committed_ms.setdefault(sent_ms, at_ms)
            self.uncommitted.clear()
        elif event == "assigned":
            self.rebalances.append(at_ms)
        else:
            self.errors.append(at_ms)
            # The next commit of a consumer covers the records of a failed one, whereas aborted ones are read again.
            if event == "aborted":
                self.uncommitted.clear()


def now_ms() -> int:
    return time.time_ns() // 1_000_000


class Load:
    """The running clients. Their processes end with `stack`."""

    def __init__(self, stack: contextlib.ExitStack, bootstrap: str, clients: list[Client], folder: Path) -> None:
        self.clients = clients
        self.histories: dict[str, History] = defaultdict(History)
        self.sent_ms: dict[str, list[int]] = {topic: [] for topic in INTERVALS}
        self._folder = folder
        self._journal_path = folder / "journal"
        self._journal_path.touch()
        self._journal_offset = 0
        self._processes = {library: stack.enter_context(self._started(library, bootstrap)) for library in LIBRARIES}
        for topic in INTERVALS:
            stack.enter_context(self._feeding(bootstrap, topic))

    def catch_up(self, clients: list[Client], timeout_s: float) -> list[Client]:
        """Waits until `clients` have committed all records that were sent so far. Returns those that have not."""
        began_ms = now_ms()
        deadline = time.monotonic() + timeout_s
        while True:
            time.sleep(0.25)
            self._read_journal()
            behind = [client for client in clients if not self.has_committed(client, began_ms)]
            if not behind or time.monotonic() > deadline:
                return behind

    def has_committed(self, client: Client, until_ms: int) -> bool:
        committed_ms = self.histories[client.group].committed_ms
        return all(sent_ms in committed_ms for sent_ms in self.sent_ms[client.topic] if sent_ms < until_ms)

    def _read_journal(self) -> None:
        for library, process in self._processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"the {library} clients have ended:\n{(self._folder / library).read_text()[-3000:]}")
        with self._journal_path.open("rb") as journal:
            journal.seek(self._journal_offset)
            complete, newline, _ = journal.read().rpartition(b"\n")
        self._journal_offset += len(complete) + len(newline)
        for line in complete.decode().splitlines():
            at_ms, group, event, detail = line.split(" ", 3)
            self.histories[group].add(int(at_ms), event, detail)

    @contextlib.contextmanager
    def _started(self, library: str, bootstrap: str) -> Iterator[subprocess.Popen[bytes]]:
        java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{os.environ['OTTLA_KAFKA_LIBS']}/*"]
        programs = {
            "java": [*java, str(PROGRAMS / "Clients.java")],
            "librdkafka": [sys.executable, str(PROGRAMS / "clients.py")],
        }
        own = [client for client in self.clients if client.library == library]
        descriptions = [f"{client.group},{client.protocol},{client.topic},{client.transactional_id}" for client in own]
        line = [*programs[library], bootstrap, str(self._journal_path), *descriptions]
        with (self._folder / library).open("wb") as log:
            process = subprocess.Popen(line, stdout=log, stderr=log, start_new_session=True, preexec_fn=die_with_parent)
        with process:
            try:
                yield process
            finally:
                process.kill()

    @contextlib.contextmanager
    def _feeding(self, bootstrap: str, topic: str) -> Iterator[None]:
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
        stop = threading.Event()

        def feed() -> None:
            for partition in itertools.cycle(range(PARTITIONS)):
                sent_ms = now_ms()
                producer.produce(topic, str(sent_ms).encode(), partition=partition)
                self.sent_ms[topic].append(sent_ms)
                producer.poll(0)
                if stop.wait(INTERVALS[topic]):
                    return

        thread = threading.Thread(target=feed)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
