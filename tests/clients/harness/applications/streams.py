"""A Kafka Streams application with a RocksDB store, which must emit 1, 2, 3 and so on for each word."""

import collections
import os
import re
import shutil

from ..tools import java_command
from . import topics
from .application import Application
from .servers import JAVA_LOG_AT_INFO

PARTITIONS = 3
WORDS = [f"word-{number}" for number in range(20)]
REPETITIONS = 5
RESTORED = re.compile(r"Finished restoring changelog .* with a total number of (\d+) records")


class WordCount(Application):
    """Without `keeps_state`, each stop deletes the state directory, and the next start restores the changelog."""

    def __init__(self, servers, name, keeps_state):
        self.name = name
        self.keeps_state = keeps_state
        self.topics = (f"{name}-.*",)
        self.server = servers.add(name)
        self.state = self.server.folder / "state"
        self.address = None
        self.ledger = collections.Counter()

    def deploy(self, cluster):
        cluster.create(f"{self.name}-in", PARTITIONS)
        cluster.create(f"{self.name}-out", PARTITIONS)
        self._launch(cluster.bootstrap)

    def _launch(self, address):
        self.address = address
        arguments = [address, self.name, "only-instance", self.state]
        command = java_command("ExactlyOnceCounter", *arguments, classes=os.environ["OTTLA_TEST_JAVA"])
        self.server.start(command, JAVA_LOG_AT_INFO)
        self.server.wait_until(lambda: "State transition from REBALANCING to RUNNING" in self.server.output())

    def start(self, address):
        self._launch(address)
        # Streams silently rebuilds a store whose offsets do not fit the changelog, which the counts would not show.
        restored = [int(records) for records in RESTORED.findall(self.server.output())]
        assert [records == 0 for records in restored] == [self.keeps_state] * PARTITIONS, restored

    def stop(self):
        self.server.stop()
        if not self.keeps_state:
            shutil.rmtree(self.state)

    def crash(self):
        """The machine is lost with its state directory."""
        self.server.kill()
        shutil.rmtree(self.state)

    def feed(self):
        words = WORDS * REPETITIONS
        topics.produce(self.address, f"{self.name}-in", dict.fromkeys(range(PARTITIONS), words))
        self.ledger.update(words * PARTITIONS)

    def verify(self):
        output = f"{self.name}-out"
        self.server.wait_until(lambda: len(topics.read(self.address, output)) >= self.ledger.total())
        counts = collections.defaultdict(list)
        for word, count in topics.read(self.address, output):
            counts[word.decode()].append(int(count))
        assert counts == {word: list(range(1, total + 1)) for word, total in self.ledger.items()}
