"""The rate at which one partition is replicated over a link with a long round trip."""

import argparse
import time

from harness import batches
from harness.distance import DistantCluster
from harness.waiting import eventually
from harness.wire import list_offset, produce

from . import systems
from .traffic import Numbers

ROUND_TRIP_SECONDS = 0.03
BATCH_BYTES = 500_000
BATCHES = 600


def run(system: str, options: argparse.Namespace) -> Numbers:
    cluster = DistantCluster({"replica.lag.time.max.ms": 600_000})
    for broker in cluster.brokers.values():
        broker.binary = (systems.BenchBaseline if system == "baseline" else systems.BenchOttla).binary
    cluster.set_round_trip(ROUND_TRIP_SECONDS)
    batch = batches.batch([bytes(BATCH_BYTES)])
    with cluster:
        cluster.create("far", 1, 2)
        with cluster.brokers[cluster.leader("far")].wire() as wire:
            time.sleep(options.idle_seconds)
            systems.back_pages(2 * BATCHES * BATCH_BYTES)
            began = time.monotonic()
            for _ in range(BATCHES):
                assert produce(wire, "far", batch, acks=1)["ErrorCode"] == 0
            eventually(lambda: list_offset(wire, "far", -1)["Offset"] == BATCHES, 300, 0.02)
            seconds = time.monotonic() - began
        assert cluster.is_whole("far"), "the follower has left the ISR"
    return {"far_partition_mb_per_s": BATCHES * BATCH_BYTES / 1e6 / seconds}
