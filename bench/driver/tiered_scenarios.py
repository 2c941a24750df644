"""What tiered storage costs live traffic, a new broker, the bucket's bill, and a broker that does not use it."""

import argparse
import contextlib
import functools
import os
import shutil
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.memory import gauges
from harness.waiting import eventually

from . import backup_scenarios, clusters, idle_group, proc, scenarios, systems, tiered_reads, tiered_store, traffic
from .steady_scenarios import measured_flags
from .tiered_topic import TIERED, TIMEOUT_SECONDS, Topic, records_in
from .traffic import SHAPES, Numbers, Shape, prefixed

PARTITIONS = 12
# This is what the three volumes of the scenario `backfill` deliver together.
DOWN_BYTES_PER_SECOND = 120e6
UP_BYTES_PER_SECOND = 30e6
LATENCIES = ("ack_p50", "ack_p99", "e2e_p99")


def _live_beside_transfers(store: tiered_store.Store, shape: Shape, flags: dict[str, object]) -> Numbers:
    """Also reports the rates at the relay, which show that the disturbance lasted."""
    rates: Numbers = {}

    @contextlib.contextmanager
    def metered() -> Iterator[None]:
        with store.counting() as counts, proc.Cost(store.relay.pid, store.bucket.server.process.pid) as cost:
            yield
        rates["stolen_cores"] = cost.steal / cost.seconds
        rates.update({f"{way}_mb_per_s": counts[f"{way}_bytes"] / 1e6 / cost.seconds for way in ("up", "down")})
        rates["store_cores"] = cost.cpu / cost.seconds

    return traffic.measure(shape, metered(), **flags) | rates


def _live_beside_download(store: tiered_store.Store, shape: Shape, flags: dict[str, object]) -> Numbers:
    """The brokers do no further work, so this shows what the store and a reader cost on the same machine."""
    with ThreadPoolExecutor() as pool:
        download = pool.submit(store.download, tiered_reads.CONNECTIONS)
        measured = traffic.measure(shape, **flags)
        assert not download.done(), "the download ended before the live load"
        download.result()
    return measured


def live(options: argparse.Namespace) -> Numbers:
    """The live load runs alone, beside a plain download, beside uploads and a backfill, and alone again."""
    up_rate = int(UP_BYTES_PER_SECOND * options.tiered_scale)
    down_rate = int(DOWN_BYTES_PER_SECOND * options.tiered_scale)
    # Both must outlast the live client, which has to connect first.
    seconds = options.warmup_seconds + options.seconds + 3
    old_records = records_in(down_rate * seconds)
    backlog_records = records_in(up_rate * seconds)
    shape = SHAPES["live"].scaled(options.rate_scale)
    with (
        idle_group.created() as idle,
        tiered_store.running() as store,
        clusters.running("ottla", store.settings()) as cluster,
    ):
        cluster.create("live", shape.partitions, configs=TIERED)
        old = Topic(cluster.brokers[1], "old", PARTITIONS).create()
        old.write(old_records)
        old.offload(old_records)
        backlog = Topic(cluster.brokers[1], "backlog", PARTITIONS).create(is_tiered=False)
        backlog.write(backlog_records)
        flags = measured_flags(cluster, options)
        os.sync()
        before = traffic.measure(shape, **flags)

        store.limit(up_rate, down_rate)
        idle.add(store.relay.pid)
        idle.add(store.bucket.server.process.pid)
        plain = _live_beside_download(store, shape, flags)
        backlog.configure(TIERED | {"local.retention.ms": "1"})
        longer = flags | {"seconds": options.seconds + 2}
        with traffic.started(None, mode="backfill", topic=old.name, partitions=PARTITIONS, **longer) as readers:
            idle.add(readers.pid)
            beside = _live_beside_transfers(store, shape, flags)
            assert readers.poll() is None, "the backfill ended before the live load"
            beside["backfill_mb_per_s"] = systems.next_report(readers)["bytes_per_s"] / 1e6
        assert beside["up_mb_per_s"] > 0 and beside["down_mb_per_s"] > 0, beside

        store.limit(0, 0)
        backlog.offload(backlog_records)
        os.sync()
        after = traffic.measure(shape, **flags)
    for name in LATENCIES:
        beside[f"alone_{name}_ms"] = statistics.mean([before[f"{name}_ms"], after[f"{name}_ms"]])
        beside[f"{name}_ratio"] = beside[f"{name}_ms"] / beside[f"alone_{name}_ms"]
        beside[f"plain_{name}_ratio"] = plain[f"{name}_ms"] / beside[f"alone_{name}_ms"]
    return beside


def replace(options: argparse.Namespace) -> Numbers:
    """A broker loses its disk, and copies two topics with the same records, of which one is tiered."""
    recent_records = records_in(20e6 * options.tiered_scale)
    old_records = 19 * recent_records
    with tiered_store.running() as store, clusters.running("ottla", store.settings()) as cluster:
        tiered = Topic(cluster.brokers[1], "tiered", 6).create(replicas=3)
        tiered.write(old_records)
        tiered.offload(old_records)
        plain = Topic(cluster.brokers[1], "plain", 6).create(replicas=3, is_tiered=False)
        plain.write(old_records + recent_records)
        tiered.write(recent_records)
        victim = cluster.brokers[3]
        victim.stop()
        cluster.wait_unlisted(victim.node_id)
        shutil.rmtree(victim.data_dirs[0])
        victim.restart()
        eventually(lambda: cluster.is_whole(tiered.name) and cluster.is_whole(plain.name), TIMEOUT_SECONDS, 0.2)
        series = gauges(victim)
    plain_bytes = series['ottla_topic_replication_bytes_in_total{topic="plain"}']
    tiered_bytes = series['ottla_topic_replication_bytes_in_total{topic="tiered"}']
    tiered_bytes += series['ottla_tier_transferred_bytes_total{operation="get"}']
    return {"ratio": tiered_bytes / plain_bytes, "mb": tiered_bytes / 1e6, "plain_mb": plain_bytes / 1e6}


def requests(options: argparse.Namespace) -> Numbers:
    """Each partition grows by 4 MB a second, so that no two objects share a manifest."""
    partitions = max(1, round(PARTITIONS * options.tiered_scale))
    shape = Shape(40 * partitions, partitions, record_bytes=100_000)
    with tiered_store.running() as store, systems.launch("ottla", store.settings()) as broker:
        with store.counting() as busy:
            topic = Topic(broker, "live", partitions).create()
            traffic.measure(shape, bootstrap=broker.bootstrap, seconds=2 * options.seconds)
            time.sleep(options.idle_seconds)
        gibibytes = topic.total("remote_bytes") / (1 << 30)
        assert gibibytes, "no object was filled; raise --seconds"
        with store.counting() as idle:
            time.sleep(options.seconds)
    return {
        "writes_per_gib": busy["puts"] / gibibytes,
        "others_per_gib": (busy["requests"] - busy["puts"]) / gibibytes,
        "idle": idle["partition_requests"],
        "idle_others": idle["requests"] - idle["partition_requests"],
    }


def off(options: argparse.Namespace) -> Numbers:
    """Three brokers of each build rest at the same time. Then one of each gets the same topic."""
    out: Numbers = {}
    levels = {}
    with contextlib.ExitStack() as stack:
        brokers = {
            system: [stack.enter_context(systems.launch(system, tiered_store.MEMORY)) for _ in range(3)]
            for system in ("ottla", "baseline")
        }
        time.sleep(options.idle_seconds)
        for system, same in brokers.items():
            out[f"{system}_mb"] = statistics.median(proc.memory(broker.pid)[0] for broker in same)
            out[f"{system}_anonymous_mb"] = statistics.median(proc.anonymous_memory(broker.pid) for broker in same)
        for same in brokers.values():
            scenarios.make_topic(same[0], "t", 1000)
            stack.enter_context(same[0].wire()).call("Metadata", Topics=[])
        time.sleep(options.idle_seconds)
        for system, same in brokers.items():
            levels[system] = gauges(same[0])
    used = [name for name, value in levels["baseline"].items() if name.startswith("ottla_limit_used_ratio") and value]
    assert used, "the baseline reports no limits"
    return out | {
        "extra_mb": out["ottla_mb"] - out["baseline_mb"],
        "extra_anonymous_mb": out["ottla_anonymous_mb"] - out["baseline_anonymous_mb"],
        "compared_limits": len(used),
        "fallen_limits": sum(levels["ottla"][name] > levels["baseline"][name] for name in used),
    }


_MEASUREMENTS: dict[str, Callable[[argparse.Namespace], Numbers]] = {
    "tiered-live": live,
    "tiered-consumer": tiered_reads.consumer,
    "tiered-replace": replace,
    "tiered-requests": requests,
    "tiered-readers": tiered_reads.readers,
    "tiered-start": tiered_reads.start,
    "tiered-off": off,
    "tiered-backup-loss": backup_scenarios.loss,
    "tiered-backup-restore": backup_scenarios.restore,
    "tiered-backup-undelete": backup_scenarios.undelete,
    "tiered-backup-live": backup_scenarios.live,
}


def _run(name: str, _system: str, options: argparse.Namespace) -> Numbers:
    return prefixed(name, _MEASUREMENTS[name](options))


SCENARIOS = {name: functools.partial(_run, name) for name in _MEASUREMENTS}
