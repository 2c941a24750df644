"""Clusters with a bucket, whose records leave the disks within a second."""

import contextlib
import json
import time

import pytest

from . import partitions as at
from . import queues, tools
from .brokers import Ottla
from .buckets import Minio, Proxy
from .cluster import Cluster
from .recovery import ottla
from .transactions import Client, code
from .waiting import eventually
from .wire import fetch, list_offset

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = range(-1, -7, -1)
FAST = {
    **queues.SETTINGS,
    "remote.log.manager.task.interval.ms": 100,
    "ottla.tier.object.bytes": 4096,
    "ottla.tier.backup.interval.ms": 200,
    "auto.leader.rebalance.enable": "false",
    # The tests of tiering decide themselves what is uploaded. Those of the backup turn it on.
    "ottla.backup.enable": "false",
}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": 200}
KEEPING = {"local.retention.ms": -2}
UPLOADING = {"ottla.tier.upload.interval.ms": 100}
MARKS = [
    pytest.mark.ottla_only("Kafka needs a plugin for a bucket"),
    pytest.mark.own_security("tests the bucket's security instead"),
]


def numbered(start, end, size=1000):
    """Records of which three fit into an object."""
    return [str(number).ljust(size, ".") for number in range(start, end)]


def wait_for_backups(names):
    """Waits until the backups, which `names` lists, have stopped changing."""

    def backups():
        # A checkpoint also follows each garbage collection.
        return [name for name in names("/backups/") if "/checkpoints/" not in str(name)]

    def have_settled():
        before = backups()
        time.sleep(1)
        return before and before == backups()

    eventually(have_settled, 60)


class Directory:
    """A bucket without a server."""

    def __init__(self, path):
        self.path = path

    def settings(self):
        return {"ottla.tier.url": f"file://{self.path}"}

    def files(self, part=""):
        return sorted(
            path for path in self.path.rglob("*") if part in str(path) and "#" not in path.name and path.is_file()
        )


class Tiered(Cluster):
    def __init__(self, settings, size=1, **options):
        replicas = min(size, 3)
        layout = {"default.replication.factor": replicas, "min.insync.replicas": min(size, 2)}
        chosen = {key: value for key, value in {**layout, **FAST, **settings}.items() if value is not None}
        super().__init__(size, chosen, **options)

    def topic(self, name, configs=None, partitions=1, on=None):
        configs = {**TIERED, **(configs or {})}
        if on:
            self.create(name, -1, -1, configs, assignments=[{"PartitionIndex": 0, "BrokerIds": on}])
        else:
            self.create(name, partitions, -1, configs)

    def offset(self, topic, timestamp, partition=0):
        with Client(self.bootstrap) as client:
            answer = client.request(lambda: list_offset(client.leader(topic, partition), topic, timestamp, partition))
        assert code(answer) == "NONE"
        return answer["Offset"]

    def wait_uploaded(self, topic):
        eventually(lambda: self.offset(topic, EARLIEST_PENDING) == self.offset(topic, LATEST), 60)

    def wait_remote(self, topic, partition=0):
        """Waits until the leader has no record on its disk."""
        eventually(lambda: self.offset(topic, EARLIEST_LOCAL, partition) == self.offset(topic, LATEST, partition), 60)

    def write_remote(self, topic, records, partition=0, **options):
        at.write(self, topic, records, partition, **options)
        self.wait_remote(topic, partition)

    def values(self, topic, partition=0):
        """From the log start offset on, including aborted records."""
        return [value.decode() for _, value in at.records(self, topic, partition).values()]

    def local_bytes(self, number, topic):
        return sum(path.stat().st_size for path in self.brokers[number].partition_dir(topic).glob("*.log"))

    def run(self, line, **options):
        return ottla(*line.split(), "-b", self.bootstrap, **options)

    def problems(self):
        done = tools.complete([Ottla.binary(), "cluster", "health", "-b", self.bootstrap, "-o", "json"])
        return "\n".join(f"{row['summary']}: {row['detail']}" for row in json.loads(done.stdout)["problems"])

    def wait_problem(self, text):
        def find():
            problems = self.problems()
            assert text in problems, problems
            return problems

        return eventually(find, 60, pause=0.3)

    def wait_loss_recorded(self, number, topic, offset):
        """Reads the lost `offset` until that broker has logged the loss. The manifest may not have the loss yet."""
        broker = self.brokers[number]

        def is_recorded():
            with broker.wire() as wire:
                fetch(wire, topic, offset)
            return "the bucket has lost records" in broker.output(10_000)

        eventually(is_recorded, 60, pause=0.3)

    def wait_healthy(self):
        eventually(lambda: self.run("cluster health"), 60, pause=0.3)

    def move(self, topic, replicas):
        self.begin_move(topic, replicas)
        self.wait_moved(topic, replicas)

    def begin_move(self, topic, replicas):
        with self.anyone() as wire:
            topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]
            wire.call("AlterPartitionReassignments", Topics=topics)

    def wait_moved(self, topic, replicas):
        eventually(lambda: self.partitions(topic)[0]["ReplicaNodes"] == replicas and self.is_whole(topic), 60)


@pytest.fixture(scope="session")
def s3_server(tmp_path_factory):
    with Minio(tmp_path_factory.mktemp("minio")) as server:
        yield server


@pytest.fixture
def bucket(s3_server):
    return s3_server.new_bucket()


@pytest.fixture
def bucket_proxy(s3_server):
    with Proxy(s3_server.address) as proxy:
        yield proxy


@pytest.fixture
def proxied(bucket, bucket_proxy):
    """The settings for `bucket`, reached through `bucket_proxy`."""
    return bucket.settings(bucket_proxy.endpoint)


@pytest.fixture
def bucket_dir(tmp_path):
    return Directory(tmp_path / "bucket")


@pytest.fixture
def start_tiered():
    with contextlib.ExitStack() as stack:
        yield lambda settings, size=1, **options: stack.enter_context(Tiered(settings, size, **options))
