"""Brokers under a memory limit, and a load that exceeds it."""

import contextlib
import os
import struct
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import batches, schema
from .brokers import Ottla

MB = 1 << 20


class Limited(Ottla):
    """A broker that is configured for `megabytes`, in a memory control group (version 1) where one can be created."""

    def __init__(self, settings=None, megabytes=128, **options):
        self.limit = megabytes * MB
        super().__init__({**(settings or {}), "ottla.memory.bytes": self.limit}, **options)
        self.group = Path(f"/sys/fs/cgroup/memory/ottla-test-{os.getpid()}-{self.ports[0]}")

    def launch(self):
        super().launch()
        with contextlib.suppress(OSError):
            self.group.mkdir(exist_ok=True)
            (self.group / "memory.limit_in_bytes").write_text(str(self.limit))
            (self.group / "cgroup.procs").write_text(str(self.pid))
        return self

    def destroy(self):
        try:
            super().destroy()
        finally:
            with contextlib.suppress(OSError):
                self.group.rmdir()

    def peak_bytes(self):
        """The most memory that the process has had, not counting its code."""
        status = dict(line.split(":") for line in Path(f"/proc/{self.pid}/status").read_text().splitlines())
        return (int(status["VmHWM"].split()[0]) - int(status["RssFile"].split()[0])) * 1024


def frame(api, body, version):
    """A request with its length and correlation id 1, to be sent many times."""
    data = schema.encode_request(schema.key_of(api), version, body, 1)
    return struct.pack(">i", len(data)) + data


def flood(cluster, topic, producers, each, size=1_000_000):
    """Each producer sends `each` batches of `size` with acks=all, one at a time. Returns (error code, seconds) of all."""
    leaders = {index: row["LeaderId"] for index, row in cluster.partitions(topic).items()}
    records = batches.batch([bytes(size)])
    topics = {index: [{"Name": topic, "PartitionData": [{"Index": index, "Records": records}]}] for index in leaders}
    frames = {index: frame("Produce", {"Acks": -1, "TimeoutMs": 60_000, "TopicData": topics[index]}, 9) for index in leaders}

    def produce(number):
        index, results = number % len(leaders), []
        with cluster.brokers[leaders[index]].wire(timeout=90) as wire:
            for _ in range(each):
                begin = time.monotonic()
                wire.send_raw(frames[index])
                answer = wire.receive((0, 9, 1))["Responses"][0]["PartitionResponses"][0]
                results.append((answer["ErrorCode"], time.monotonic() - begin))
        return results

    with ThreadPoolExecutor(producers) as pool:
        return [result for results in pool.map(produce, range(producers)) for result in results]


def gauges(broker):
    """The value of each series of a broker, by its name with its labels."""
    with urllib.request.urlopen(f"{broker.http}/metrics", timeout=60) as answer:
        lines = [line for line in answer.read().decode().splitlines() if line and not line.startswith("#")]
    return {series: float(value) for series, value in (line.rsplit(" ", 1) for line in lines)}


def used_ratio(broker, limit):
    return gauges(broker)[f'ottla_limit_used_ratio{{limit="{limit}"}}']


def used_bytes(broker, use):
    return gauges(broker)[f'ottla_memory_used_bytes{{use="{use}"}}']


def anonymous_bytes(broker):
    """The resident heap and stacks of the process."""
    status = dict(line.split(":") for line in Path(f"/proc/{broker.pid}/status").read_text().splitlines())
    return int(status["RssAnon"].split()[0]) * 1024


def descriptors(broker):
    return len(os.listdir(f"/proc/{broker.pid}/fd"))
