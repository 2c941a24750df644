"""The two ways to copy the source into three Ottla brokers: a mirror, and MirrorMaker 2."""

import atexit
import contextlib
import functools
import json
import os
import subprocess
import urllib.request
import uuid
from collections.abc import Iterator
from pathlib import Path

from harness import brokers, tools
from harness.cluster import Cluster
from harness.waiting import eventually

from . import clusters, mirror_source, systems

# The default batches, buffers and offset sync after 100 records would make MirrorMaker 2 needlessly expensive.
TUNING = {
    "tasks.max": 2,
    "offset.lag.max": 10_000,
    "producer.override.batch.size": 256 << 10,
    "producer.override.send.buffer.bytes": -1,
    "source.consumer.receive.buffer.bytes": -1,
    "source.consumer.max.poll.records": 2000,
}


class Mirror:
    worker_pids: tuple[int, ...] = ()

    def __init__(self, cluster: Cluster, replicas: int) -> None:
        self.cluster = cluster
        path = cluster.brokers[1].folder / "mirror.properties"
        path.write_text(f"bootstrap.servers={mirror_source.broker().bootstrap}\nreplication.factor={replicas}\n")
        self.command("create", "--mirror-config", str(path))

    def command(self, verb: str, *arguments: str) -> None:
        binary = self.cluster.brokers[1].binary()
        tools.run([binary, "mirror", verb, "bench", *arguments, "--bootstrap-server", self.cluster.bootstrap])

    def start(self, topic: str) -> None:
        self.command("start", "--topics", topic)


class Worker:
    """A standalone Connect worker. Each measurement has its own connector in it, so the JVM stays warm."""

    def __init__(self) -> None:
        folder = Path(systems.new_folder("mirror-maker"))
        self.url = f"http://127.0.0.1:{brokers.free_ports(1)[0]}"
        settings = {
            "bootstrap.servers": mirror_source.broker().bootstrap,
            "listeners": self.url,
            "plugin.discovery": "service_load",
            "offset.storage.file.filename": folder / "offsets",
            "key.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
            "value.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
        }
        path = folder / "worker.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        command = systems.BenchKafka.java("org.apache.kafka.connect.cli.ConnectStandalone", str(path))
        folders = (os.environ[name] for name in ("OTTLA_KAFKA_LIBS", "OTTLA_BENCH_MIRROR_MAKER"))
        command[command.index("-cp") + 1] = ":".join(f"{jars}/*" for jars in folders)
        # The worker logs only errors, which must not end up in the report.
        self.process = subprocess.Popen(command, stdout=2, preexec_fn=brokers.die_with_parent)
        atexit.register(self.process.kill)
        eventually(lambda: self.call("GET", "health"), 120, pause=0.2)

    def call(self, method: str, path: str, body: dict[str, str] | None = None) -> int:
        data, headers = json.dumps(body).encode() if body else None, {"Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.url}/{path}", data, headers, method=method)
        with urllib.request.urlopen(request, timeout=120) as response:
            return int(response.status)


_worker = functools.cache(Worker)


class MirrorMaker:
    def __init__(self, cluster: Cluster, replicas: int, cleanup: contextlib.ExitStack) -> None:
        self.cluster, self.replicas, self.cleanup = cluster, replicas, cleanup
        self.worker_pids = (_worker().process.pid,)

    def start(self, topic: str) -> None:
        self.cluster.create(topic, mirror_source.PARTITIONS, self.replicas)
        settings = {
            "connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector",
            "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "topics": topic,
            "source.cluster.alias": "source",
            "source.cluster.bootstrap.servers": mirror_source.broker().bootstrap,
            "target.cluster.bootstrap.servers": self.cluster.bootstrap,
            "producer.override.bootstrap.servers": self.cluster.bootstrap,
            "offset-syncs.topic.replication.factor": 1,
            "sync.topic.acls.enabled": False,
            "sync.topic.configs.enabled": False,
            **TUNING,
        }
        path = f"connectors/{uuid.uuid4().hex}"
        _worker().call("PUT", f"{path}/config", {key: str(value) for key, value in settings.items()})
        self.cleanup.callback(_worker().call, "DELETE", path)


Copier = Mirror | MirrorMaker


@contextlib.contextmanager
def running(system: str, replicas: int) -> Iterator[Copier]:
    """Yields a copier with a fresh destination. The system `kafka` stands for MirrorMaker 2."""
    settings = {"min.insync.replicas": min(replicas, 2)}
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(clusters.new("ottla" if system == "kafka" else system, settings))
        yield MirrorMaker(cluster, replicas, stack) if system == "kafka" else Mirror(cluster, replicas)
