"""The brokers of a run, with their hosts, disks, clocks and metadata."""

import contextlib
import time

from harness.brokers import CLUSTER_ID, Ottla
from harness.cluster import SHARED

from . import tls
from .network import Network, address

PORT, HTTP_PORT = 9092, 9644
RACKS = "abc"
SETTINGS = {
    **SHARED,
    "ottla.cluster.id": CLUSTER_ID,
    "log.segment.bytes": 1 << 20,
    "offsets.topic.num.partitions": 4,
    "log.index.size.max.bytes": 64 << 10,
    "group.consumer.heartbeat.interval.ms": 1000,
    "group.consumer.min.heartbeat.interval.ms": 1000,
    "group.min.session.timeout.ms": 3000,
    "transaction.state.log.num.partitions": 4,
    "share.coordinator.state.topic.num.partitions": 4,
    "group.share.heartbeat.interval.ms": 1000,
    "group.share.min.heartbeat.interval.ms": 1000,
    "ottla.log.level": "info",
}


class Broker(Ottla):
    """A broker on a host of its own. Hosts 1, 2, 3, 4 and so on are in the racks a, b, c, a and so on."""

    def __init__(self, host, folder, disk, clock, settings):
        super().__init__(settings, folder=folder, data_dirs=[disk.data], node_id=host)
        self.host, self.disk, self.clock = host, disk, clock
        self.rack = RACKS[(host - 1) % len(RACKS)]
        self.bootstrap = f"{address(host)}:{PORT}"
        self.tls = tls.context()
        self.is_stopped = False
        self.starts = 0

    def properties(self):
        http = {"ottla.http.listener": f"{address(self.host)}:{HTTP_PORT}"}
        return {**super().properties(), "broker.rack": self.rack, **http, **tls.broker_settings(self.bootstrap)}

    def command(self):
        return [*Network.inside(self.host), *super().command()]

    def launch(self):
        """Starts the process unless it is running, and logs the time. Does not wait for readiness."""
        if self.is_running:
            return self
        self.environment = self.clock.environment()
        with open(self.log_path, "a", encoding="utf-8") as log:
            log.write(f"---- launched at {time.time():.3f}\n")
        super().launch()
        self.disk.group.take(self.pid)
        self.starts += 1
        self.is_stopped = False
        return self


class Cluster:
    """Brokers by their id. `members` are those that are meant to belong to it now."""

    def __init__(self, brokers, members):
        self.brokers, self.members = brokers, set(members)

    @property
    def bootstrap(self):
        """The addresses of the members."""
        return ",".join(self.brokers[number].bootstrap for number in sorted(self.members))

    def running(self):
        """Members that run and are not stopped by a signal."""
        return [number for number in sorted(self.members) if self.brokers[number].is_running and not self.brokers[number].is_stopped]

    def in_rack(self, rack):
        """The members in a rack."""
        return [number for number in sorted(self.members) if self.brokers[number].rack == rack]

    def without(self, lost):
        """The same cluster, in which only the members other than `lost` are asked."""
        return Cluster(self.brokers, self.members - set(lost))

    def ask(self, api, body, version=None, timeout=3):
        """The answer of the first member that gives one, or nothing."""
        for number in self.running():
            with contextlib.suppress(OSError, AssertionError, ValueError):
                with tls.connect(self.brokers[number].bootstrap, timeout=timeout) as wire:
                    return wire.call(api, body, version)
        return None

    def metadata(self):
        """Returns (broker ids, controller, partitions by topic and index), or None if no broker responds."""
        answer = self.ask("Metadata", {"Topics": None, "AllowAutoTopicCreation": False}, 9)
        if answer is None:
            return None
        rows = {
            (topic["Name"], row["PartitionIndex"]): row for topic in answer["Topics"] for row in topic["Partitions"]
        }
        return {item["NodeId"] for item in answer["Brokers"]}, answer["ControllerId"], rows

    def controller(self):
        """The controller's id, or nothing."""
        seen = self.metadata()
        return seen[1] if seen and seen[1] in self.brokers else None

    def what_is_missing(self):
        """Describes why the cluster is unhealthy; empty if all members are up and all replicas in sync."""
        down = [number for number in sorted(self.members) if not self.brokers[number].is_running]
        if down:
            return f"brokers {down} do not run"
        for number in sorted(self.members):
            missing = self._missing_for(number)
            if missing:
                return f"broker {number} reports: {missing}"
        return ""

    def _missing_for(self, number):
        try:
            with tls.connect(self.brokers[number].bootstrap, timeout=5) as wire:
                answer = wire.call("Metadata", {"Topics": None, "AllowAutoTopicCreation": False}, 9)
        except (OSError, AssertionError, ValueError) as error:
            return f"no answer ({error!r})"
        seen = {item["NodeId"] for item in answer["Brokers"]}
        if seen != self.members:
            return f"brokers {sorted(seen)} of {sorted(self.members)}"
        for topic in answer["Topics"]:
            for row in topic["Partitions"]:
                if row["LeaderId"] not in self.members or set(row["IsrNodes"]) != set(row["ReplicaNodes"]):
                    name = f"{topic['Name']}-{row['PartitionIndex']}"
                    return f"{name} leader {row['LeaderId']} isr {row['IsrNodes']} of {row['ReplicaNodes']}"
        return ""

    def wait_whole(self, timeout):
        """Waits until nothing is missing; returns what still is after `timeout` seconds."""
        end = time.monotonic() + timeout
        while (missing := self.what_is_missing()) and time.monotonic() < end:
            time.sleep(0.3)
        return missing
