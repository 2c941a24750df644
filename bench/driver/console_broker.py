"""A broker with a console, and the topics and groups that fill its lists."""

import argparse
import contextlib
import http.client
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import batches
from harness.brokers import Ottla, free_ports
from harness.waiting import eventually
from harness.wire import Wire

from . import sqs_api, systems
from .group_scenarios import wait_loaded

TOPICS_PER_GROUP = 10
TOPICS_PER_REQUEST = 100
# Each topic has one record, except for the last, which fills a page and has the largest size and lag.
PAGE_ROWS = 50


@dataclass(frozen=True)
class Console:
    broker: Ottla
    address: str

    @contextlib.contextmanager
    def get(self, path: str) -> Iterator[http.client.HTTPResponse]:
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request("GET", path)
            with connection.getresponse() as response:
                if response.status != http.client.OK:
                    raise RuntimeError(f"{path}: status {response.status}: {response.read()!r}")
                yield response

    def read(self, path: str) -> str:
        with self.get(path) as response:
            return response.read().decode()


@contextlib.contextmanager
def running(folder: Path, *, enabled: bool = True, registry: str = "", sqs: bool = False) -> Iterator[Console]:
    address = f"127.0.0.1:{free_ports(1)[0]}" if enabled else ""
    settings = {"ottla.console.listener": address} | ({"ottla.schema.registry.url": registry} if registry else {})
    if sqs:
        settings[sqs_api.LISTENER] = f"127.0.0.1:{free_ports(1)[0]}"
    with systems.BenchOttla(settings, folder=folder) as broker:
        yield Console(broker, address)


def names(options: argparse.Namespace) -> tuple[list[str], list[str]]:
    """The topics and the groups, each in ascending order."""
    groups = [f"service-{index:05}" for index in range(max(1, round(1000 * options.console_scale)))]
    return [f"events-{index:06}" for index in range(TOPICS_PER_GROUP * len(groups))], groups


def _create(wire: Wire, topics: list[str]) -> None:
    wanted = [{"Name": topic, "NumPartitions": 1, "ReplicationFactor": 1} for topic in topics]
    answers = wire.call("CreateTopics", Topics=wanted, timeoutMs=60_000)["Topics"]
    assert not any(answer["ErrorCode"] for answer in answers), answers


def _append(wire: Wire, topics: list[str], records: int) -> None:
    partitions = [{"Index": 0, "Records": batches.batch([b'{"status":"paid"}'] * records)}]
    pending = list(topics)

    def all_appended() -> bool:
        data = [{"Name": topic, "PartitionData": partitions} for topic in pending]
        answers = wire.call("Produce", version=9, Acks=-1, TimeoutMs=60_000, TopicData=data)["Responses"]
        pending[:] = [answer["Name"] for answer in answers if answer["PartitionResponses"][0]["ErrorCode"]]
        return not pending

    eventually(all_appended, timeout=60, pause=0.01)


def _commit(wire: Wire, group: str, topics: list[str]) -> None:
    offsets = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 0}]} for topic in topics]
    answers = wire.call("OffsetCommit", version=8, GroupId=group, Topics=offsets)["Topics"]
    assert not any(answer["Partitions"][0]["ErrorCode"] for answer in answers), answers


def populate(broker: Ottla, topics: list[str], groups: list[str]) -> None:
    """Each topic gets one partition, and one group that has consumed nothing of it."""
    with broker.wire(timeout=120) as wire:
        for first in range(0, len(topics), TOPICS_PER_REQUEST):
            some = topics[first : first + TOPICS_PER_REQUEST]
            _create(wire, some)
            _append(wire, some, 1)
        _append(wire, topics[-1:], PAGE_ROWS - 1)
        wait_loaded(wire, groups)
        for index, group in enumerate(groups):
            _commit(wire, group, topics[index * TOPICS_PER_GROUP : (index + 1) * TOPICS_PER_GROUP])
