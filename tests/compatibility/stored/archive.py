"""Packs the data directories of a cluster into an archive, and runs a cluster on those of an archive.

The brokers' wall clock is set to a date shortly after `WRITTEN_MS`. Retention, expiry and timeouts therefore act
on an archive in the same way in whichever year a test runs.
"""

import fcntl
import functools
import io
import json
import re
import tarfile
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from builds import TOPIC, BrokerOfBuild, succeed
from world import clock

from harness import acls, batches
from harness.brokers import clean_environment
from harness.cluster import Cluster
from harness.tools import complete
from harness.waiting import eventually
from harness.wire import alter_config

ARCHIVES = Path(__file__).with_name("archives")
# The released builds that have archives, with their metadata version.
RELEASES = {"ed53f8b": 2, "4633718": 3, "b5b65aa7": 5, "2ade09df": 9}
# The build that introduced this level also introduced transactions and the flush journal.
SECURITY_LEVEL = 3
# The release that introduced this level also introduced queues and move plans.
MIRROR_LEVEL = 5
# From this level on, a promotion appends no marker.
UNMARKED_LEVEL = 6
# The release that introduced this level also introduced stored handovers and declared queues.
TIER_LEVEL = 9
# The generator starts at 2021-01-01T00:00:00Z, and ends before the time at which a test starts.
WRITTEN_MS = 1_609_459_200_000
REOPENED_MS = WRITTEN_MS + 300_000
# The metadata contains each broker's address, so it must be the same in every run.
NETWORK, PORT, SASL_PORT = "127.79.84", 9592, 9593
SOURCE_HOST = f"{NETWORK}.9"
# The topics of unfinished move plans, and the broker whose new replicas are not in sync.
MOVING_PREFIX, MOVE_TARGET = "moving-", 3
BOOT_FILES = {".ottla_boot", ".ottla_registration", ".ottla_volume"}
FLUSH_JOURNAL = ".ottla_flush_journal"
STORED_BOOT_ID = b"00000000-0000-4000-8000-000000000000"
SNAPSHOT_BYTES = "metadata.log.max.record.bytes.between.snapshots"
SETTINGS = {
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.session.timeout.ms": 900_000,
    "group.consumer.max.session.timeout.ms": 900_000,
    "log.cleaner.backoff.ms": 100,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
}
MIRROR_LEVEL_SETTINGS = {
    "group.share.assignment.interval.ms": 0,
    "group.share.max.record.lock.duration.ms": 900_000,
    "group.share.max.session.timeout.ms": 900_000,
    "group.share.record.lock.duration.ms": 900_000,
    "group.share.session.timeout.ms": 900_000,
    # A throttled move then copies one batch at a time.
    "replica.fetch.max.bytes": 1024,
    "share.coordinator.state.topic.num.partitions": 2,
}
TIER_LEVEL_SETTINGS = {
    "ottla.tier.backup.interval.ms": 200,
    "ottla.tier.object.bytes": 4096,
    "remote.log.manager.task.interval.ms": 100,
}


@dataclass(frozen=True)
class Layout:
    """The shape of a cluster, and how it ended."""

    brokers: int
    log_dirs: int
    is_killed: bool


LAYOUTS = {
    "stopped": Layout(brokers=1, log_dirs=2, is_killed=False),
    "killed": Layout(brokers=1, log_dirs=1, is_killed=True),
    "cluster": Layout(brokers=3, log_dirs=1, is_killed=True),
}


def sasl_address(node_id: int) -> str:
    return f"{NETWORK}.{node_id}:{SASL_PORT}"


def _boot_id() -> bytes:
    return Path("/proc/sys/kernel/random/boot_id").read_bytes().strip()


def _lose_journaled_batches(journal: Path) -> None:
    """Cuts off the last batch of each segment if the journal has it, as a power loss may."""
    entries, lost = journal.read_bytes(), 0
    for segment in journal.parent.glob("flushed-*/*.log"):
        if (last := batches.parse(segment.read_bytes())[-1].data) in entries:
            segment.write_bytes(segment.read_bytes().removesuffix(last))
            lost += 1
    assert lost, f"{journal} has none of the last batches"


class StoredCluster(Cluster):
    """A cluster at the fixed addresses, whose clock starts at `now_ms`. Its mirrors copy from `source`."""

    def __init__(self, executable: str, layout: Layout, folder: Path, now_ms: int) -> None:
        self.folder, self.offset_seconds = folder, now_ms / 1000 - time.time()
        self.bucket = folder / "bucket"
        self.clock = clock.Clock(clock.build(folder), folder / "clock")
        assert self.clock.works, "a C compiler is needed to set the brokers' clock"
        self.clock.set(self.offset_seconds)

        def place(name: str, host: str, settings: dict[str, Any], node_id: int) -> BrokerOfBuild:
            dirs = [folder / name / f"data-{index}" for index in range(layout.log_dirs)]
            options = {"folder": dirs[0].parent, "data_dirs": dirs, "environment": self.clock.environment()}
            broker = BrokerOfBuild(executable, settings, node_id=node_id, **options)
            broker.bootstrap = f"{host}:{PORT}"
            return broker

        def make(settings: dict[str, Any], node_id: int) -> BrokerOfBuild:
            return place(f"broker-{node_id}", f"{NETWORK}.{node_id}", settings, node_id)

        super().__init__(layout.brokers, SETTINGS, make, defaults={})
        self.source = Cluster(1, SETTINGS, functools.partial(place, "source", SOURCE_HOST), defaults={})
        for cluster in (self, self.source):
            if len(cluster.brokers) == 1:
                del cluster.brokers[1].settings["controller.quorum.bootstrap.servers"]

    def now_ms(self) -> int:
        """The time on the brokers' clock."""
        return int((time.time() + self.offset_seconds) * 1000)

    def advance_clock(self, duration_ms: int) -> None:
        self.offset_seconds += duration_ms / 1000
        self.clock.set(self.offset_seconds)

    def configure(self, settings: dict[str, Any]) -> None:
        """Changes the settings of every broker for its next start."""
        for broker in self.brokers.values():
            broker.settings |= settings

    def add_bucket(self) -> None:
        self.configure(TIER_LEVEL_SETTINGS | {"ottla.tier.url": f"file://{self.bucket}"})

    def run(self, line: str) -> str:
        """Runs a command of the first broker's build on the brokers' clock, and returns its output."""
        command = [self.brokers[1].executable, *line.split(), "-b", self.bootstrap]
        done = complete(command, env=clean_environment() | self.clock.environment())
        assert done.returncode == 0, done
        return done.stdout

    def secure(self) -> None:
        """Adds the authorizer and a SCRAM listener. The anonymous user of the first listener is a super user."""
        for node_id, broker in self.brokers.items():
            listeners = f"PLAINTEXT://{broker.bootstrap},SASL_PLAINTEXT://{sasl_address(node_id)}"
            broker.settings |= {"listeners": listeners, "advertised.listeners": listeners, **acls.AUTHORIZER}
        self.configure({"super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512"})

    def wait_until_whole(self) -> None:
        """Waits until every broker reports a leader and a full ISR for every partition that is not moving."""

        def is_in_sync(topic: str, row: Any) -> bool:
            lagging = set(row["ReplicaNodes"]) - set(row["IsrNodes"])
            return row["LeaderId"] > 0 and lagging <= ({MOVE_TARGET} if topic.startswith(MOVING_PREFIX) else set())

        def is_whole(broker: BrokerOfBuild) -> bool:
            with broker.wire() as wire:
                topics = wire.call("Metadata", Topics=None)["Topics"]
            return all(is_in_sync(topic["Name"], row) for topic in topics for row in topic["Partitions"])

        eventually(lambda: all(map(is_whole, self.brokers.values())), 60)

    def wait_until_compacted(self, topic: str, record_count: int) -> None:
        """Waits until every replica of the topic's first partition has so many records, since any of them may lead."""

        def count(broker: BrokerOfBuild) -> int:
            return sum(batch.count for path in broker.segments(topic) for batch in batches.parse(path.read_bytes()))

        eventually(lambda: {count(broker) for broker in self.brokers.values()} == {record_count}, 60)

    def snapshots(self) -> set[Path]:
        """The latest metadata snapshot of each broker."""
        return {max(broker.data_dirs[0].glob("__cluster_metadata-0/*.checkpoint")) for broker in self.brokers.values()}

    def force_snapshots(self) -> None:
        """Changes a setting back and forth until each broker has a newer snapshot. `SNAPSHOT_BYTES` must be small."""
        before = self.snapshots()

        def are_newer() -> bool:
            with self.anyone() as wire:
                succeed(alter_config(wire, TOPIC, "orders", {"segment.jitter.ms": value}) for value in (1, None))
            return not before & self.snapshots()

        eventually(are_newer, 60, pause=0)

    def end(self, is_killed: bool) -> None:
        """Kills all brokers, or stops them cleanly."""
        for broker in self.brokers.values():
            if is_killed:
                broker.kill()
            else:
                assert broker.stop()[1] == 0, broker.output()

    def pack(self, archive: Path, written: dict[str, Any]) -> None:
        """Stores the data directories and the bucket without the owners, times and boot id of this machine."""
        contents: dict[str, bytes | None] = {"written.json": json.dumps(written, indent=1).encode()}
        for root in sorted([*self.folder.glob("*/data-*"), *self.folder.glob(self.bucket.name)]):
            for path in [root, *sorted(root.rglob("*"))]:
                content = path.read_bytes() if path.is_file() else None
                if content and path.name in BOOT_FILES:
                    content = content.replace(_boot_id(), STORED_BOOT_ID)
                contents[str(path.relative_to(self.folder))] = content
        local = re.compile(b"|".join(map(re.escape, [bytes(self.folder), _boot_id()])))
        with tarfile.open(archive, "w:xz") as tar:
            for name, content in contents.items():
                assert not local.search(content or b""), f"{name} refers to this machine"
                member = tarfile.TarInfo(name)
                member.type, member.mode = (tarfile.DIRTYPE, 0o755) if content is None else (tarfile.REGTYPE, 0o644)
                member.size, member.mtime = len(content or b""), self.now_ms() // 1000
                tar.addfile(member, io.BytesIO(content or b""))

    def unpack(self, archive: Path, is_rebooted: bool) -> Any:
        """Restores the data directories, as if the machine had rebooted or not, and returns what was written."""
        with tarfile.open(archive) as tar:
            tar.extraction_filter = getattr(tarfile, "data_filter", None)
            tar.extractall(self.folder)
        for path in self.folder.glob("*/data-*/.*"):
            if path.name in BOOT_FILES and not is_rebooted:
                path.write_bytes(path.read_bytes().replace(STORED_BOOT_ID, _boot_id()))
        if is_rebooted:
            for journal in self.folder.glob(f"broker-*/data-*/{FLUSH_JOURNAL}"):
                _lose_journaled_batches(journal)
        return json.loads((self.folder / "written.json").read_text())


@contextmanager
def stored_cluster(executable: str, layout: Layout, now_ms: int) -> Iterator[StoredCluster]:
    """Yields a cluster that has not been started. Concurrent runs take turns, because they share the addresses."""
    with open(Path(tempfile.gettempdir()) / "ottla-stored-cluster.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with tempfile.TemporaryDirectory(prefix="ottla-test-") as folder, ExitStack() as cleanup:
            cluster = StoredCluster(executable, layout, Path(folder), now_ms)
            cleanup.callback(cluster.source.destroy)
            cleanup.callback(cluster.destroy)
            yield cluster
