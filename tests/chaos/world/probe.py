"""A client that no fault of the network affects. Each second it asks every broker for metadata, and writes to it."""

import contextlib
import threading
import time
from dataclasses import dataclass
from typing import Any

from checker.alert_history import PROBE_TOPIC, Partition

from harness import batches
from harness.wire import Wire

from . import tls
from .network import PROBE, Network
from .world import World

# A request is given up after this many seconds, and an answer is out of date after twice as many.
TIMEOUT = 2.5
QUORUM = {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]}


@dataclass(frozen=True)
class ControllerView:
    """The metadata of a broker that leads the quorum."""

    t: float
    broker: int
    epoch: int
    voters: list[int]
    unfenced: list[int]
    partitions: list[Partition]


class Probe:
    """`watch` runs on one thread for each broker. The other methods return the latest results."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.answered_at: dict[int, float] = {}
        self.views: dict[int, ControllerView] = {}
        self.written_at: dict[str, float] = {}
        self.write_seconds: list[float] = []

    def watch(self, broker: int, stop: threading.Event) -> None:
        with Network.entered(PROBE):
            while not stop.wait(1):
                if not self.world.cluster.brokers[broker].is_running:
                    continue
                bootstrap = self.world.cluster.brokers[broker].bootstrap
                with contextlib.suppress(OSError), tls.connect(bootstrap, timeout=TIMEOUT) as wire:
                    self._ask(broker, wire)

    def silent(self, brokers: set[int]) -> list[int]:
        return sorted(broker for broker in brokers if not _is_recent(self.answered_at.get(broker, 0)))

    def controller(self, down: list[int]) -> ControllerView | None:
        views = [view for view in list(self.views.values()) if _is_recent(view.t) and view.broker not in down]
        return max(views, key=lambda view: view.epoch, default=None)

    def unwritable(self, partitions: list[Partition]) -> list[str]:
        probed = [partition.name for partition in partitions if partition.topic.startswith(PROBE_TOPIC)]
        return [name for name in probed if not _is_recent(self.written_at.get(name, 0))]

    def take_slowest_write(self) -> float:
        """The longest duration of the writes that have ended since the last call, in seconds."""
        durations = [self.write_seconds.pop() for _ in range(len(self.write_seconds))]
        return max(durations, default=0.0)

    def _ask(self, broker: int, wire: Wire) -> None:
        metadata = wire.call("Metadata", {"Topics": None, "AllowAutoTopicCreation": False}, 9)
        self.answered_at[broker] = time.time()
        # A broker also names itself as the controller when it knows none.
        view = self._describe(broker, wire, metadata) if metadata["ControllerId"] == broker else None
        if view:
            self.views[broker] = view
        else:
            self.views.pop(broker, None)
        self._write(broker, wire, metadata)

    def _describe(self, broker: int, wire: Wire, metadata: dict[str, Any]) -> ControllerView | None:
        answer = wire.call("DescribeQuorum", QUORUM, 0)
        quorum = None if answer["ErrorCode"] else answer["Topics"][0]["Partitions"][0]
        if not quorum or quorum["ErrorCode"] or quorum["LeaderId"] != broker:
            return None
        moves = wire.call("ListPartitionReassignments", {"TimeoutMs": 1000, "Topics": None}, 0)["Topics"]
        moving = [(topic["Name"], row) for topic in moves for row in topic["Partitions"]]
        adding = {(name, row["PartitionIndex"]): row["AddingReplicas"] for name, row in moving}
        partitions = []
        for topic in metadata["Topics"]:
            name, min_insync_replicas = topic["Name"], self.world.min_insync_replicas(topic["Name"])
            for row in topic["Partitions"]:
                index, replicas = row["PartitionIndex"], (row["ReplicaNodes"], row["IsrNodes"])
                added = adding.get((name, index), [])
                partitions.append(Partition(name, index, row["LeaderId"], *replicas, added, min_insync_replicas))
        voters = [voter["ReplicaId"] for voter in quorum["CurrentVoters"]]
        unfenced = [node["NodeId"] for node in metadata["Brokers"]]
        return ControllerView(time.time(), broker, quorum["LeaderEpoch"], voters, unfenced, partitions)

    def _write(self, broker: int, wire: Wire, metadata: dict[str, Any]) -> None:
        records, topics = batches.batch([b"probe"]), []
        for topic in metadata["Topics"]:
            led = [row["PartitionIndex"] for row in topic["Partitions"] if row["LeaderId"] == broker]
            if led and topic["Name"].startswith(PROBE_TOPIC):
                rows = [{"Index": index, "Records": records} for index in led]
                topics.append({"Name": topic["Name"], "PartitionData": rows})
        if not topics:
            return
        begin = time.time()
        try:
            answer = wire.call("Produce", {"Acks": -1, "TimeoutMs": 2000, "TopicData": topics}, 9)
        finally:
            self.write_seconds.append(time.time() - begin)
        for topic in answer["Responses"]:
            for row in topic["PartitionResponses"]:
                if row["ErrorCode"] == 0:
                    self.written_at[f"{topic['Name']}-{row['Index']}"] = time.time()


def _is_recent(t: float) -> bool:
    return time.time() - t < 2 * TIMEOUT
