"""Operations and outages that last long enough for the alerts. A drill begins and ends with a whole cluster of three.

A drill with an outage holds it until the expected alerts fire, so a run cannot pass without having seen them."""

import contextlib
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor

from checker.alert_history import PROBE_TOPIC, Operation, minutes
from checker.alerts import GRACE
from checker.dashboards import SETTLED
from world import tls
from world.links import both_ways, table
from world.network import MONITOR
from world.world import World

from harness import batches
from harness.waiting import eventually
from harness.wire import produce

from .changes import add_spare_brokers, remove_spare_brokers
from .faults import FAULTS

# A throttled move advances by whole fetches, which have to shrink with the rules' durations.
SETTINGS = {"replica.fetch.max.bytes": 64 << 10}
THROTTLE = ("--throttle", "50000")
BALLAST_TOPIC, BALLAST_PARTITIONS, BALLAST_BATCHES, BALLAST_BATCH_BYTES = "ballast", 6, 50, 64 << 10
# An operation outlasts the alerts about replicas, moves and clients by this many seconds.
OPERATION_SECONDS = minutes(15) + 5
# The alert about restarts counts more than this many of one broker, planned or not.
MAX_ROUNDS = 3
# A restarting broker stays away long enough to be scraped as down, and is back well within three minutes of the rules.
AWAY_SECONDS = minutes(1)
TIMEOUT = 240


class Drills:
    """`firing` returns the names of the alerts that fire now."""

    def __init__(self, world: World, firing: Callable[[], set[str]], seed: int) -> None:
        self.world, self.cluster, self.firing = world, world.cluster, firing
        self.dice = random.Random(seed)
        self.findings: list[str] = []
        self.has_ballast = False

    def run(self, name: str) -> None:
        self.world.note(f"drill {name}")
        DRILLS[name](self)
        self._await_whole()
        self.world.look_for_dead()

    def rolling_restart(self) -> None:
        end = time.monotonic() + OPERATION_SECONDS
        for number in sorted(self.cluster.members) * MAX_ROUNDS:
            with self.world.operating(Operation("a rolling restart", restarting=number)):
                self.world.stop(number)
                time.sleep(AWAY_SECONDS)
                self.cluster.brokers[number].launch()
                self._await_whole()
            if time.monotonic() > end:
                return

    def scaling(self) -> None:
        """Scales up, rebalances, drains and scales down."""
        self._grow()
        for name, words in (("a rebalancing", ["rebalance"]), ("a drain", ["drain", *map(str, self.world.spare)])):
            with self._moving(name, *words) as command:
                time.sleep(OPERATION_SECONDS)
                assert not command.done(), f"{name} has ended too early to test the alerts"
            assert command.result(), f"{name} has failed"
        remove_spare_brokers(self.world)

    def blocked_move(self) -> None:
        """A move is paused, loses its target, and then loses another broker. Meanwhile, a zone holds two replicas."""
        self._grow()
        same_rack, target = self.world.spare
        self._reassign(PROBE_TOPIC, [1, same_rack, 2])
        with self._moving("a rebalancing", "rebalance", "--topic", BALLAST_TOPIC):
            blocked = Operation("a blocked rebalancing", is_blocked=True)
            with self.world.operating(blocked):
                self._steer("--pause")
                self._expect(15, "OttlaMoveStalled")
                self._steer("--resume")
            eventually(lambda: "OttlaMoveStalled" not in self.firing(), TIMEOUT, 0.5)
            with self._killed(target):
                self._expect(15, "OttlaBrokersFenced", "OttlaMoveStalled")
            self._expect(30, "OttlaZoneLossNotTolerated", at_least=0)
            with self._killed(3):
                self._expect(5, "OttlaBrokersFenced", "OttlaBrokerUnreachable")
        assert self.world.ottla("cluster", "drain", *map(str, self.world.spare), "--execute"), "the drain has failed"
        remove_spare_brokers(self.world)

    def blocked_restart(self) -> None:
        """A broker stops with a permit, and does not return."""
        number = self._any_member()
        with self.world.operating(Operation("a rolling restart", restarting=number, is_blocked=True)):
            self.world.stop(number)
            self._expect(15, "OttlaBrokerUnreachable", "OttlaBrokersFenced", "OttlaPartitionsUnderReplicated")
            self.cluster.brokers[number].launch()

    def lost_leader(self) -> None:
        """The only replica of a partition dies, whose group had no lag. Another topic needs all three replicas."""
        single, strict, group = "single", f"{PROBE_TOPIC}-strict", "idle"
        self.world.create_topic(single, 1, replication_factor=1)
        self.world.create_topic(strict, 2, {"min.insync.replicas": "3"})
        assert self.world.ottla("produce", single, "record")
        assert self.world.ottla("group", "reset-offsets", group, "--topic", single, "--to-latest", "--execute")
        with self._killed(self.cluster.metadata()[2][single, 0]["LeaderId"]):
            self._expect(1, "OttlaPartitionsOffline", "OttlaPartitionsUnderMinIsr", at_least=2 * SETTLED)
        self._await_whole()
        assert self.world.ottla("group", "delete", group)
        assert self.world.ottla("topic", "delete", single, strict, "--yes")

    def no_quorum(self) -> None:
        with self._killed(*self.dice.sample(sorted(self.cluster.members), 2)):
            self._expect(1, "OttlaNoController", at_least=2 * SETTLED)

    def all_down(self) -> None:
        with self._killed(*self.cluster.members):
            self._expect(1, "OttlaClusterDown")

    def isolated_controller(self) -> None:
        """The other brokers replace the controller, while Prometheus and the clients still reach it."""
        with self._cut(self.cluster.controller(), self.cluster.members):
            self._expect(10, "OttlaBrokersFenced", "OttlaPartitionsUnderReplicated")

    def hidden_controller(self) -> None:
        """The cluster is healthy, but Prometheus cannot reach its controller."""
        with self._cut(self.cluster.controller(), {MONITOR}):
            self._expect(3, "OttlaBrokerUnreachable")

    def full_disk(self) -> None:
        fault = FAULTS["disk-full"](self.world, self.dice)
        self.world.note(fault.begin())
        self._expect(5, "OttlaDiskAlmostFull")
        fault.end()

    def _expect(self, deadline: float, *names: str, at_least: float = SETTLED + 5) -> None:
        """Waits for alerts that are due in `deadline` minutes, and for `at_least` seconds to test the dashboards."""
        end = time.monotonic() + minutes(deadline) + 2 * GRACE
        time.sleep(at_least)
        while (missing := set(names) - self.firing()) and time.monotonic() < end:
            time.sleep(0.5)
        self.findings += [f"alerts: a drill has waited in vain for {name}" for name in sorted(missing)]

    def _any_member(self) -> int:
        return int(self.dice.choice(sorted(self.cluster.members)))

    def _await_whole(self) -> None:
        missing = self.cluster.wait_whole(TIMEOUT)
        assert not missing, f"the cluster did not recover: {missing}"

    @contextlib.contextmanager
    def _killed(self, *numbers: int) -> Iterator[None]:
        self.world.note(f"kill -9 of {sorted(numbers)}")
        for number in numbers:
            self.cluster.brokers[number].kill()
        yield
        for number in numbers:
            self.cluster.brokers[number].launch()
        eventually(lambda: self._is_back(numbers), TIMEOUT, 0.5)

    def _is_back(self, numbers: tuple[int, ...]) -> bool:
        """Unlike a whole cluster, this does not need the moves to end."""
        seen = self.cluster.metadata()
        if seen is None or not seen[0].issuperset(numbers):
            return False
        rows = [row for (topic, _), row in seen[2].items() if topic != BALLAST_TOPIC]
        return all(row["LeaderId"] >= 0 and set(row["IsrNodes"]) == set(row["ReplicaNodes"]) for row in rows)

    @contextlib.contextmanager
    def _cut(self, number: int, others: set[int]) -> Iterator[None]:
        self.world.note(f"broker {number} cut off from hosts {sorted(others - {number})}")
        rules = table(both_ways([number], others))
        self.world.network.impose(rules)
        yield
        self.world.network.heal(rules)

    @contextlib.contextmanager
    def _moving(self, name: str, *words: str) -> Iterator[Future[bool]]:
        """Runs a throttled plan during the block, and then lets it finish quickly."""
        with self.world.operating(Operation(name)), ThreadPoolExecutor() as threads:
            command = threads.submit(self.world.ottla, "cluster", *words, "--execute", *THROTTLE, timeout=4 * TIMEOUT)
            body = {"TimeoutMs": 5000, "Topics": None}
            eventually(lambda: (self.cluster.ask("ListPartitionReassignments", body, 0) or {})["Topics"], TIMEOUT, 0.5)
            try:
                yield command
            finally:
                self.world.ottla("cluster", "plans", "--throttle", "1000000")
        self._await_whole()

    def _steer(self, flag: str) -> None:
        assert self.world.ottla("cluster", "plans", flag), f"the plan has refused {flag}"

    def _reassign(self, topic: str, replicas: list[int]) -> None:
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]
        answer = self.cluster.ask("AlterPartitionReassignments", {"TimeoutMs": 5000, "Topics": topics}, 0, timeout=10)
        assert answer and answer["Responses"][0]["Partitions"][0]["ErrorCode"] == 0, answer
        eventually(lambda: self.cluster.metadata()[2][topic, 0]["ReplicaNodes"] == replicas, TIMEOUT, 0.5)

    def _fill(self, index: int) -> None:
        leader = self.cluster.metadata()[2][BALLAST_TOPIC, index]["LeaderId"]
        records = batches.batch([bytes(BALLAST_BATCH_BYTES)])
        with tls.connect(self.cluster.brokers[leader].bootstrap) as wire:
            for _ in range(BALLAST_BATCHES):
                assert produce(wire, BALLAST_TOPIC, records, index)["ErrorCode"] == 0

    def _grow(self) -> None:
        """Adds the spare brokers, after it has written enough records to keep a throttled move busy."""
        if not self.has_ballast:
            self.world.create_topic(BALLAST_TOPIC, BALLAST_PARTITIONS)
            with ThreadPoolExecutor(BALLAST_PARTITIONS) as threads:
                list(threads.map(self._fill, range(BALLAST_PARTITIONS)))
            self.has_ballast = True
        missing = add_spare_brokers(self.world)
        assert not missing, f"the cluster did not grow: {missing}"


DRILLS: dict[str, Callable[[Drills], None]] = {
    "rolling-restart": Drills.rolling_restart,
    "scaling": Drills.scaling,
    "blocked-move": Drills.blocked_move,
    "blocked-restart": Drills.blocked_restart,
    "lost-leader": Drills.lost_leader,
    "no-quorum": Drills.no_quorum,
    "all-down": Drills.all_down,
    "isolated-controller": Drills.isolated_controller,
    "hidden-controller": Drills.hidden_controller,
    "full-disk": Drills.full_disk,
}
