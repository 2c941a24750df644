"""Apache Flink's Kafka sink writes exactly once while its process and the brokers are killed.

The sink commits a transaction after the checkpoint that contains it. After a restore, it commits the checkpoint's
transactions from a new producer with the old id and epoch, and searches for later ones to abort them.
"""

import re
from pathlib import Path

import confluent_kafka
import pytest

from harness.cluster import Cluster
from harness.tools import run
from harness.transactions import READ_UNCOMMITTED, Client, code
from test_cluster_durability import kill_all
from test_cluster_transactions import create, heal, set_transaction_version
from test_cluster_transactions_jobs import PARTITIONS, Job, feeding

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

SOURCES = Path(__file__).parent / "flink"
PARALLELISM = 2
OPEN = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"]
SETTINGS = {
    # Flink's default timeout. It also ensures that only Flink can end a transaction during a test.
    "transaction.max.timeout.ms": 3_600_000,
    # The sink switches one producer between ids, which then have different coordinators.
    "transaction.state.log.num.partitions": 3,
    "transaction.state.log.replication.factor": 3,
    "transaction.state.log.min.isr": 2,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 3,
}


@pytest.fixture(scope="module")
def class_path(tmp_path_factory):
    """Fetches Flink and compiles the job. The connector uses reflection on the Kafka client, so it gets its own version."""
    folder = tmp_path_factory.mktemp("flink")
    listing = folder / "class-path"
    run(["mvn", "-q", "-B", "-f", SOURCES / "pom.xml", "dependency:build-classpath", f"-Dmdep.outputFile={listing}"], timeout=900)
    jars = listing.read_text()
    run(["javac", "-proc:none", "-cp", jars, "-d", folder, SOURCES.parent / "java" / "Connect.java", *SOURCES.glob("*.java")], timeout=300)
    return f"{folder}:{jars}"


class Copier(Job):
    """One process of FlinkCopier at a time."""

    def __init__(self, cluster, client, name, naming, class_path, folder):
        super().__init__(client, f"{name}-out", PARTITIONS, folder)
        self.cluster, self.arguments, self.class_path = cluster, [cluster.bootstrap, name, naming], class_path

    def restore(self, mode, parallelism=PARALLELISM):
        """Kills the process, and starts another from the latest completed checkpoint, if there is one."""
        self.kill("flink")
        options = [f"parallelism.default={parallelism}", f"io.tmp.dirs={self.folder}", f"execution.checkpointing.dir={self.folder.as_uri()}"]
        if completed := [path.parent for path in self.folder.glob("*/chk-*/_metadata")]:
            latest = max(completed, key=lambda path: int(path.name.removeprefix("chk-")))
            options.append(f"execution.state-recovery.path={latest.as_uri()}")
        self.start("flink", "FlinkCopier", *self.arguments, mode, *options, class_path=self.class_path)

    def kill_with_brokers(self):
        """The next process meets coordinators and leaders that know its transactions only from their logs."""
        self.kill("flink")
        kill_all(self.cluster)
        heal(self.cluster, self.topic)

    def precommitted(self):
        return re.findall(r"^pre-committed (\S+)\n", (self.folder / "flink.log").read_text(), re.MULTILINE)

    def states(self, transactional_ids):
        return {self.client.describe(item)["TransactionState"] for item in transactional_ids}

    def open_transactions(self):
        """The transactional id and start time of each, because POOLING reuses the ids."""

        def list_on(broker):
            with broker.wire() as wire:
                return wire.call("ListTransactions", StateFilters=OPEN)

        answers = [self.client.request(lambda: list_on(broker)) for broker in self.cluster.brokers.values()]
        assert {code(answer) for answer in answers} == {"NONE"}
        rows = [self.client.describe(row["TransactionalId"]) for answer in answers for row in answer["TransactionStates"]]
        return {(row["TransactionalId"], row["TransactionStartTimeMs"]) for row in rows if row["TransactionState"] in OPEN}

    def is_stable(self):
        return [self.client.is_stable(self.topic, partition) for partition in PARTITIONS]

    def output(self, **options):
        return [[int(value) for value in self.client.read(self.topic, partition, **options)] for partition in PARTITIONS]


def survive_the_loss_of_each_broker(job):
    job.restore("NORMAL")
    job.progress()
    for broker in job.cluster.brokers.values():
        broker.kill()
        job.progress()
        heal(job.cluster, job.topic)


def commit_the_transactions_of_a_checkpoint(job):
    """Leaves a process that has ended all earlier transactions, and never ends its own."""
    job.restore("NO_COMMITS")
    job.wait_until(job.precommitted)
    job.kill_with_brokers()
    assert job.states(job.precommitted()) == {"Ongoing"}
    earlier = job.open_transactions()
    job.restore("NO_CHECKPOINTS")
    job.wait_until(lambda: job.states(job.precommitted()) == {"CompleteCommit"} and not earlier & job.open_transactions())


def abort_the_transactions_after_a_checkpoint(job):
    job.wait_until(lambda: len(job.open_transactions()) == PARALLELISM and not any(job.is_stable()))
    lingering = job.open_transactions()
    job.kill_with_brokers()
    assert job.open_transactions() == lingering
    # A subtask aborts its own transaction by reusing the id. That of a removed subtask has to be found.
    job.restore("NORMAL", parallelism=1)
    job.progress()


@pytest.mark.parametrize("transaction_version", [1, 2], ids=["TV1", "TV2"])
@pytest.mark.parametrize("naming", ["INCREMENTING", "POOLING"])
def test_flink_copies_a_topic_exactly_once(class_path, naming, transaction_version, name, tmp_path):
    with Cluster(settings=SETTINGS) as cluster, Client(cluster.bootstrap) as client:
        set_transaction_version(cluster, transaction_version)
        for topic in (f"{name}-in", f"{name}-out"):
            create(cluster, topic, len(PARTITIONS))
        producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
        written, job = [[] for _ in PARTITIONS], Copier(cluster, client, name, naming, class_path, tmp_path)

        def write(number):
            partition = number % len(PARTITIONS)
            producer.produce(f"{name}-in", str(number), partition=partition)
            written[partition].append(number)

        with job.stack:
            # An open producer would keep connecting to these ports during later tests.
            job.stack.callback(producer.close)
            job.stack.callback(producer.purge)
            with feeding(write):
                survive_the_loss_of_each_broker(job)
                commit_the_transactions_of_a_checkpoint(job)
                abort_the_transactions_after_a_checkpoint(job)
            assert producer.flush(60) == 0
            job.wait_until(lambda: all(expected[-1] in found for expected, found in zip(written, job.output())))
            job.wait_until(lambda: not job.open_transactions() and all(job.is_stable()))
        assert job.output() == written
        copied = sum(map(len, written))
        aborted = sum(map(len, job.output(isolation_level=READ_UNCOMMITTED))) - copied
        assert aborted > 0
        print(f"copied {copied} records and aborted {aborted}; resumed {job.precommitted()}")
