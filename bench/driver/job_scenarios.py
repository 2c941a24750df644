"""Job queues beside Kafka and RabbitMQ. Each system has one cluster, which serves all these loads and rounds."""

import argparse
import contextlib

from harness.cluster import Cluster

from . import job_management, job_queues, job_workers, rabbitmq, systems, traffic
from .queue_scenarios import RECORD_BYTES
from .steady_scenarios import measured_flags
from .traffic import Numbers, prefixed

Flags = dict[str, object]

SINGLE_ACKS: Flags = {"consumers": 36, "confirm_each": True}
WIRE_RECORD_BYTES = 1000

_running = contextlib.ExitStack()
_clusters: dict[str, Cluster] = {}
_rabbitmq_nodes: list[rabbitmq.Node] = []


def stop_clusters() -> None:
    _clusters.clear()
    _rabbitmq_nodes.clear()
    _running.close()


def _cluster(system: str, options: argparse.Namespace) -> Cluster:
    if system not in _clusters:
        with contextlib.ExitStack() as stack:
            cluster = stack.enter_context(job_queues.running(system))
            if system == "kafka" and options.jvm_warmup_seconds > 0:
                warmup: Flags = {"warmup_seconds": options.jvm_warmup_seconds, "seconds": 1}
                _share_load(cluster, options, SINGLE_ACKS | warmup)
            _running.push(stack.pop_all())
        _clusters[system] = cluster
    for broker in _clusters[system].brokers.values():
        broker.check_exit()
    return _clusters[system]


def _load(flags: Flags) -> Numbers:
    with traffic.started(None, **{"mode": "jobs", "record_bytes": RECORD_BYTES, **flags}) as client:
        numbers = dict(systems.next_report(client))
    assert numbers["per_s"] > 0, "no job was finished in the measured time"
    return numbers


def _share_load(cluster: Cluster, options: argparse.Namespace, load: Flags) -> Numbers:
    flags = measured_flags(cluster, options) | {"prefetch": options.prefetch} | load
    settings = {"ottla.share.member.max.records": str(flags["prefetch"])}
    if "keys" in flags:
        settings["ottla.share.key.order.enable"] = "true"
    return _load(flags | {"topic": job_queues.declare(cluster, 1, settings)})


def _amqp_load(options: argparse.Namespace, load: Flags) -> Numbers:
    if not _rabbitmq_nodes:
        _rabbitmq_nodes.extend(_running.enter_context(rabbitmq.running()))
    assert all(node.is_ready() for node in _rabbitmq_nodes)
    flags: Flags = {
        "amqp": True,
        "bootstrap": _rabbitmq_nodes[0].address,
        "pids": ",".join(str(node.process.pid) for node in _rabbitmq_nodes),
        "topic": job_queues.new_name(),
        "prefetch": options.prefetch,
        "seconds": options.seconds,
        "warmup_seconds": options.warmup_seconds,
    }
    return _load(flags | load)


def workers(system: str, options: argparse.Namespace) -> Numbers:
    return prefixed("jobs-workers", job_workers.measure(_cluster(system, options), options))


def key_order(system: str, options: argparse.Namespace) -> Numbers:
    numbers: Numbers = {}
    for count in (1, 100):
        load: Flags = {"consumers": count, "keys": 1000, "work": "10ms"}
        numbers |= prefixed(str(count), _share_load(_cluster(system, options), options, load))
    return prefixed("jobs-order", numbers | {"speedup": numbers["100_per_s"] / numbers["1_per_s"]})


def single_acks(system: str, options: argparse.Namespace) -> Numbers:
    if system == "rabbitmq":
        numbers = _amqp_load(options, SINGLE_ACKS)
    else:
        numbers = _share_load(_cluster(system, options), options, SINGLE_ACKS)
    return prefixed("jobs-acks", numbers | {"per_cpu_s": numbers["per_s"] / numbers["cores"]})


def wire_bytes(system: str, options: argparse.Namespace) -> Numbers:
    load: Flags = {"prefetch": 1, "record_bytes": WIRE_RECORD_BYTES, "zstd": True, "refill_records": 1000}
    numbers = _share_load(_cluster(system, options), options, load)
    return prefixed("jobs-wire", numbers | {"ratio": numbers["bytes_per_s"] / numbers["per_s"] / WIRE_RECORD_BYTES})


def management(system: str, options: argparse.Namespace) -> Numbers:
    return prefixed("jobs-manage", job_management.measure(_cluster(system, options)))


SCENARIOS = {
    "jobs-workers": workers,
    "jobs-order": key_order,
    "jobs-acks": single_acks,
    "jobs-wire": wire_bytes,
    "jobs-manage": management,
}
