"""The share consumers of three libraries behind one interface. Each reads the topic that has its group's name."""

import contextlib
import os
import subprocess
from collections.abc import Callable, Iterator
from typing import NamedTuple

import confluent_kafka

from .brokers import die_with_parent
from .security import Profile
from .tools import java_command


class Delivery(NamedTuple):
    offset: int
    delivery_count: int
    value: str


class Refused(Exception):
    """A library or a tool has reported an error."""


@contextlib.contextmanager
def probe(command: list[str]) -> Iterator[Callable[..., str]]:
    """Yields a function that sends its arguments to a program as one line, and returns the output before `= OK`."""

    def call(*words: object) -> str:
        assert process.stdin
        assert process.stdout
        print(*words, sep="\t", file=process.stdin, flush=True)
        output = ""
        while (line := process.stdout.readline()) != "= OK\n":
            output += line
            if not line or line.startswith("= "):
                raise Refused(output)
        return output

    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, preexec_fn=die_with_parent) as process:
        try:
            yield call
        finally:
            process.kill()


def java_probe(main: str, *arguments: str) -> contextlib.AbstractContextManager[Callable[..., str]]:
    return probe(java_command(main, *arguments, classes=os.environ["OTTLA_TEST_JAVA"]))


class Options(NamedTuple):
    acknowledgement_mode: str = "explicit"
    acquire_mode: str = "batch_optimized"
    max_records: int = 500


class ProbeConsumer:
    """The consumer in java/ShareProbe.java or go/shareprobe, which have one at a time."""

    def __init__(self, call: Callable[..., str], name: str, options: Options) -> None:
        self.call = call
        call("open", name, *options)

    def poll(self) -> list[Delivery]:
        rows = map(str.split, self.call("poll").splitlines())
        return [Delivery(int(offset), int(count), value) for offset, count, value in rows]

    def acknowledge(self, offset: int, kind: str) -> None:
        self.call("acknowledge", offset, kind)

    def commit(self) -> None:
        self.call("commit")

    def close(self) -> None:
        self.call("close")


class LibrdkafkaConsumer:
    """The library has neither RENEW nor a choice of acquire modes."""

    def __init__(self, bootstrap: str, name: str, options: Options) -> None:
        settings = {
            "bootstrap.servers": bootstrap,
            "group.id": name,
            "share.acknowledgement.mode": options.acknowledgement_mode,
            "max.poll.records": options.max_records,
            "fetch.wait.max.ms": 50,
            "check.crcs": True,
        }
        self.topic, self.consumer = name, confluent_kafka.ShareConsumer(Profile.of_suite().librdkafka() | settings)
        self.consumer.subscribe([name])

    def poll(self) -> list[Delivery]:
        records = list(self.consumer.poll(0.1))
        if errors := [record.error() for record in records if record.error()]:
            raise Refused(errors)
        return [Delivery(record.offset(), record.delivery_count(), record.value().decode()) for record in records]

    def acknowledge(self, offset: int, kind: str) -> None:
        self.consumer.acknowledge_offset(self.topic, 0, offset, confluent_kafka.AcknowledgeType[kind])

    def commit(self) -> None:
        if errors := [error for error in self.consumer.commit_sync().values() if error]:
            raise Refused(errors)

    def close(self) -> None:
        self.consumer.close()
