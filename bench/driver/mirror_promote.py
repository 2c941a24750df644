"""The time until every partition of a large mirror topic has accepted a record, after `promote` and after `stop`."""

import argparse
import contextlib
import signal
import subprocess
import time
from collections.abc import Iterator

from confluent_kafka import Producer

from . import clusters, mirror_source, proc, systems, traffic
from .mirror_copiers import Mirror
from .steady_scenarios import scratch_folder
from .traffic import Numbers, prefixed

DRAIN_SECONDS = 1


@contextlib.contextmanager
def _caught_up(system: str, options: argparse.Namespace) -> Iterator[tuple[Mirror, subprocess.Popen[str]]]:
    """Yields a mirror without lag, and a producer that starts at a line of input."""
    partitions = options.mirror_partitions
    topic = mirror_source.filled_topic(partitions, partitions)
    with scratch_folder(system, options) as folder, clusters.new(system, folder=folder) as cluster:
        mirror = Mirror(cluster, replicas=3)
        mirror.start(topic)
        mirror_source.wait_copied(cluster, topic, partitions)
        flags = {"topic": topic, "partitions": partitions, "record_bytes": 100}
        with traffic.started(None, mode="touch", bootstrap=cluster.bootstrap, **flags) as client:
            systems.next_report(client)
            yield mirror, client


def _promote(system: str, options: argparse.Namespace) -> Numbers:
    with mirror_source.empty_topic() as held, _caught_up(system, options) as (mirror, client):
        # The drain lasts until this transaction commits, so its end is known without polling the brokers.
        holder = Producer({"bootstrap.servers": mirror_source.broker().bootstrap, "transactional.id": held})
        holder.init_transactions(60)
        holder.begin_transaction()
        holder.produce(held, b"last")
        holder.flush(60)
        mirror.start(held)
        mirror_source.wait_copied(mirror.cluster, held, mirror_source.PARTITIONS)
        mirror.command("promote", "--topics", ".*", "--quiet-period", "0s", "--no-wait")
        print(file=client.stdin, flush=True)
        time.sleep(DRAIN_SECONDS)
        # The end offsets are equal only if no partition has stopped yet.
        partitions = options.mirror_partitions
        mirror_source.wait_copied(mirror.cluster, mirror_source.filled_topic(partitions, partitions), partitions)
        with proc.Cost(*clusters.pids(mirror.cluster)) as cost:
            holder.commit_transaction(60)
            failed = systems.next_report(client)["failed"]
        return {"writable_s": cost.seconds, "cpu_s": cost.cpu, "failed": failed}


def _stop(system: str, options: argparse.Namespace) -> Numbers:
    with _caught_up(system, options) as (mirror, client):
        mirror_source.broker().signal(signal.SIGSTOP)
        try:
            with proc.Cost(*clusters.pids(mirror.cluster)) as cost:
                mirror.command("stop", "--topics", ".*", "--failover", "--no-wait")
                print(file=client.stdin, flush=True)
                failed = systems.next_report(client)["failed"]
            return {"stop_writable_s": cost.seconds, "stop_cpu_s": cost.cpu, "stop_failed": failed}
        finally:
            mirror_source.broker().signal(signal.SIGCONT)


def run(system: str, options: argparse.Namespace) -> Numbers:
    return prefixed("mirror-promote", _promote(system, options) | _stop(system, options))
