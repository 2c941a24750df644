"""The share group of a run. It has its own topics and journal, and shares the brokers and their faults."""

import contextlib
import os
from collections.abc import Callable

from checker import QUEUE_ANOMALIES, QueueHistory, check
from checker.history import load_events
from checker.queues import unfinished
from load.clients import Program
from world import tls
from world.cluster import SETTINGS
from world.groups import connect_to_coordinator
from world.logs import read_all
from world.world import World

from harness.tools import java_command
from harness.waiting import eventually
from harness.wire import alter_config

TOPIC, PARTITIONS, GROUP = "chaos-queue", 3, "queue"
DEAD_LETTER_TOPIC = f"dlq.{TOPIC}"
RETRY_BACKOFF_MS = 1000
GROUP_RESOURCE = 32
GROUP_SETTINGS = {
    "share.auto.offset.reset": "earliest",
    "share.delivery.count.limit": 3,
    "share.record.lock.duration.ms": 15_000,
    "ottla.share.retry.backoff.ms": RETRY_BACKOFF_MS,
    "errors.deadletterqueue.topic.name": DEAD_LETTER_TOPIC,
    "errors.deadletterqueue.copy.record.enable": "true",
}


class Queues:
    """Starts the load. `timeout` bounds each wait for progress, in seconds."""

    def __init__(self, world: World, timeout: float) -> None:
        self.world, self.timeout = world, timeout
        self.history: QueueHistory | None = None
        self.folder = world.folder / "queues"
        self.folder.mkdir()
        # The maximum delay also admits the records of a client whose clock is a day ahead of the leader's.
        world.create_topic(TOPIC, PARTITIONS, {"ottla.delivery.max.delay.ms": "172800000"})
        world.create_topic(DEAD_LETTER_TOPIC, 1, {"errors.deadletterqueue.group.enable": "true"})
        with tls.connect(world.cluster.bootstrap.split(",")[0]) as wire:
            answer = alter_config(wire, GROUP_RESOURCE, GROUP, GROUP_SETTINGS)
        assert answer["ErrorCode"] == 0, answer
        arguments = [world.cluster.bootstrap, TOPIC, PARTITIONS, self.folder / "java.jsonl", GROUP]
        command = java_command("QueueLoad", *arguments, classes=os.environ["OTTLA_CHAOS_JAVA"])
        self.program = Program("queue", command, self.folder)

    def await_accepts(self) -> None:
        """Waits until every worker has a confirmed accept, so that the faults meet a working load."""
        if not self._await(lambda: self._all_accepted(since=0.0)):
            raise AssertionError("a worker of the queue has no confirmed accept")

    def drain(self, healed: float) -> list[str]:
        """Stops the producer once every worker has recovered, and returns the findings."""
        has_recovered = self._await(lambda: self._all_accepted(since=healed))
        self.program.drain()
        return [] if has_recovered else ["a worker of the queue has no confirmed accept after all faults"]

    def finish(self) -> list[str]:
        """Lets the workers empty the drained queue, stops them, and returns the findings."""
        findings = [] if self.program.prints("drained", self.timeout) else ["the queue's producer cannot deliver"]
        cluster = self.world.cluster
        log, _, wrong = read_all(cluster, TOPIC, PARTITIONS)
        self._await(lambda: not any(unfinished(QueueHistory([], log, start_offsets=self._start_offsets()))))
        self.world.note("queue workers are done")
        if failure := self.program.stop():
            findings.append(failure)
        letters, _, wrong_letters = read_all(cluster, DEAD_LETTER_TOPIC, 1)
        self.history = QueueHistory(
            self._events(),
            log,
            dead_letters={name for _, name in letters[0]},
            start_offsets=eventually(self._start_offsets, self.timeout, 0.5),
            clock_steps=self.world.clock_steps,
            retry_backoff=RETRY_BACKOFF_MS / 1000,
            broker_session_timeout=SETTINGS["broker.session.timeout.ms"] / 1000,
        )
        return findings + [f"queues: {one}" for one in wrong + wrong_letters + check(self.history, QUEUE_ANOMALIES)]

    def _await(self, condition: Callable[[], bool]) -> bool:
        """Whether the condition holds in time, and the load still runs."""
        with contextlib.suppress(AssertionError):
            eventually(lambda: self.program.process.poll() is not None or condition(), self.timeout, 0.5)
            return self.program.process.poll() is None
        return False

    def _events(self) -> list[dict]:
        return load_events(self.folder.glob("*.jsonl"))

    def _all_accepted(self, since: float) -> bool:
        history = QueueHistory(self._events(), {})
        working = {one.worker for one in history.confirmed("accept") if one.received > since}
        return working == history.groups().get(GROUP)

    def _start_offsets(self) -> dict[int, int]:
        topics = [{"TopicName": TOPIC, "Partitions": list(range(PARTITIONS))}]
        with connect_to_coordinator(self.world.cluster.bootstrap.split(",")[0], GROUP) as wire:
            answer = wire.call("DescribeShareGroupOffsets", Groups=[{"GroupId": GROUP, "Topics": topics}])["Groups"][0]
        rows = [row for topic in answer["Topics"] for row in topic["Partitions"]]
        assert not any(part["ErrorCode"] for part in [answer, *rows]), answer
        return {row["PartitionIndex"]: row["StartOffset"] for row in rows}
