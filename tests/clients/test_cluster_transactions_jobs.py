"""Kafka Streams and Kafka Connect write exactly once while their processes and the brokers are killed."""

import collections
import contextlib
import itertools
import json
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest

from harness import secure_suite
from harness.brokers import free_ports
from harness.tools import java_service
from harness.transactions import READ_COMMITTED, READ_UNCOMMITTED
from harness.waiting import eventually
from test_cluster_transactions import client, cluster, create, heal, set_transaction_version, shared_cluster  # noqa: F401, fixtures

pytestmark = [pytest.mark.ottla_only("Kafka needs settings for small clusters"), pytest.mark.timeout(900)]

PARTITIONS = range(3)
WORDS = [b"log", b"offset", b"group", b"leader", b"replica", b"segment", b"broker"]
JOB_DEADLINE_SECONDS = 180


@contextlib.contextmanager
def feeding(write):
    """Calls `write` with 0, 1, 2 and so on, about a hundred times a second, until the block ends."""
    stopping = threading.Event()

    def feed():
        for number in itertools.count():
            write(number)
            if stopping.wait(0.01):
                return

    with ThreadPoolExecutor() as pool:
        feeder = pool.submit(feed)
        try:
            yield
        finally:
            stopping.set()
        feeder.result()


class Job:
    """Java processes that write to `topic`. Any of them may be killed, but none may exit by itself."""

    def __init__(self, client, topic, partitions, folder):
        self.client, self.topic, self.partitions, self.folder = client, topic, partitions, folder
        self.stack, self.processes = contextlib.ExitStack(), {}

    def start(self, instance, *command, **options):
        """Starts an instance, after killing its previous process."""
        self.kill(instance)
        self.processes[instance] = self.stack.enter_context(java_service(self.folder / f"{instance}.log", *command, **options))

    def kill(self, instance):
        if process := self.processes.pop(instance, None):
            process.kill()
            process.wait()

    def wait_until(self, condition):
        def has_exited():
            return [instance for instance, process in self.processes.items() if process.poll() is not None]

        eventually(lambda: has_exited() or condition(), JOB_DEADLINE_SECONDS, pause=0.2)
        assert not has_exited(), [(self.folder / f"{instance}.log").read_text()[-5000:] for instance in has_exited()]

    def progress(self):
        """Waits until each partition has committed records beyond its current end."""
        ends = {partition: self.client.end_offset(self.topic, partition) for partition in self.partitions}
        self.wait_until(lambda: all(self.client.end_offset(self.topic, index, READ_COMMITTED) > end + 5 for index, end in ends.items()))


@contextlib.contextmanager
def counting(cluster, client, name, folder):
    """Feeds words to ExactlyOnceCounter, whose output must in the end be 1, 2, 3 and so on for each word."""
    for topic in (f"{name}-in", f"{name}-out"):
        create(cluster, topic, len(PARTITIONS))
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    written, job = collections.Counter(), Job(client, f"{name}-out", PARTITIONS, folder)

    def write(number):
        word = WORDS[number % len(WORDS)]
        producer.produce(f"{name}-in", word, partition=number % len(PARTITIONS))
        written[word] += 1

    def start(instance):
        job.start(instance, "ExactlyOnceCounter", cluster.bootstrap, name, instance, folder / instance)

    def counts():
        found = collections.defaultdict(list)
        for word, count in itertools.chain(*(client.records(job.topic, partition) for partition in PARTITIONS)):
            found[word].append(int(count))
        return found

    with job.stack:
        with feeding(write):
            yield job, start
        assert producer.flush(60) == 0
        job.wait_until(lambda: sum(map(len, counts().values())) >= sum(written.values()))
        assert counts() == {word: list(range(1, count + 1)) for word, count in written.items()}
        print(f"counted {sum(written.values())} words")


@pytest.mark.long
def test_streams_counts_exactly_once_over_a_kill(cluster, client, name, tmp_path):
    with counting(cluster, client, name, tmp_path) as (job, start):
        for _ in range(2):
            start("first")
            job.progress()


@pytest.mark.long
def test_two_streams_instances_count_exactly_once_over_every_disruption(cluster, client, name, tmp_path):
    with counting(cluster, client, name, tmp_path) as (job, start):
        start("first")
        start("second")
        job.progress()
        for instance in ("first", "second"):
            job.kill(instance)
            job.progress()
            start(instance)
            job.progress()
        for broker in cluster.brokers.values():
            broker.kill()
            job.progress()
            heal(cluster, job.topic)
        # The producers learn each transaction version when they reconnect.
        for level, broker in zip((1, 0, 2), cluster.brokers.values()):
            set_transaction_version(cluster, level)
            broker.stop()
            heal(cluster, job.topic)
            job.progress()


def write_worker_settings(path, bootstrap, name, url):
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": name,
        "listeners": url,
        "exactly.once.source.support": "enabled",
        "plugin.discovery": "service_load",
        "scheduled.rebalance.max.delay.ms": 0,
        "offset.storage.partitions": 3,
        **{f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")},
        **{f"{store}.storage.topic": f"{name}-{store}" for store in ("config", "offset", "status")},
    }
    security = [prefix + line for prefix in ("", "producer.", "consumer.", "admin.") for line in secure_suite.client_properties().splitlines()]
    path.write_text("\n".join([*(f"{key}={value}" for key, value in settings.items()), *security, ""]))


@pytest.mark.long
def test_a_connect_source_copies_a_file_exactly_once(cluster, client, name, tmp_path):
    create(cluster, name)
    url, source, lines = f"http://127.0.0.1:{free_ports(1)[0]}", tmp_path / "source.txt", []
    write_worker_settings(tmp_path / "worker.properties", cluster.bootstrap, name, url)
    # Transactions of a second leave written records for each kill to abort.
    connector = {"connector.class": "FileStreamSource", "file": str(source), "topic": name, "exactly.once.support": "required",
                 "transaction.boundary": "interval", "transaction.boundary.interval.ms": "1000"}
    create_connector = urllib.request.Request(f"{url}/connectors/{name}/config", json.dumps(connector).encode(),
                                              {"Content-Type": "application/json"}, method="PUT")
    job = Job(client, name, [0], tmp_path)

    def append(number):
        with source.open("a") as file:
            file.write(f"line {number}\n")
        lines.append(f"line {number}")

    def start_worker():
        job.start("worker", "org.apache.kafka.connect.cli.ConnectDistributed", tmp_path / "worker.properties")

    with job.stack:
        with feeding(append):
            start_worker()
            job.wait_until(lambda: urllib.request.urlopen(create_connector, timeout=60))
            for broker in cluster.brokers.values():
                job.progress()
                job.wait_until(lambda: not client.is_stable(name))
                start_worker()
                job.progress()
                broker.kill()
                job.progress()
                heal(cluster, name)
        job.wait_until(lambda: lines[-1] in client.read(name))
        assert client.read(name) == lines
        print(f"copied {len(lines)} lines and aborted {len(client.read(name, 0, READ_UNCOMMITTED)) - len(lines)}")
