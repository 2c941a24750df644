"""Declares job queues in Ottla and Kafka that are as durable as RabbitMQ's quorum queues."""

import contextlib
import re
import uuid
from collections.abc import Iterator
from pathlib import Path

from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import alter_config, describe_config

from . import clusters
from .queue_scenarios import HEARTBEATS, REPLICATED_STATE

SHARE_SOURCE = Path(__file__).parents[2] / "broker/types/src/share.rs"
STATE_TOPIC = "__share_group_state"
DEAD_LETTER_TOPIC = "dlq.jobs"
FLUSHED = {"flush.messages": "1"}
DELAYS = {"ottla.delivery.max.delay.ms": "604800000"}
TOPIC_RESOURCE = 2
GROUP_RESOURCE = 32
SHARE_COORDINATOR = 2


def _defaults(table: str) -> dict[str, str]:
    """Reads a table of settings from Ottla's source, so that the loads measure the queues that its tools declare."""
    source = SHARE_SOURCE.read_text()
    constants = dict(re.findall(r'const (\w+): &str = "(.*)";', source))
    found = re.search(rf"const {table}: \[\(&str, &str\); (\d+)\] =(.*?)\];", source, re.DOTALL)
    assert found, f"{SHARE_SOURCE} has no {table}"
    rows = re.findall(r'\((?:(\w+)|"([^"]+)"), "([^"]*)"\)', found[2])
    assert len(rows) == int(found[1]), f"{table} has a row of an unknown form"
    return {literal or constants[constant]: value for constant, literal, value in rows}


def _configure(cluster: Cluster, resource: int, name: str, settings: dict[str, str]) -> None:
    with cluster.anyone() as wire:
        answer = alter_config(wire, resource, name, settings)
    assert answer["ErrorCode"] == 0, answer


def is_durable(cluster: Cluster, topic: str) -> bool:
    for broker in cluster.brokers.values():
        with broker.wire() as wire:
            _, settings = describe_config(wire, TOPIC_RESOURCE, topic)
        if settings["flush.messages"]["Value"] != "1":
            return False
    return all(len(partition["IsrNodes"]) == 3 for partition in cluster.partitions(topic).values())


def _create_state_topic(cluster: Cluster) -> bool:
    """Kafka creates the topic when it is asked for the coordinator of any share-partition."""
    with cluster.anyone() as wire:
        wire.call("FindCoordinator", KeyType=SHARE_COORDINATOR, CoordinatorKeys=["any:AAAAAAAAAAAAAAAAAAAAAg:0"])
    return bool(cluster.is_whole(STATE_TOPIC))


@contextlib.contextmanager
def running(system: str) -> Iterator[Cluster]:
    """Yields three brokers that flush each write of a share group's state."""
    settings = HEARTBEATS | REPLICATED_STATE
    if system == "kafka":
        settings["group.share.max.record.lock.duration.ms"] = 3_600_000
    with clusters.running(system, settings) as cluster:
        if system == "kafka":
            eventually(lambda: _create_state_topic(cluster), 120, pause=0.5)
        else:
            cluster.create(DEAD_LETTER_TOPIC, configs={"errors.deadletterqueue.group.enable": "true"})
            # Ottla creates the state topic for its first queue.
            declare(cluster, 1, {})
            eventually(lambda: cluster.is_whole(STATE_TOPIC), 30, pause=0.25)
        _configure(cluster, TOPIC_RESOURCE, STATE_TOPIC, FLUSHED)
        eventually(lambda: is_durable(cluster, STATE_TOPIC), 60)
        yield cluster


def new_name() -> str:
    return f"jobs-{uuid.uuid4().hex[:8]}"


def declare(cluster: Cluster, partitions: int, overrides: dict[str, str]) -> str:
    """Creates a topic and its group, and returns their common name. Kafka gets only the settings that it knows."""
    name = new_name()
    settings = _defaults("QUEUE_DEFAULTS") | overrides
    if cluster.brokers[1].flavour == "kafka":
        cluster.create(name, partitions, configs=FLUSHED)
        settings = {key: value for key, value in settings.items() if key.startswith("share.")}
    else:
        cluster.create(name, partitions, configs=FLUSHED | DELAYS)
        settings |= {"ottla.share.topics": name, "errors.deadletterqueue.topic.name": DEAD_LETTER_TOPIC}
    _configure(cluster, GROUP_RESOURCE, name, settings)
    eventually(lambda: is_durable(cluster, name), 60)
    return name
