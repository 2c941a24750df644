"""The applications' part in each phase of a move. The caller operates the mirror."""

from . import karapace, topics
from .consumers import Consumers
from .debezium import Debezium
from .streams import WordCount

RACKS = 3


class Move:
    """Moves every application from the cluster `source` to the address `target`; Karapace only if it is installed."""

    def __init__(self, servers, source, target):
        self.source = source
        self.target = target
        self.consumers = Consumers()
        self.applications = [
            self.consumers,
            Debezium(servers),
            WordCount(servers, "kept", keeps_state=True),
            WordCount(servers, "restored", keeps_state=False),
        ]
        if karapace.PYTHON:
            self.applications.append(karapace.Karapace(servers))

    def _feed(self):
        for application in self.applications:
            application.feed()

    def _verify(self):
        for application in self.applications:
            application.verify()

    def deploy_at_source(self):
        for application in self.applications:
            application.deploy(self.source)
        self._feed()
        self._verify()

    def move_consumers(self):
        self._feed()
        self.consumers.move_groups(self.target)
        self._verify()

    def move_producers(self, promote):
        """Moves one application at a time while the others work. `promote` takes the patterns of its topics."""
        for application in self.applications:
            self._feed()
            application.stop()
            application.feed_backlog()
            promote(application.topics)
            self._assert_same_end_offsets(application.topics)
            # No new record may precede this check, because it would release an application that waits at a marker.
            application.start(self.target)
            application.verify()
        self._feed()
        self._verify()

    def _assert_same_end_offsets(self, patterns):
        """Detects a promotion that takes an offset, even if this version of the application tolerates that."""
        at_source = topics.end_offsets(self.source.bootstrap, patterns)
        assert any(at_source.values()), patterns
        assert topics.end_offsets(self.target, patterns) == at_source

    def restart_without_source(self):
        """Each application must recover from logs that both clusters have written, and that are in every rack."""
        for broker in self.source.brokers.values():
            broker.kill()
        for application in self.applications:
            application.stop()
            application.feed_backlog()
            application.start(self.target)
        self._feed()
        self._verify()
        for partition, racks in topics.replica_racks(self.target, [".*"]).items():
            assert len(racks) == RACKS, partition
