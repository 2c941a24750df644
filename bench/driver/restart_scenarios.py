"""How long consumers and transactions pause while a rolling restart moves their coordinators."""

import argparse
import contextlib
import dataclasses
import itertools
import statistics
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness.brokers import Broker
from harness.cluster import Cluster
from harness.waiting import eventually

from . import clusters, systems
from .restart_clients import INTERVALS, LIBRARIES, PARTITIONS, Client, Load, now_ms
from .traffic import Numbers, prefixed

GROUP, TRANSACTION = 0, 1
PREFERRED = 0
DATA_TOPICS = [*INTERVALS, "output"]
TOPICS = [*DATA_TOPICS, "__consumer_offsets", "__transaction_state"]
SETTINGS = {
    # With 50 partitions each, a restart of Kafka on a small machine would mostly measure their loading.
    "offsets.topic.num.partitions": 6,
    "transaction.state.log.num.partitions": 6,
    # These are Kafka's defaults, which the harness lowers for a single broker.
    "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3,
    "transaction.state.log.min.isr": 2,
}
# An election is measured for long enough to include a record of each topic.
ELECTION_SECONDS = max(INTERVALS.values()) + 0.5
START_TIMEOUT_SECONDS = 180
# A client that has not caught up this long after the brokers has stalled.
STALL_SECONDS = 15


@dataclasses.dataclass(frozen=True)
class Period:
    """A restart or an election, with Unix times in milliseconds."""

    # The records that were sent in this time belong to the period.
    sent_ms: range
    # The end of the wait for their commits, which cuts off the pause of a stalled client.
    ended_ms: int
    # These had not stalled before the period.
    clients: list[Client]
    stalled: list[Client]


def _id_at(cluster: Cluster, key_type: int, prefix: str, broker: int) -> str:
    """An id whose coordinator is `broker`."""

    def coordinator(key: str) -> int:
        with cluster.anyone() as wire:
            return max(0, int(wire.call("FindCoordinator", {"Key": key, "KeyType": key_type}, 3)["NodeId"]))

    keys = (f"{prefix}-{number}" for number in range(1000))
    return next(key for key in keys if eventually(partial(coordinator, key), 60) == broker)


def _clients(cluster: Cluster) -> list[Client]:
    """Each broker coordinates groups of each kind. Half of the transactions have both coordinators on one broker."""
    clients = []
    for library, broker in itertools.product(LIBRARIES, cluster.brokers):
        for protocol in ("classic", "consumer"):
            group = _id_at(cluster, GROUP, f"{library}-{protocol}-{broker}", broker)
            clients.append(Client(library, protocol, group, protocol, "frequent", ""))
        for topic, other in itertools.product(INTERVALS, (broker, broker % len(cluster.brokers) + 1)):
            prefix = f"{library}-{topic}-{broker}-{other}"
            group = _id_at(cluster, GROUP, prefix, broker)
            transactional_id = _id_at(cluster, TRANSACTION, prefix, other)
            clients.append(Client(library, f"{topic}_transactions", group, "classic", topic, transactional_id))
    return clients


def _wait_in_sync(cluster: Cluster) -> None:
    eventually(lambda: all(cluster.is_whole(topic) for topic in TOPICS), 120, 0.5)


def _elect_preferred_leaders(cluster: Cluster) -> None:
    def are_elected() -> bool:
        with cluster.anyone() as wire:
            wire.call("ElectLeaders", {"ElectionType": PREFERRED, "TopicPartitions": None, "TimeoutMs": 30_000}, 2)
        rows = [row for topic in TOPICS for row in cluster.partitions(topic).values()]
        return all(row["LeaderId"] == row["ReplicaNodes"][0] for row in rows)

    eventually(are_elected, 120, 0.5)


def _restart(cluster: Cluster, broker: Broker, down_seconds: float) -> None:
    broker.stop()
    time.sleep(down_seconds)
    broker.restart()
    _wait_in_sync(cluster)


def _elect(cluster: Cluster) -> None:
    _elect_preferred_leaders(cluster)
    time.sleep(ELECTION_SECONDS)


def _observe(load: Load, stalled: list[Client], action: Callable[[], None]) -> Period:
    clients = [client for client in load.clients if client not in stalled]
    began_ms = now_ms()
    action()
    sent_ms = range(began_ms, now_ms())
    behind = load.catch_up(clients, STALL_SECONDS)
    return Period(sent_ms, now_ms(), clients, behind)


def _roll(cluster: Cluster, load: Load, down_seconds: float) -> dict[str, list[Period]]:
    periods: dict[str, list[Period]] = {"restart": [], "election": []}
    stalled: list[Client] = []
    for broker in cluster.brokers.values():
        actions = {"restart": partial(_restart, cluster, broker, down_seconds), "election": partial(_elect, cluster)}
        for name, action in actions.items():
            period = _observe(load, stalled, action)
            periods[name].append(period)
            stalled += period.stalled
            stalled = [client for client in stalled if not load.has_committed(client, period.sent_ms.stop)]
    return periods


def _longest_pause_s(load: Load, clients: list[Client], period: Period) -> float:
    pauses_ms = [0]
    for client in set(clients).intersection(period.clients):
        committed_ms = load.histories[client.group].committed_ms
        sent = [sent_ms for sent_ms in load.sent_ms[client.topic] if sent_ms in period.sent_ms]
        pauses_ms += [min(committed_ms.get(sent_ms, period.ended_ms), period.ended_ms) - sent_ms for sent_ms in sent]
    return max(pauses_ms) / 1000


def _summary(load: Load, clients: list[Client], periods: dict[str, list[Period]]) -> Numbers:
    numbers: Numbers = {}
    for name, own in periods.items():
        pauses = [_longest_pause_s(load, clients, period) for period in own]
        numbers |= {f"{name}_{number}_s": pause for number, pause in enumerate(pauses, 1)}
        numbers[f"{name}_s"] = statistics.median(pauses)
    stalled = [client for own in periods.values() for period in own for client in period.stalled]
    numbers["stalls"] = sum(client in clients for client in stalled)
    began_ms = periods["restart"][0].sent_ms.start
    histories = [load.histories[client.group] for client in clients]
    numbers["rebalances"] = sum(at_ms >= began_ms for history in histories for at_ms in history.rebalances)
    numbers["repeats"] = sum(at_ms >= began_ms for history in histories for at_ms in history.repeats)
    numbers["errors"] = sum(at_ms >= began_ms for history in histories for at_ms in history.errors)
    return numbers


def coordinator_moves(system: str, options: argparse.Namespace) -> Numbers:
    """A pause is the time from the sending of a record to the commit of its offset."""
    with clusters.running(system, SETTINGS) as cluster, contextlib.ExitStack() as stack:
        for topic in DATA_TOPICS:
            cluster.create(topic, PARTITIONS)
        clients = _clients(cluster)
        _wait_in_sync(cluster)
        load = Load(stack, cluster.bootstrap, clients, Path(systems.new_folder("clients")))
        time.sleep(options.jvm_warmup_seconds if system == "kafka" else options.warmup_seconds)
        # The second wait begins without the backlog of the start.
        if behind := load.catch_up(clients, START_TIMEOUT_SECONDS) or load.catch_up(clients, START_TIMEOUT_SECONDS):
            raise RuntimeError(f"these groups do not keep up without a restart: {[client.group for client in behind]}")
        periods = _roll(cluster, load, options.down_seconds)
    numbers: Numbers = {}
    for row in dict.fromkeys((client.library, client.kind) for client in clients):
        own = [client for client in clients if (client.library, client.kind) == row]
        numbers |= prefixed("_".join(row), _summary(load, own, periods))
    return prefixed("coordinator-moves", numbers)


SCENARIOS = {"coordinator-moves": coordinator_moves}
