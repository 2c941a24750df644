"""Fills a topic, and moves its records to the bucket."""

import json
import subprocess
from dataclasses import dataclass
from typing import Any

from harness.brokers import clean_environment
from harness.waiting import eventually
from harness.wire import alter_config, create_topic

from . import scenarios, systems

RECORD_BYTES = 1000
TIERED = {"remote.storage.enable": "true"}
TIMEOUT_SECONDS = 300


def records_in(size_bytes: float) -> int:
    """The consumer takes 1,000 records at a time, and would wait for the rest of an incomplete thousand."""
    return 1000 * max(1, round(size_bytes / RECORD_BYTES / 1000))


@dataclass(frozen=True)
class Topic:
    """`broker` is any broker of the cluster."""

    broker: Any
    name: str
    partitions: int

    def create(self, replicas: int = 1, is_tiered: bool = True) -> Topic:
        configs = {"min.insync.replicas": min(2, replicas), "file.delete.delay.ms": 0, **(TIERED if is_tiered else {})}
        with self.broker.wire() as wire:
            answer = create_topic(wire, self.name, self.partitions, configs, replicas)
        assert answer["ErrorCode"] == 0, answer
        return self

    def configure(self, configs: dict[str, str]) -> None:
        with self.broker.wire() as wire:
            answer = alter_config(wire, scenarios.TOPIC, self.name, configs)
        assert answer["ErrorCode"] == 0, answer

    def write(self, records: int, batch_records: int = 100) -> None:
        tuning = ["enable.idempotence=true", "linger.ms=5", f"batch.num.messages={batch_records}"]
        made = systems.load(
            "produce", self.broker.bootstrap, self.name, self.partitions, RECORD_BYTES, records, *tuning
        )
        assert made["failed"] == 0, made

    def total(self, field: str) -> int:
        """The sum of a field of `ottla cluster tiers`. It fails unless all leaders know the value."""
        command = [self.broker.binary(), "cluster", "tiers", "-t", self.name, "-o", "json", "-b", self.broker.bootstrap]
        printed = subprocess.check_output(command, env=clean_environment(), timeout=TIMEOUT_SECONDS)
        values: list[int] = [row[field] for row in json.loads(printed) if row[field] is not None]
        assert len(values) == self.partitions, printed
        return sum(values)

    def offload(self, records: int) -> None:
        """Waits until all records are only in the bucket. Later records stay on the disks."""
        self.configure({"local.retention.ms": "1"})
        eventually(lambda: self.total("local_start_offset") == records, TIMEOUT_SECONDS, 0.5)
        self.configure({"local.retention.ms": "-2"})
