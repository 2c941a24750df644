"""The live load alone, and then beside work that waits for a slow or hanging volume. These scenarios need root."""

import argparse
import contextlib
import functools
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.brokers import free_ports
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import alter_config

from . import clusters, stability, systems, traffic
from .scenarios import TOPIC
from .steady_scenarios import measured_flags, warm_up
from .tls_scenarios import SUITE
from .traffic import SHAPES, Numbers, Shape, prefixed
from .volumes import Volume, volume

BROKERS = (1, 2, 3)
BYTES_PER_SECOND = 40_000_000
READS_PER_SECOND = 500
OLD_PARTITIONS = 12
# The timeouts are short enough for a stall to show within a run of a few seconds.
SETTINGS = {
    **clusters.SETTINGS,
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 3000,
    "replica.lag.time.max.ms": 3000,
    "log.cleaner.backoff.ms": 200,
}


@dataclass(frozen=True)
class Testbed:
    """Three brokers with a volume each. `flags` are those of the Go client."""

    cluster: Cluster
    volumes: dict[int, Volume]
    options: argparse.Namespace
    flags: dict[str, object]

    def live(self, during: contextlib.AbstractContextManager[object] | None = None) -> Numbers:
        with stability.watched(self.cluster, "live") as counts:
            seen = traffic.measure(SHAPES["live"].scaled(self.options.rate_scale), during, **self.flags)
        return {key: seen[key] for key in ("cores", "ack_p50_ms", "ack_p99_ms", "e2e_p99_ms")} | counts

    def live_beside_reads(self) -> Numbers:
        """Also reports how much of their limits the volumes delivered, which shows that the disturbance lasted."""
        shares: Numbers = {}

        @contextlib.contextmanager
        def metered() -> Iterator[None]:
            before, begin = [each.reads() for each in self.volumes.values()], time.monotonic()
            yield
            after, seconds = [each.reads() for each in self.volumes.values()], time.monotonic() - begin
            for index, (key, limit) in enumerate([("iops_share", READS_PER_SECOND), ("disk_share", BYTES_PER_SECOND)]):
                total = sum(row[index] for row in after) - sum(row[index] for row in before)
                shares[key] = total / seconds / limit / len(BROKERS)

        return self.live(metered()) | shares

    def write_cold_topic(self, configs: dict[str, int] | None = None) -> None:
        """Fills the topic `old`, evicts it and limits the reads. One replica suffices, since only leaders are read."""
        rows = [{"PartitionIndex": index, "BrokerIds": [BROKERS[index % 3]]} for index in range(OLD_PARTITIONS)]
        self.cluster.create("old", -1, -1, {"min.insync.replicas": 1, **(configs or {})}, assignments=rows)
        flags = {"bootstrap": self.cluster.bootstrap, "records": len(BROKERS) * _cold_bytes(self.options) // 1000}
        with traffic.started(None, mode="fill", topic="old", partitions=OLD_PARTITIONS, **flags) as client:
            systems.next_report(client)
        for number, each in self.volumes.items():
            each.evict_logs("old-*/*")
            each.sync_image()
            each.limit_reads(self.cluster.brokers[number].pid, BYTES_PER_SECOND, READS_PER_SECOND)


def _cold_bytes(options: argparse.Namespace) -> int:
    """More than a volume can read during a run, including the start of the live client."""
    return int(BYTES_PER_SECOND * (options.warmup_seconds + options.seconds + 3))


def _listen_with_tls(cluster: Cluster, folder: Path) -> dict[str, object]:
    authority = Authority(folder)
    settings = authority.broker_settings(authority.issue("broker")) | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
        "ssl.enabled.protocols": "TLSv1.3",
        "ssl.cipher.suites": SUITE,
    }
    addresses = [f"127.0.0.1:{port}" for port in free_ports(len(BROKERS))]
    for broker, address in zip(cluster.brokers.values(), addresses, strict=True):
        broker.settings |= settings
        for key in ("listeners", "advertised.listeners"):
            broker.settings[key] = f"{broker.properties()[key]},SSL://{address}"
    return {"bootstrap": ",".join(addresses), "ca": authority.certificate}


@contextlib.contextmanager
def _running(system: str, options: argparse.Namespace, tls: bool = False, two_dirs: bool = False) -> Iterator[Testbed]:
    """With `two_dirs`, the first log directory and with it the metadata log are outside of the volume."""
    folder = Path(systems.new_folder(system)).resolve()
    with contextlib.ExitStack() as stack:
        size = 3 * _cold_bytes(options) + 2_000_000_000
        volumes = {
            number: stack.enter_context(volume(folder / f"volume{number}", size, kind=options.file_system))
            for number in BROKERS
        }

        def make(settings: dict[str, Any], node_id: int) -> Any:
            home = folder / str(node_id)
            parents = [home, volumes[node_id].path] if two_dirs else [volumes[node_id].path]
            return systems.KINDS[system](settings, home, [path / "data" for path in parents], node_id=node_id)

        cluster = Cluster(len(BROKERS), SETTINGS, make)
        connection = _listen_with_tls(cluster, folder) if tls else {"bootstrap": cluster.bootstrap}
        stack.enter_context(cluster)
        warm_up(system, options, **connection)
        cluster.create("live", SHAPES["live"].partitions)
        yield Testbed(cluster, volumes, options, measured_flags(cluster, options) | connection)


def _compared(scenario: str, alone: Numbers, beside: Numbers) -> Numbers:
    ratios = {f"{key}_ratio": beside[f"{key}_ms"] / alone[f"{key}_ms"] for key in ("ack_p50", "ack_p99", "e2e_p99")}
    return prefixed(scenario, prefixed("alone", alone) | beside | ratios)


def backfill(system: str, options: argparse.Namespace, tls: bool = False) -> Numbers:
    with _running(system, options, tls=tls) as bed:
        bed.write_cold_topic()
        alone = bed.live()
        # The readers must outlast the live client, which has to connect first.
        flags = bed.flags | {"seconds": options.seconds + 1}
        with traffic.started(None, mode="backfill", topic="old", partitions=OLD_PARTITIONS, **flags) as readers:
            beside = bed.live_beside_reads()
            beside["share"] = systems.next_report(readers)["bytes_per_s"] / BYTES_PER_SECOND / len(BROKERS)
        return _compared("backfill-tls" if tls else "backfill", alone, beside)


def copy(system: str, options: argparse.Namespace) -> Numbers:
    """Each cold partition gains a replica on the next broker."""
    with _running(system, options) as bed:
        bed.write_cold_topic()
        alone = bed.live()
        rows = [{"PartitionIndex": n, "Replicas": [n % 3 + 1, (n + 1) % 3 + 1]} for n in range(OLD_PARTITIONS)]
        with bed.cluster.anyone() as wire:
            answer = wire.call("AlterPartitionReassignments", {"Topics": [{"Name": "old", "Partitions": rows}]}, 0)
        assert not any(row["ErrorCode"] for row in [answer, *answer["Responses"][0]["Partitions"]]), answer
        return _compared("live-copy", alone, bed.live_beside_reads())


def compaction(system: str, options: argparse.Namespace) -> Numbers:
    with _running(system, options) as bed:
        bed.write_cold_topic({"segment.bytes": 16 << 20})
        alone = bed.live()
        with bed.cluster.anyone() as wire:
            answer = alter_config(wire, TOPIC, "old", {"cleanup.policy": "compact"})
        assert answer["ErrorCode"] == 0, answer
        return _compared("live-compaction", alone, bed.live_beside_reads())


def plain_reads(system: str, options: argparse.Namespace) -> Numbers:
    """`cat` reads the cold topic in place of the brokers, which shows what the reads alone cost on this machine."""
    with _running(system, options) as bed, contextlib.ExitStack() as readers:
        bed.write_cold_topic()
        alone = bed.live()
        for each in bed.volumes.values():
            script = 'echo $$ >"$0/cgroup.procs" && exec cat "$@"'
            command = ["sh", "-c", script, str(each.group), *map(str, each.path.rglob("old-*/*.log"))]
            reader = readers.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
            readers.callback(reader.kill)
        return _compared("live-plain-reads", alone, bed.live_beside_reads())


def _place(broker: Any, topic: str, partitions: int, directory: Path) -> None:
    body = {"Dirs": [{"Path": str(directory), "Topics": [{"Name": topic, "Partitions": list(range(partitions))}]}]}

    def is_accepted() -> bool:
        with broker.wire() as wire:
            rows = wire.call("AlterReplicaLogDirs", body)["Results"][0]["Partitions"]
        return not any(row["ErrorCode"] for row in rows)

    eventually(is_accepted)
    eventually(lambda: all((directory / f"{topic}-{index}").is_dir() for index in range(partitions)), 60)


def hang(system: str, options: argparse.Namespace) -> Numbers:
    """The controller's second log directory freezes, with leaders and followers of a topic that is in use."""
    with _running(system, options, two_dirs=True) as bed:
        shape = Shape(100)
        bed.cluster.create("stuck", shape.partitions)
        victim = stability.quorum(bed.cluster)["LeaderId"]
        for broker in bed.cluster.brokers.values():
            _place(broker, "live", SHAPES["live"].partitions, broker.data_dirs[0])
            _place(broker, "stuck", shape.partitions, broker.data_dirs[1])
        flags = {"bootstrap": bed.cluster.bootstrap, "seconds": 2 * (options.warmup_seconds + options.seconds) + 600}
        with traffic.started(shape, topic="stuck", **flags) as other:
            systems.next_report(other)
            alone = bed.live()
            beside = bed.live(bed.volumes[victim].frozen())
            assert other.poll() is None, "the client of the frozen directory failed"
        return _compared("live-hang", alone, beside)


SCENARIOS = {
    "backfill": backfill,
    "backfill-tls": functools.partial(backfill, tls=True),
    "live-copy": copy,
    "live-compaction": compaction,
    "live-plain-reads": plain_reads,
    "live-hang": hang,
}
