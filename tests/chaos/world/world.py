"""Combines brokers, network, disks and clocks, and offers the operations that faults use."""

import contextlib
import os
import subprocess
import time
from pathlib import Path

from harness.exits import UnexpectedExit, check_command

from . import clock, disk, tls
from .cluster import SETTINGS, Broker, Cluster
from .network import MONITOR, PROBE, Network

HOSTS = range(1, 9)
SPARE_HOSTS = 2
STRANGER = 9
STOP_TIMEOUT = 150.0


class World:
    """Hosts with disks and clocks: `size` members, two spare ones for scaling, and one stranger."""

    def __init__(self, folder, size, seed, note, more_settings=None):
        self.folder, self.note = Path(folder), note
        self.topic, self.partitions = "chaos", 6
        hosts = HOSTS[: size + SPARE_HOSTS]
        self.network = Network([*hosts, STRANGER, MONITOR, PROBE], seed)
        self.library = clock.build(self.folder)
        addresses = ",".join(f"{Network.address(host)}:9092" for host in range(1, size + 1))
        settings = {**SETTINGS, **(more_settings or {}), "controller.quorum.bootstrap.servers": addresses}
        brokers = {host: self._broker(host, settings) for host in hosts}
        self.spare = list(hosts[size:])
        self.cluster = Cluster(brokers, range(1, size + 1))
        self._stranger = None
        self.ended_by_themselves = []
        # The begin, the end and the error of each period in which a clock was wrong, in seconds.
        self.clock_steps = []
        self.topic_settings = {}
        # The planned change that is under way, as a `checker.alert_history.Operation`.
        self.operation = None
        # This is called with the members once brokers have joined, and before brokers leave for good.
        self.on_resize = lambda members: None

    def _broker(self, host, settings):
        folder = self.folder / f"broker{host}"
        folder.mkdir()
        own_clock = clock.Clock(self.library, folder / "clock")
        return Broker(host, folder, disk.Disk(folder, host), own_clock, settings)

    def start(self):
        """Starts the members and makes the topic."""
        for number in sorted(self.cluster.members):
            self.cluster.brokers[number].launch()
        missing = self.cluster.wait_whole(90)
        if missing:
            raise AssertionError(f"the cluster did not come up: {missing}")
        self.create_topic(self.topic, self.partitions)

    def create_topic(self, name, partitions, settings=None, replication_factor=3):
        """Creates a topic and waits until its replicas are in sync."""
        self.topic_settings[name] = settings or {}
        configs = [{"Name": key, "Value": value} for key, value in (settings or {}).items()]
        topic = {"Name": name, "NumPartitions": partitions, "ReplicationFactor": replication_factor, "Configs": configs, "Assignments": []}
        answer = self.cluster.ask("CreateTopics", {"Topics": [topic], "timeoutMs": 15_000}, timeout=30)
        assert answer and answer["Topics"][0]["ErrorCode"] == 0, answer
        missing = self.cluster.wait_whole(60)
        if missing:
            raise AssertionError(f"the topic did not come up: {missing}")

    def min_insync_replicas(self, topic):
        """The value of min.insync.replicas that applies to a topic."""
        return int({**SETTINGS, **self.topic_settings.get(topic, {})}["min.insync.replicas"])

    @contextlib.contextmanager
    def operating(self, operation):
        """Declares that the block carries out a planned change."""
        outer, self.operation = self.operation, operation
        try:
            yield
        finally:
            self.operation = outer

    def stranger(self):
        """A broker that has founded a cluster of its own, stopped."""
        if self._stranger is None:
            settings = {**SETTINGS, "ottla.cluster.id": "c3RyYW5nZXItaW4tYS1sYW5k"[:22]}
            self._stranger = self._broker(STRANGER, settings)
            self._stranger.start()
            self._stranger.kill()
        return self._stranger

    def stop(self, number):
        """SIGTERM; returns the seconds it took. One that does not end is killed, and that is noted."""
        broker, begin = self.cluster.brokers[number], time.monotonic()
        if not broker.is_running:
            return 0.0
        try:
            broker.stop(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self.note(f"broker {number} did not end within {STOP_TIMEOUT} s after SIGTERM and was killed")
            broker.kill()
        return time.monotonic() - begin

    def look_for_dead(self):
        """Records panics and unasked exits, and restarts the members that do not run."""
        self._check_exits()
        for number in sorted(self.cluster.members):
            self.cluster.brokers[number].launch()

    def _check_exits(self) -> None:
        for broker in self._all_brokers():
            try:
                broker.check_exit()
            except UnexpectedExit as error:
                self.note(str(error).splitlines()[0])
                self.ended_by_themselves.append(str(error))

    def _all_brokers(self) -> list[Broker]:
        return [*self.cluster.brokers.values(), *([self._stranger] if self._stranger else [])]

    def ottla(self, *words, timeout=180):
        """Our own command line against the cluster."""
        command = [os.environ["OTTLA_BIN"], *words, "--bootstrap", self.cluster.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False)
        check_command(command, done.returncode, done.stderr)
        self.note(f"ottla {' '.join(words)}: {done.returncode} {(done.stdout + done.stderr).strip()[-200:]!r}")
        return done.returncode == 0

    def unregister(self, number):
        """Takes a stopped broker out of the cluster for good."""
        controller = self.cluster.controller()
        with tls.connect(self.cluster.brokers[controller].bootstrap) as wire:
            answer = wire.call("UnregisterBroker", {"BrokerId": number})
        self.note(f"broker {number} unregistered: error {answer['ErrorCode']}")

    def heal(self):
        """Reverts all faults that are still active."""
        self.network.heal()
        for broker in self.cluster.brokers.values():
            broker.disk.make_room()
            broker.clock.set(0)
            if broker.disk.group.works:
                broker.disk.group.limit(0, 0)

    def close(self):
        """Ends all brokers; what they printed stays."""
        for broker in self._all_brokers():
            broker.kill()
            broker.disk.group.remove()
        self._check_exits()
        self.network.close()

    def keep_data(self) -> None:
        """Copies each data directory to its broker's folder, because the disks vanish with the run."""
        for broker in self._all_brokers():
            if broker.disk.data.exists():
                subprocess.run(["cp", "-a", broker.disk.data, broker.folder], check=False)
