"""Three brokers of a released build are replaced one by one, and put back, without losing or repeating a write."""

import functools
import itertools
import signal
from contextlib import ExitStack

import pytest
from builds import TOPIC, BrokerOfBuild, finalized_levels, succeed

from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.transactions import TV1, TV2, Client
from harness.waiting import eventually
from harness.wire import alter_config, describe_config
from ledger import LedgerProducer, verify

from .load import PARTITIONS, Group, Transactions

SETTINGS = {
    "offsets.topic.num.partitions": PARTITIONS,
    "transaction.state.log.num.partitions": PARTITIONS,
    # Brokers then load each other's snapshots, and those of their own predecessor.
    "metadata.log.max.record.bytes.between.snapshots": 1024,
}
MAX_ELECTIONS = 30


class Roll:
    """Moves brokers between builds, and makes each of them work in every role."""

    def __init__(self, cluster, client, ledger, loads):
        self.cluster, self.client, self.ledger, self.loads = cluster, client, ledger, loads
        self.names = (f"admin-{number}" for number in itertools.count())

    def partitions(self, broker):
        with broker.wire() as wire:
            topics = wire.call("Metadata", Topics=None)["Topics"]
        return {topic["Name"]: topic["Partitions"] for topic in topics}

    def settle(self):
        """Waits for full ISRs and preferred leaders. Each broker then leads one partition of every topic."""

        def is_settled():
            with self.cluster.anyone() as wire:
                wire.call("ElectLeaders", {"ElectionType": 0, "TopicPartitions": None, "TimeoutMs": 30_000})
            for broker in self.cluster.brokers.values():
                for topic, rows in self.partitions(broker).items():
                    assert all(len(row["IsrNodes"]) == 3 for row in rows), (topic, rows)
                    assert {row["LeaderId"] for row in rows} == set(self.cluster.brokers), (topic, rows)
            return len(self.cluster.voters()) == 3

        eventually(is_settled, 120, pause=0.2)

    def controller(self, asked_broker=None):
        with asked_broker.wire() if asked_broker else self.cluster.anyone() as wire:
            asked = [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]
            quorum = succeed(wire.call("DescribeQuorum", {"Topics": asked}, 1)["Topics"][0]["Partitions"])[0]
        return self.cluster.brokers[quorum["LeaderId"]]

    def restart(self, broker, executable, is_killed=False):
        if is_killed:
            broker.kill()
        else:
            assert broker.stop(120)[1] == 0, broker.output()
        self.wait_for_progress()
        broker.executable = executable
        broker.restart()
        self.settle()

    def elect_controller_of(self, executable):
        """The successor of a stopped or killed controller is predictable, so later attempts suspend it first."""
        for attempt in range(MAX_ELECTIONS):
            if (controller := eventually(self.controller)).executable == executable:
                return controller
            if attempt > 0:
                self.suspend_until_replaced(controller)
            self.restart(controller, controller.executable, is_killed=attempt > 0)
        raise AssertionError(f"no broker of {executable} became the controller")

    def suspend_until_replaced(self, controller):
        """The connections of a suspended controller stay open, so the random election timeouts choose the successor."""
        other = next(broker for broker in self.cluster.brokers.values() if broker is not controller)
        controller.signal(signal.SIGSTOP)
        eventually(lambda: self.controller(other) is not controller, 120)

    def wait_for_progress(self):
        before = [(numbers, len(numbers)) for numbers in self.ledger.acknowledged.values()]
        eventually(lambda: all(len(numbers) > count + 20 for numbers, count in before), 120)
        for load in self.loads:
            load.wait_for_progress()
            if isinstance(load, Group):
                load.verify_committed(self.client)

    def administer(self, broker):
        """Sends requests that the broker forwards to the controller, and whose result all brokers must apply."""
        name = next(self.names)
        topic = {"Name": name, "NumPartitions": 1, "ReplicationFactor": 3}
        with broker.wire() as wire:
            succeed(wire.call("CreateTopics", Topics=[topic], timeoutMs=30_000)["Topics"])
            grown = {"Name": name, "Count": 2, "Assignments": None}
            succeed(wire.call("CreatePartitions", Topics=[grown], TimeoutMs=30_000)["Results"])
            succeed([alter_config(wire, TOPIC, name, {"retention.ms": 12_345_678})])

            def is_applied(other):
                with other.wire() as own:
                    value = describe_config(own, TOPIC, name)[1]["retention.ms"]["Value"]
                return (value, len(self.partitions(other)[name])) == ("12345678", 2)

            eventually(lambda: all(map(is_applied, self.cluster.brokers.values())))
            succeed(wire.call("DeleteTopics", {"TopicNames": [name], "TimeoutMs": 30_000}, 5)["Responses"])

    def exercise(self):
        """Runs the clients and the administration under a controller of each build in the cluster."""
        brokers = self.cluster.brokers.values()
        for executable in dict.fromkeys(broker.executable for broker in [eventually(self.controller), *brokers]):
            controller = self.elect_controller_of(executable)
            for broker in brokers:
                self.administer(broker)
            self.wait_for_progress()
            print(f"controller {controller.node_id} of {[broker.executable for broker in brokers]}")


@pytest.mark.timeout(1800)
def test_a_cluster_is_upgraded_and_rolled_back_under_load(released):
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(3, SETTINGS, functools.partial(BrokerOfBuild, released)))
        client = stack.enter_context(Client(cluster.bootstrap))
        with cluster.anyone() as wire:
            levels = finalized_levels(wire)
        for topic in ("ledger", "transactions"):
            cluster.create(topic, PARTITIONS)
        ledger = LedgerProducer(cluster.bootstrap, "ledger", PARTITIONS, acks="all", pause=0.005, size=50)
        # Consecutive names have consecutive hash codes, so each broker coordinates one client of each kind.
        names, kinds = range(PARTITIONS), ("classic", "consumer")
        groups = [Group(cluster.bootstrap, f"{kind}-{n}", kind, ledger) for kind in kinds for n in names]
        protocols = {"tv1": TV1, "tv2": TV2}
        loads = groups + [
            Transactions(cluster.bootstrap, f"{kind}-{n}", protocol, "transactions")
            for kind, protocol in protocols.items()
            for n in names
        ]
        for load in [ledger, *loads]:
            stack.callback(load.stopping.set)
            load.start()

        roll = Roll(cluster, client, ledger, loads)
        roll.wait_for_progress()
        roll.settle()
        for executable, broker in itertools.product([Ottla.binary(), released], cluster.brokers.values()):
            roll.restart(broker, executable)
            roll.exercise()
            with broker.wire() as wire:
                assert finalized_levels(wire) == levels

        assert (ledger.finish(), ledger.failed) == (0, [])
        eventually(lambda: all(group.has_read_all() for group in groups), 120)
        for load in loads:
            load.stop()
        for load in loads:
            load.verify(client)
        verdict = verify(functools.partial(client.leader, "ledger"), ledger)
        assert verdict.is_clean and verdict.stored == ledger.acknowledged_count, str(verdict)
        print(verdict, {load.name: load.counts() for load in loads})
