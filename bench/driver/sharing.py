"""Finds the lock or counter that the largest share of requests takes, in a broker with 16 serving threads."""

import argparse
import collections
import mmap
import os
import platform
import re
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness.brokers import Broker
from harness.quotas import set_quota
from harness.waiting import eventually
from harness.wire import create_topic, list_offset

from . import systems
from .count_scenarios import preloaded
from .lock_step import Consumer, Producer
from .traffic import Numbers, prefixed

CLIENTS = 16
ROUNDS = 20
TRACE_ENTRIES = 1 << 16
LOCK_PREFIX = 0xF0
BREAKPOINT = 0xCC
# The broker finishes with a request in this time after it has responded, or has begun to wait.
SETTLE_SECONDS = 0.002


def _with_breakpoints(binary: str, copy: Path) -> Path:
    sections = subprocess.check_output(["objdump", "--section-headers", binary], text=True)
    ((address, offset),) = re.findall(r" \.text +\w+ +(\w+) +\w+ +(\w+)", sections)
    listing = subprocess.check_output(["objdump", "-d", "--section=.text", "--no-show-raw-insn", binary], text=True)
    content = bytearray(Path(binary).read_bytes())
    for found in re.findall(r"(?m)^ *(\w+):\tlock ", listing):
        position = int(found, 16) - int(address, 16) + int(offset, 16)
        if content[position] == LOCK_PREFIX:
            content[position] = BREAKPOINT
    copy.write_bytes(content)
    copy.chmod(0o755)
    return copy


def _touched(trace: memoryview, request: Callable[[], None]) -> set[int]:
    first = trace[0]
    request()
    time.sleep(SETTLE_SECONDS)
    return {trace[1 + entry % TRACE_ENTRIES] for entry in range(first, trace[0])}


def _shares(broker: Broker, trace: memoryview, record_bytes: int) -> Numbers:
    topics = [f"topic-{record_bytes}-{number}" for number in range(CLIENTS)]
    with broker.wire() as wire:
        for topic in topics:
            assert create_topic(wire, topic)["ErrorCode"] == 0
        eventually(lambda: all(list_offset(wire, topic, -1)["ErrorCode"] == 0 for topic in topics), 60)
    producers = [Producer(broker, topic, record_bytes) for topic in topics]
    consumers = [Consumer(broker, topic, [0]) for topic in topics]
    by_produce: collections.Counter[int] = collections.Counter()
    by_fetch: collections.Counter[int] = collections.Counter()
    for producer, consumer in zip(producers, consumers, strict=True):
        for _ in range(ROUNDS):
            by_produce.update(_touched(trace, partial(producer.send, [0])))
            by_fetch.update(_touched(trace, partial(consumer.read_up_to, producer.ends)))
    requests = CLIENTS * ROUNDS
    return {
        "produce": max(by_produce.values()) / requests,
        "fetch": max(by_fetch.values()) / requests,
        "common": sum(count > requests / 2 for count in (by_produce | by_fetch).values()),
    }


def run(system: str, options: argparse.Namespace) -> Numbers:
    if platform.machine() != "x86_64":
        raise RuntimeError("the scenario sharing needs an x86-64 processor")
    folder = Path(systems.new_folder(system))
    (folder / "trace").write_bytes(bytes(8 * (1 + TRACE_ENTRIES)))
    with open(folder / "trace", "r+b") as file:
        trace = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
    broker = systems.launch(system, {"ottla.worker.threads": 16})
    traced = _with_breakpoints(broker.binary(), folder / "ottla")
    broker.binary = lambda: str(traced)
    core = str(min(os.sched_getaffinity(0)))
    broker.launcher = ["taskset", "-c", core, "env", preloaded("trace_atomics"), f"TRACE_FILE={folder}/trace"]
    with broker, broker.wire() as wire:
        plain = _shares(broker, trace, record_bytes=300)
        set_quota(wire, {"client-id": None}, producer_byte_rate=1e9, consumer_byte_rate=1e9, request_percentage=1e4)
        limited = _shares(broker, trace, record_bytes=40_000)
    return prefixed("sharing", plain | prefixed("limited", limited))
