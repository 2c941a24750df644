"""Share groups: many consumers of one partition, single acknowledgements, and delayed messages."""

import argparse

from harness.cluster import Cluster
from harness.wire import create_topic

from . import clusters, proc, systems, traffic
from .steady_scenarios import measured_flags
from .traffic import Numbers, Shape, prefixed

RECORD_BYTES = 100
# Members learn of their assignment by heartbeat, so a short interval shortens the set-up of each load.
HEARTBEATS = {"group.share.heartbeat.interval.ms": 1000, "group.share.min.heartbeat.interval.ms": 1000}
REPLICATED_STATE = {
    "offsets.topic.replication.factor": 3,
    "share.coordinator.state.topic.replication.factor": 3,
    "share.coordinator.state.topic.min.isr": 2,
    # The active segment is never cleaned, so its growth equals the bytes written.
    "share.coordinator.state.topic.segment.bytes": 1 << 30,
}


def _work(cluster: Cluster, topic: str, partitions: int, flags: dict[str, object]) -> Numbers:
    cluster.create(topic, partitions, len(cluster.brokers))
    with traffic.started(
        None, mode="queue", topic=topic, partitions=partitions, record_bytes=RECORD_BYTES, **flags
    ) as client:
        return dict(systems.next_report(client))


def _acknowledgements(cluster: Cluster, flags: dict[str, object]) -> Numbers:
    numbers = _work(cluster, "acks", 3, flags | {"consumers": 36, "confirm_each": True})
    return prefixed("acks", numbers | {"per_cpu_s": numbers["per_s"] / numbers["cores"]})


def _scaling(cluster: Cluster, flags: dict[str, object]) -> Numbers:
    out: Numbers = {}
    for count in (1, 10, 100):
        out |= prefixed(str(count), _work(cluster, f"work-{count}", 1, flags | {"consumers": count, "work": "10ms"}))
    return out | {"speedup": out["100_per_s"] / out["1_per_s"]}


def queue(system: str, options: argparse.Namespace) -> Numbers:
    """The loads share a cluster, and the first one warms up the JVM."""
    with clusters.running(system, HEARTBEATS | REPLICATED_STATE) as cluster:
        flags = measured_flags(cluster, options)
        warmup = options.warmup_seconds + (options.jvm_warmup_seconds if system == "kafka" else 0)
        numbers = _acknowledgements(cluster, flags | {"warmup_seconds": warmup})
        return prefixed("queue", numbers | _scaling(cluster, flags))


def _delay(system: str, waiting: int, options: argparse.Namespace) -> Numbers:
    shape = Shape(1000, partitions=1, consumers=4, record_bytes=RECORD_BYTES).scaled(options.rate_scale)
    flags = {"topic": "delay", "waiting": waiting, "seconds": options.seconds, "warmup_seconds": options.warmup_seconds}
    with systems.launch(system, HEARTBEATS) as broker:
        with broker.wire() as wire:
            answer = create_topic(wire, "delay", 1, {"ottla.delivery.max.delay.ms": "86400000"})
        assert answer["ErrorCode"] == 0, answer
        with traffic.started(shape, mode="delay", bootstrap=broker.bootstrap, **flags) as client:
            systems.next_report(client)
            return {"mb": proc.memory(broker.pid)[0], **systems.next_report(client)}


def delay(system: str, options: argparse.Namespace) -> Numbers:
    """Each load has a fresh broker, so that their memory can be compared."""
    if system == "kafka":
        return {}
    alone, beside = (_delay(system, waiting, options) for waiting in (0, options.waiting_messages))
    return prefixed("queue-delay-alone", alone) | prefixed("queue-delay-beside", beside)


SCENARIOS = {"queue": queue, "queue-delay": delay}
OURS_ALONE = {"queue-delay"}
