"""Searches for one record in the console: alone, and four at a time beside live traffic."""

import argparse
import contextlib
import json
import os
import statistics
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

from . import console_broker, console_orders, proc, systems, traffic
from .console_broker import Console
from .console_orders import PARTITIONS, TOPIC
from .scenarios import make_topic
from .traffic import Numbers, Shape, prefixed

LIVE = Shape(1000)
SLICES = 5
CONCURRENT = ("key", "header", "field", "text")


@dataclass(frozen=True)
class Search:
    """`query` must match only the order `wanted` among `records`."""

    console: Console
    records: int
    query: str
    wanted: int
    topic: str = TOPIC

    def steps(self) -> Iterator[tuple[float, bool]]:
        """Yields for each line the share of the topic that was searched, and whether a row has arrived."""
        rows, share, line = [], 0.0, {}
        with self.console.get(f"/topics/{self.topic}/search?{urlencode({'q': self.query})}") as response:
            for line in map(json.loads, response):
                if "error" in line or line.get("warnings"):
                    raise RuntimeError(f"{self.query}: {line}")
                if "row" in line:
                    rows.append(line["row"])
                share = 1.0 if line.get("done") else line.get("progress", share)
                yield share, bool(rows)
        if not line.get("done") or f"Searched {self.records:,} of {self.records:,} " not in line["status"]:
            raise RuntimeError(f"{self.query}: the search ended early: {line}")
        if len(rows) != 1 or f">{console_orders.key(self.wanted)}<" not in rows[0]:
            raise RuntimeError(f"{self.query}: expected only order {self.wanted}, but found {rows}")

    def measure(self) -> Numbers:
        with proc.Cost(self.console.broker.pid) as cost:
            begin = time.monotonic()
            found = min(time.monotonic() for _, has_row in self.steps() if has_row)
        return {"scan_s": cost.seconds, "cpu_s": cost.cpu, "first_row_ms": 1000 * (found - begin)}

    def repeat(self, stop: threading.Event) -> float:
        """Returns the records that were searched before `stop`."""
        scans = 0.0
        while True:
            completed = scans
            for share, _ in self.steps():
                if stop.is_set():
                    return scans * self.records
                scans = completed + share


@contextlib.contextmanager
def _searching(searches: list[Search], rates: list[float]) -> Iterator[None]:
    """Repeats the searches side by side, and appends the records a second of all to `rates`."""
    stop, begin = threading.Event(), time.monotonic()
    with ThreadPoolExecutor(len(searches)) as pool:
        running = [pool.submit(search.repeat, stop) for search in searches]
        try:
            yield
        finally:
            stop.set()
        seconds = time.monotonic() - begin
    searched = [search.result() for search in running]
    if not all(searched):
        raise RuntimeError(f"a search made no progress beside the live traffic: {searched}")
    rates.append(sum(searched) / seconds)


def _beside_live(console: Console, searches: list[Search], options: argparse.Namespace) -> Numbers:
    broker, shape = console.broker, LIVE.scaled(options.rate_scale)
    make_topic(broker, "live", shape.partitions)
    times = {"seconds": options.seconds / SLICES, "warmup_seconds": options.warmup_seconds / SLICES}
    flags = {"bootstrap": broker.bootstrap, "pids": broker.pid, **times}
    slices: dict[str, list[Numbers]] = {"alone": [], "beside": []}
    rates: list[float] = []
    with proc.Cost() as cost:
        for _ in range(SLICES):
            slices["alone"].append(traffic.measure(shape, **flags))
            slices["beside"].append(traffic.measure(shape, _searching(searches, rates), **flags))
    out = {"beside_records_per_s": statistics.mean(rates), "steal_s": cost.steal}
    for name, measured in slices.items():
        for key in ("ack_p50_ms", "ack_p99_ms", "e2e_p99_ms", "cores"):
            out[f"{name}_{key}"] = statistics.median(numbers[key] for numbers in measured)
        out[f"{name}_worst_ack_p99_ms"] = max(numbers["ack_p99_ms"] for numbers in measured)
    return out | {"p99_ratio": out["beside_ack_p99_ms"] / out["alone_ack_p99_ms"]}


def write_back(console: Console, topic: str) -> None:
    """The kernel would otherwise write the segments during a measurement."""
    for partition in range(PARTITIONS):
        for segment in console.broker.segments(topic, partition):
            with segment.open("rb") as file:
                os.fsync(file.fileno())


def run(system: str, options: argparse.Namespace) -> Numbers:
    records = max(1000, round(1_000_000 * options.console_scale))
    recent = records - 1000
    out: Numbers = {"records": records}
    with console_broker.running(Path(systems.new_folder(system))) as console:
        console_orders.fill(console.broker, records, recent)
        write_back(console, TOPIC)
        pid = console.broker.pid
        before_mb = proc.reset_peak_memory(pid)
        out["oldest_scan_s"] = Search(console, records, console_orders.queries(0)["key"], 0).measure()["scan_s"]
        searches = {name: Search(console, records, q, recent) for name, q in console_orders.queries(recent).items()}
        for name, search in searches.items():
            out |= prefixed(name, search.measure())
        out["growth_mb"] = proc.peak_memory(pid) - before_mb
        out |= _beside_live(console, [searches[name] for name in CONCURRENT], options)
        out["beside_growth_mb"] = proc.peak_memory(pid) - before_mb
    return prefixed("console-search", out)
