"""The manual's query for KEDA, and the chart's alerts about queues, on a real Prometheus that scrapes real brokers."""

import contextlib
import json
import re
import subprocess
import time
import urllib.parse
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from harness import queues
from harness.brokers import die_with_parent, free_ports
from harness.cluster import Cluster
from harness.transactions import Client
from harness.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.timeout(600), pytest.mark.ottla_only("Kafka has no such metrics")]

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/kubernetes/scale-workers.md"
GROUP = "workers"
TOPICS = ["mail", "sms"]
PATIENCE = 60
QUEUE = {
    "ottla.share.topics": ",".join(TOPICS),
    "ottla.share.job.rules.enable": "true",
    "share.record.lock.duration.ms": 600_000,
}


class Prometheus:
    def __init__(self, address):
        self.url = f"http://{address}/api/v1"
        self.query = re.search(r"query: \|\n(.*?)```", PAGE.read_text(), re.DOTALL)[1]

    def ask(self, path, **arguments):
        url = f"{self.url}/{path}?{urllib.parse.urlencode(arguments)}"
        with urllib.request.urlopen(url, timeout=PATIENCE) as response:
            return json.load(response)["data"]["result"]

    def expect(self, value, query=None):
        """Waits until a query, by default the manual's, has this one value, or no result for `None`."""

        def has_value():
            values = [float(row["value"][1]) for row in self.ask("query", query=query or self.query)]
            assert values == ([] if value is None else [value])
            return True

        eventually(has_value, PATIENCE, 0.5)

    def expect_alerts(self, *names):
        """Waits until exactly these alerts about queues are pending or firing."""

        def are_active():
            rows = self.ask("query", query='ALERTS{alertname=~"Ottla(Queue.*|ConsumerLag)"}')
            assert {row["metric"]["alertname"].removeprefix("Ottla") for row in rows} == set(names)
            return True

        eventually(are_active, PATIENCE, 0.5)

    def values_since(self, start):
        rows = self.ask("query_range", query=self.query, start=start, end=time.time(), step=0.25)
        return {float(value) for row in rows for _, value in row["values"]}


@pytest.fixture
def cluster():
    with Cluster(settings=queues.SETTINGS) as cluster:
        for topic in TOPICS:
            configs = {"ottla.delivery.max.delay.ms": "3600000", "ottla.retention.unfinished.bytes": "100000"}
            cluster.create(topic, 3, configs=configs)
        yield cluster


@pytest.fixture
def prometheus(cluster, tmp_path):
    """Scrapes each broker under two ids, so that the queue always seems to have an old and a new coordinator."""
    labels = {"namespace": "shop", "cluster": "demo"}
    targets = [
        {"targets": [broker.http.removeprefix("http://")], "labels": labels | {"broker": str(alias)}}
        for number, broker in cluster.brokers.items()
        for alias in (number, number + 100)
    ]
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(ROOT / "charts/ottla/files/rules.yaml")],
        "scrape_configs": [{"job_name": "brokers", "static_configs": targets}],
    }
    (tmp_path / "config.json").write_text(json.dumps(config))
    address = f"127.0.0.1:{free_ports(1)[0]}"
    options = ["--config.file=config.json", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with subprocess.Popen(["prometheus", *options], cwd=tmp_path, preexec_fn=die_with_parent) as process:
        try:
            prometheus = Prometheus(address)
            prometheus.expect(len(targets), "sum(up)")
            yield prometheus
        finally:
            process.kill()


def configure(cluster, settings):
    with cluster.anyone() as wire:
        queues.configure(wire, GROUP, settings)


def produce(cluster, topic, count, value=b"job", **options):
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for number in range(count):
        producer.produce(topic, value, partition=number % 3, **options)
    assert producer.flush(PATIENCE) == 0


def records(state):
    return f'max(sum by (broker) (ottla_share_group_records{{state="{state}"}}))'


def accept(worker, jobs):
    for job in jobs:
        worker.acknowledge(job, AcknowledgeType.ACCEPT)
    assert not any(worker.commit_sync().values())
    return len(jobs)


def test_the_query_follows_a_queue_from_zero_to_zero(cluster, prometheus):
    prometheus.expect(None)
    configure(cluster, QUEUE)
    prometheus.expect(0)
    produce(cluster, "mail", 7, headers={"ottla-deliver-after": "3000000"})
    prometheus.expect(7, records("delayed"))
    prometheus.expect(0)
    prometheus.expect_alerts()
    produce(cluster, "mail", 1, headers={"ottla-deliver-after": "10000"})
    prometheus.expect(1)
    prometheus.expect_alerts("QueueWithoutConsumers")

    due_since = time.time()
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": GROUP, "share.acknowledgement.mode": "explicit"}
    with contextlib.closing(ShareConsumer(settings)) as worker:
        worker.subscribe(TOPICS)
        running = eventually(lambda: list(worker.poll(1)), PATIENCE)
        prometheus.expect(1, records("in_flight"))
        configure(cluster, {"ottla.share.paused": "true"})
        prometheus.expect(1, "min(ottla_share_group_paused)")
        produce(cluster, "sms", 4, timestamp=int(time.time() * 1000) - 3_600_000)
        prometheus.expect(4, records("available"))
        prometheus.expect(1)
        assert prometheus.values_since(due_since) == {1}
        accept(worker, running)
    prometheus.expect(0)
    prometheus.expect_alerts()

    configure(cluster, {"ottla.share.paused": "false", "ottla.share.max.in.flight": 3})
    prometheus.expect(3)
    configure(cluster, {"ottla.share.max.in.flight": 0})
    prometheus.expect(4)
    prometheus.expect_alerts("ConsumerLag", "QueueWithoutConsumers")
    with contextlib.closing(ShareConsumer(settings)) as worker:
        worker.subscribe(TOPICS)
        remaining = 4
        while remaining > 0:
            remaining -= accept(worker, eventually(lambda: list(worker.poll(1)), PATIENCE))
    prometheus.expect(0)
    prometheus.expect_alerts()


def test_a_lost_leader_or_coordinator_never_gives_a_wrong_count(cluster, prometheus):
    configure(cluster, QUEUE)
    prometheus.expect(0)
    due = "ottla_share_group_due_records"
    coordinator = int(prometheus.ask("query", query=due)[0]["metric"]["broker"]) % 100
    # The only replica of the only jobs is on the coordinator, so the next coordinator can count only zeros.
    cluster.create("fax", -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": [coordinator]}])
    produce(cluster, "fax", 1)
    configure(cluster, {"ottla.share.topics": ",".join([*TOPICS, "fax"])})
    prometheus.expect(2, f"sum({due})")
    prometheus.expect(1)
    start = time.time()
    cluster.brokers[coordinator].kill()
    prometheus.expect(0, f'max(ottla_share_group_records{{broker!~"(10)?{coordinator}"}})')
    prometheus.expect(None)
    cluster.brokers[coordinator].start()
    prometheus.expect(1)
    assert prometheus.values_since(start) == {1}


def test_a_full_topic_and_removed_jobs_raise_their_alerts(cluster, prometheus):
    configure(cluster, QUEUE)
    prometheus.expect(0)
    produce(cluster, "mail", 1, bytes(90_000))
    prometheus.expect_alerts("QueueRetentionNearLimit", "QueueWithoutConsumers")
    with Client(cluster.bootstrap) as client:
        deleted = [{"Name": "mail", "Partitions": [{"PartitionIndex": 0, "Offset": 1}]}]
        client.leader("mail").call("DeleteRecords", Topics=deleted, TimeoutMs=PATIENCE * 1000)
    prometheus.expect_alerts("QueueJobsRemoved", "QueueRecordsGivenUp")
