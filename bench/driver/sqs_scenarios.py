"""The SQS API beside RabbitMQ, ElasticMQ and a share consumer. Each peer is started once for all rounds."""

import argparse
import contextlib
import functools
from collections.abc import Iterator

from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.waiting import eventually

from . import clusters, elasticmq, job_queues, proc, rabbitmq, sqs_api, systems, traffic
from .queue_scenarios import HEARTBEATS, RECORD_BYTES
from .steady_scenarios import measured_flags
from .traffic import Numbers, prefixed

Flags = dict[str, object]

SECONDS = 4.0
SINGLY: Flags = {"producers": 32, "consumers": 32, "prefetch": 1}
IN_TENS: Flags = SINGLY | {"prefetch": 10}
PACED_RATE = 200
FEW_POLLS, MANY_POLLS = 30, 10_000
# The brokers of the other scenarios have no syncs, unlike Ottla's default.
DEFAULT_SYNCS = {"log.flush.interval.messages": 1}
# Share consumers get their assignment in this time, and all polls begin to wait.
JOIN_SECONDS = 2
MIN_WARMUP_TURNS, MAX_WARMUP_TURNS = 5, 15
WARM_COMPILER_SHARE = 0.05
MIB = 1 << 20

_peers = contextlib.ExitStack()


def stop_peers() -> None:
    _rabbitmq.cache_clear()
    _warm_elasticmq.cache_clear()
    _peers.close()


@functools.cache
def _rabbitmq() -> list[rabbitmq.Node]:
    return _peers.enter_context(rabbitmq.running())


@functools.cache
def _warm_elasticmq(warmup_seconds: float) -> elasticmq.Server:
    server = _peers.enter_context(elasticmq.running())
    for turn in range(1, MAX_WARMUP_TURNS + 1):
        numbers = _elasticmq_load(server, {"warmup_seconds": warmup_seconds / MIN_WARMUP_TURNS, "seconds": 1})
        if turn >= MIN_WARMUP_TURNS and numbers["compiler_share"] <= WARM_COMPILER_SHARE:
            break
    return server


def _elasticmq_load(server: elasticmq.Server, times: Flags) -> Numbers:
    compiled = server.compiler_seconds()
    with proc.Cost(server.process.pid) as cost:
        numbers = _load(SINGLY | {"sqs": True, "bootstrap": server.address, "pids": server.process.pid} | times)
    return numbers | {"compiler_share": (server.compiler_seconds() - compiled) / cost.cpu}


def _load(flags: Flags) -> Numbers:
    flags = {"mode": "cycle", "record_bytes": RECORD_BYTES, "topic": job_queues.new_name()} | flags
    with traffic.started(None, **flags) as client:
        numbers = dict(systems.next_report(client))
    jobs, cores = numbers["per_s"], numbers["cores"]
    assert jobs > 0, "no job was finished in the measured time"
    return numbers | {"per_cpu_s": jobs / cores, "cpu_us": 1e6 * cores / jobs}


def _times(options: argparse.Namespace) -> Flags:
    return {"seconds": options.seconds, "warmup_seconds": options.warmup_seconds}


@contextlib.contextmanager
def _cluster(system: str) -> Iterator[Cluster]:
    folder = systems.new_folder(system)

    def make(settings: dict[str, object], node_id: int) -> Ottla:
        broker: Ottla = systems.KINDS[system](settings, folder=f"{folder}/{node_id}", node_id=node_id)
        broker.settings[sqs_api.LISTENER] = f"127.0.0.1:{broker.ports[2]}"
        return broker

    with Cluster(3, DEFAULT_SYNCS | HEARTBEATS, make, defaults={}) as cluster:
        yield cluster


def _own_load(system: str, options: argparse.Namespace, load: Flags) -> Numbers:
    """Each load has a fresh cluster, so that its memory is its own."""
    with _cluster(system) as cluster:
        addresses = [broker.settings[sqs_api.LISTENER] for broker in cluster.brokers.values()]
        name = job_queues.new_name()
        sqs_api.call(addresses[0], "CreateQueue", QueueName=name)
        eventually(lambda: job_queues.is_durable(cluster, name), 60)
        flags = measured_flags(cluster, options) | {"topic": name, "sqs": True} | load
        if flags["sqs"]:
            flags["bootstrap"] = ",".join(addresses)
        numbers = _load(flags)
        return numbers | {"peak_mib": max(map(proc.peak_memory, clusters.pids(cluster))) * proc.MEGABYTE / MIB}


def in_tens(system: str, options: argparse.Namespace) -> Numbers:
    if system != "rabbitmq":
        return prefixed("sqs-tens", _own_load(system, options, IN_TENS))
    nodes: Flags = {
        "amqp": True,
        "bootstrap": ",".join(node.address for node in _rabbitmq()),
        "pids": ",".join(str(node.process.pid) for node in _rabbitmq()),
    }
    return prefixed("sqs-tens", _load(IN_TENS | nodes | _times(options)))


def singly(system: str, options: argparse.Namespace) -> Numbers:
    if system != "elasticmq":
        return prefixed("sqs-single", _own_load(system, options, SINGLY))
    return prefixed("sqs-single", _elasticmq_load(_warm_elasticmq(options.jvm_warmup_seconds), _times(options)))


def _paced(workers: int, options: argparse.Namespace) -> Flags:
    pace: Flags = {"paced": True, "rate": PACED_RATE * options.rate_scale}
    return pace | {"producers": 6, "consumers": workers, "warmup_seconds": options.warmup_seconds + JOIN_SECONDS}


def latency(system: str, options: argparse.Namespace) -> Numbers:
    load = _paced(6, options) | {"seconds": 2 * options.seconds}
    poll = _own_load(system, options, load)
    share = _own_load(system, options, load | {"sqs": False, "confirm_each": True})
    ratio = poll["p99_ms"] / share["p99_ms"]
    return prefixed("sqs-latency", prefixed("poll", poll) | prefixed("share", share) | {"ratio": ratio})


def _growth(system: str, options: argparse.Namespace, few_load: Flags, many_load: Flags) -> Numbers:
    few, many = (_own_load(system, options, load) for load in (few_load, many_load))
    return prefixed("few", few) | prefixed("many", many) | {"ratio": many["cpu_us"] / few["cpu_us"]}


def polls(system: str, options: argparse.Namespace) -> Numbers:
    loads = (_paced(workers, options) for workers in (FEW_POLLS, MANY_POLLS))
    return prefixed("sqs-polls", _growth(system, options, *loads))


def backlog(system: str, options: argparse.Namespace) -> Numbers:
    return prefixed("sqs-backlog", _growth(system, options, IN_TENS, IN_TENS | {"waiting": options.waiting_messages}))


SCENARIOS = {
    "sqs-tens": in_tens,
    "sqs-single": singly,
    "sqs-latency": latency,
    "sqs-polls": polls,
    "sqs-backlog": backlog,
}
