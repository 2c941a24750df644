"""What a disaster loses, how long a restore takes, and what the backup costs."""

import argparse
import json
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from harness.backups import lose
from harness.brokers import clean_environment
from harness.cluster import Cluster
from harness.memory import gauges
from harness.waiting import eventually

from . import clusters, idle_group, systems, tiered_store, traffic
from .steady_scenarios import measured_flags
from .tiered_topic import TIMEOUT_SECONDS, Topic, records_in
from .traffic import SHAPES, Numbers, Shape

ACTIVE_PARTITIONS = 150
# The backup has then reached its rhythm, and has repeated it.
OBSERVED_SECONDS = 250
TOPICS = 100
TURNS = 3
AGE = "ottla_backup_age_seconds"


def _ottla(cluster: Cluster, line: str) -> str:
    command = [cluster.brokers[1].binary(), *line.split(), "-b", cluster.bootstrap]
    return subprocess.check_output(command, env=clean_environment(), timeout=TIMEOUT_SECONDS, text=True)


@contextmanager
def _backed_up(store: tiered_store.Store) -> Iterator[Cluster]:
    with clusters.running("ottla", store.settings() | {"ottla.backup.enable": "true"}) as cluster:
        yield cluster


def loss(_options: argparse.Namespace) -> Numbers:
    """No partition fills an object. The age of the moment is what a disaster would lose."""
    shape = Shape(2 * ACTIVE_PARTITIONS, ACTIVE_PARTITIONS)
    with tiered_store.running() as store, _backed_up(store) as cluster:
        cluster.create("live", shape.partitions)
        with traffic.started(shape, bootstrap=cluster.bootstrap, seconds=OBSERVED_SECONDS + 10) as client:
            systems.next_report(client)
            ages, objects = [], len(store.objects())
            with store.counting() as counts:
                end = time.monotonic() + OBSERVED_SECONDS
                while time.monotonic() < end:
                    ages.append(gauges(cluster.brokers[1]).get(AGE, 0.0))
                    time.sleep(0.5)
            objects = len(store.objects()) - objects
    broker_seconds = len(cluster.brokers) * OBSERVED_SECONDS
    return {
        "s": max(ages),
        "objects_per_s": objects / broker_seconds,
        "requests_per_s": counts["requests"] / broker_seconds,
    }


def _write_keys(cluster: Cluster, topic: str, records: int) -> None:
    """Each record has a key of its own, so compaction removes none."""
    command = [cluster.brokers[1].binary(), "produce", "-q", topic, "--key-separator", ":", "-b", cluster.bootstrap]
    lines = b"".join(b"%d:%s\n" % (number, b"v" * 990) for number in range(records))
    subprocess.run(command, input=lines, env=clean_environment(), timeout=TIMEOUT_SECONDS, check=True)


def restore(options: argparse.Namespace) -> Numbers:
    """From the command until every partition has all its replicas in sync."""
    records = records_in(1e9 * options.tiered_scale / TOPICS)
    names = [f"state-{number}" for number in range(TOPICS)]
    with tiered_store.running() as store:
        with _backed_up(store) as old:
            for name in names:
                old.create(name, 1, configs={"cleanup.policy": "compact"})
                _write_keys(old, name, records)
            _ottla(old, "cluster upload")
            lose(old)
        with _backed_up(store) as new:
            begin = time.monotonic()
            plan = json.loads(_ottla(new, "cluster restore --execute --take-over -o json"))["plan"]
            assert sum(topic["offsets"] for topic in plan["topics"]) == TOPICS * records, plan
            command_seconds = time.monotonic() - begin

            def is_back() -> bool:
                rows = json.loads(_ottla(new, "cluster tiers -o json"))
                return sum(row["high_watermark"] for row in rows) == TOPICS * records and all(map(new.is_whole, names))

            eventually(is_back, TIMEOUT_SECONDS, 0.5)
            return {"s": time.monotonic() - begin, "command_s": command_seconds}


def undelete(options: argparse.Namespace) -> Numbers:
    """The command returns when all partitions serve."""
    out: Numbers = {}
    with tiered_store.running() as store, _backed_up(store) as cluster:
        for name, size_bytes in (("small", 1e6), ("large", 1e9 * options.tiered_scale)):
            records = records_in(size_bytes)
            topic = Topic(cluster.brokers[1], name, 12).create(replicas=3, is_tiered=False)
            topic.write(records)
            _ottla(cluster, "cluster upload")
            _ottla(cluster, f"topic delete {name} --yes")
            begin = time.monotonic()
            _ottla(cluster, f"topic undelete {name}")
            out[f"{name}_s"] = time.monotonic() - begin
            assert topic.total("high_watermark") == records
    return out


def live(options: argparse.Namespace) -> Numbers:
    """Two clusters take turns, and only one has the backup. It takes a moment in each turn."""
    shape = SHAPES["live"].scaled(options.rate_scale)
    interval = {"ottla.tier.backup.interval.ms": int(1000 * options.seconds)}
    with (
        idle_group.created() as idle,
        tiered_store.running() as store,
        clusters.running("ottla", tiered_store.MEMORY) as plain,
        clusters.running("ottla", store.settings() | interval | {"ottla.backup.enable": "true"}) as backed_up,
    ):
        idle.add(store.relay.pid)
        idle.add(store.bucket.server.process.pid)
        sides = {"off": plain, "on": backed_up}
        turns: dict[str, list[Numbers]] = {side: [] for side in sides}
        for cluster in sides.values():
            cluster.create("live", shape.partitions)
        for _ in range(TURNS):
            for side, cluster in sides.items():
                turns[side].append(traffic.measure(shape, **measured_flags(cluster, options)))
        assert gauges(backed_up.brokers[1])[AGE] < 3 * options.seconds, "the backup has not kept up"
    out = {f"{side}_p99_ms": statistics.median(turn["ack_p99_ms"] for turn in turns[side]) for side in sides}
    return out | {"p99_ratio": out["on_p99_ms"] / out["off_p99_ms"]}
