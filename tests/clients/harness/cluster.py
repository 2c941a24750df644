"""Several brokers of one flavour that make a cluster."""

import contextlib

from .brokers import flavour, for_each
from .waiting import eventually
from .wire import create_topic

SHARED = {
    "default.replication.factor": 3,
    "min.insync.replicas": 2,
    "group.initial.rebalance.delay.ms": 0,
    "broker.session.timeout.ms": 6000,
    "replica.lag.time.max.ms": 6000,
}


class Cluster:
    """Brokers 1..size; settings are shared by all, `make(settings, node_id=...)` makes one. `defaults` replaces SHARED."""

    def __init__(self, size=3, settings=None, make=None, defaults=SHARED):
        make = make or flavour()
        self.settings = {**defaults, **(settings or {})}
        self.brokers = {number: make(dict(self.settings), node_id=number) for number in range(1, size + 1)}
        own = next(iter(self.brokers.values())).flavour == "ottla"
        for broker in self.brokers.values():
            if own:
                servers = ",".join(item.bootstrap for item in self.brokers.values())
                broker.settings["controller.quorum.bootstrap.servers"] = servers
            else:
                voters = ",".join(f"{item.node_id}@127.0.0.1:{item.ports[2]}" for item in self.brokers.values())
                broker.settings["controller.quorum.voters"] = voters

    @property
    def bootstrap(self):
        """The comma-separated addresses of all brokers."""
        return ",".join(item.bootstrap for item in self.brokers.values())

    def start(self):
        """Starts all and waits until each knows all, and until a cluster of three or five can spare any broker."""
        for broker in self.brokers.values():
            broker.launch()
        for broker in self.brokers.values():
            broker.wait_ready()
        eventually(lambda: all(self.sees(number) == set(self.brokers) for number in self.brokers), 40)
        # A majority may found the cluster, and the others become voters later.
        if len(self.brokers) in (3, 5):
            eventually(lambda: self.voters() == set(self.brokers), 40)
        return self

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.destroy()
            raise

    def __exit__(self, *_):
        self.destroy()

    def destroy(self):
        """Kills all brokers and removes their data."""
        for item in self.brokers.values():
            item.kill()
        for_each(self.brokers.values(), lambda item: item.destroy())

    def add(self, number):
        """Starts one more broker, of ours, and waits until it knows all."""
        servers = f"{self.bootstrap}"
        item = flavour()({**self.settings, "controller.quorum.bootstrap.servers": servers}, node_id=number)
        self.brokers[number] = item
        item.start()
        eventually(lambda: self.sees(number) == set(self.running()), 40)
        return item

    def running(self):
        """The ids of the brokers whose process is alive."""
        return [number for number, item in self.brokers.items() if item.is_running]

    def sees(self, number):
        """The brokers that one broker knows."""
        with self.brokers[number].wire(timeout=5) as wire:
            return {item["NodeId"] for item in wire.call("Metadata", {"Topics": []}, 9)["Brokers"]}

    def anyone(self):
        """A connection to a broker that runs."""
        for item in self.brokers.values():
            if item.is_running:
                with contextlib.suppress(OSError):
                    return item.wire()
        raise AssertionError("no broker runs")

    def controller(self):
        """The controller's connection; topics are created there or anywhere."""
        with self.anyone() as wire:
            return wire.call("Metadata", {"Topics": []}, 9)["ControllerId"]

    def voters(self):
        """The voters of the metadata quorum."""
        with self.anyone() as wire:
            asked = [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]
            answer = wire.call("DescribeQuorum", {"Topics": asked}, 1)
            return {item["ReplicaId"] for item in answer["Topics"][0]["Partitions"][0]["CurrentVoters"]}

    def create(self, topic, partitions=1, replication_factor=3, configs=None, cut_off=(), **fields):
        """Creates a topic, and waits until each running broker that is not `cut_off` reports leaders and full ISRs."""
        with self.anyone() as wire:
            answer = create_topic(wire, topic, partitions, configs, replication_factor, **fields)
            assert answer["ErrorCode"] == 0, answer
        eventually(lambda: self.is_whole(topic, [number for number in self.running() if number not in cut_off]), 60, pause=0.02)

    def partitions(self, topic, number=None):
        """Index -> the partition as Metadata shows it, on the given broker or on any."""
        with self.anyone() if number is None else self.brokers[number].wire(timeout=5) as wire:
            answer = wire.call("Metadata", Topics=[{"Name": topic}], AllowAutoTopicCreation=False)["Topics"][0]
            assert answer["ErrorCode"] == 0, answer
            return {item["PartitionIndex"]: item for item in answer["Partitions"]}

    def is_whole(self, topic, numbers=None):
        """Whether the given brokers, or all that run, agree that each partition has a leader and all replicas in sync.

        Brokers apply metadata independently, so one of them alone may report the state before a restart or a move.
        """
        first, *others = [self.partitions(topic, number) for number in numbers or self.running()]
        is_full = all(row["LeaderId"] > 0 and len(row["IsrNodes"]) == len(row["ReplicaNodes"]) for row in first.values())
        return bool(first) and is_full and all(other == first for other in others)

    def leader(self, topic, partition=0):
        """The id of a partition's leader."""
        return self.partitions(topic)[partition]["LeaderId"]

    def to_leaders(self, topic):
        """A function that gives a connection to a partition's leader; waits for one."""

        def connect(partition):
            number = eventually(lambda: max(0, self.leader(topic, partition)), 60)
            return self.brokers[number].wire()

        return connect

    def wait_unlisted(self, number, timeout=60):
        """Waits until the other brokers no longer list a broker."""
        eventually(lambda: all(number not in self.sees(other) for other in self.running() if other != number), timeout)
