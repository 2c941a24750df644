"""Six brokers in three zones lose each zone in turn, under clients that have their default settings."""

import contextlib
import itertools
import select
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from conftest import SPEC
from harness.cluster import Cluster, Topic
from harness.kubectl import Namespace, kubectl
from harness.release import Release
from harness.security import listener
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.nodes, pytest.mark.timeout(1800)]

BROKERS = 6
ZONE = "topology.kubernetes.io/zone"
# The default of `broker.session.timeout.ms`, and the time that a failover may take beyond it.
SESSION_SECONDS, MARGIN_SECONDS = 9, 5
# Topics of one partition show whether leaders and replicas are spread from one topic to the next.
TOPICS = {"ledger": 12, "payments": 6, **{f"small-{number}": 1 for number in range(6)}}
PATIENCE = 180
LISTENERS = [
    {"name": "plaintext", "port": 9092, "tls": False},
    {"name": "outside", "port": 9094, "tls": False, "type": "NodePort", "authentication": {"type": "none"},
     "networkPolicyPeers": []},
]
PROBE = b"probe"


def partitions_of(*topics):
    return [(topic, index) for topic in topics for index in range(TOPICS[topic])]


def read_committed(settings, topic):
    """The value at each partition and offset, without those of `time_until_writable`."""
    consumer = Consumer({**settings, "group.id": "verifier", "enable.partition.eof": True})
    found, unfinished = {}, set(range(TOPICS[topic]))
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
        while unfinished:
            message = consumer.poll(PATIENCE)
            assert message is not None, f"the partitions {unfinished} of {topic} did not reach their end"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
            elif message.value() != PROBE:
                found[message.partition(), message.offset()] = message.value()
    return found


class Ledger:
    """A producer, a consumer group that reads its records, and a transactional producer, each on its own thread."""

    def __init__(self, settings):
        self.settings = settings
        self.stop_writing, self.stop_reading = threading.Event(), threading.Event()
        # The values by partition and offset.
        self.acknowledged, self.consumed = {}, {}
        self.failed_sends = []
        # The acknowledged offset of the group in each partition.
        self.committed_offsets = dict.fromkeys(range(TOPICS["ledger"]), 0)
        self.committed_transactions = []
        self.threads = ThreadPoolExecutor(3)
        self.writers = [self.threads.submit(self._produce), self.threads.submit(self._transact)]
        self.reader = self.threads.submit(self._consume)

    def close(self):
        self.stop_writing.set()
        self.stop_reading.set()
        self.threads.shutdown()

    def _numbers(self, pause):
        return itertools.takewhile(lambda _: not self.stop_writing.wait(pause), itertools.count())

    def _note_delivery(self, error, message):
        if error:
            self.failed_sends.append(error)
            return
        place = (message.partition(), message.offset())
        assert place not in self.acknowledged, f"two records were acknowledged at {place}"
        self.acknowledged[place] = message.value()

    def _produce(self):
        producer = Producer(self.settings)
        for number in self._numbers(0.02):
            index = number % TOPICS["ledger"]
            producer.produce("ledger", str(number), partition=index, on_delivery=self._note_delivery)
            producer.poll(0)
        assert producer.flush(PATIENCE) == 0

    def _consume(self):
        consumer = Consumer({**self.settings, "group.id": "readers", "auto.offset.reset": "earliest"})
        with contextlib.closing(consumer):
            consumer.subscribe(["ledger"])
            while not self.stop_reading.is_set():
                messages = [message for message in consumer.consume(500, 0.5) if not message.error()]
                for message in messages:
                    place = (message.partition(), message.offset())
                    assert place[1] >= self.committed_offsets[place[0]], f"the group went back to {place}"
                    assert self.consumed.setdefault(place, message.value()) == message.value(), f"{place} changed"
                if messages:
                    self._commit(consumer)

    def _commit(self, consumer):
        # A commit may fail while its coordinator moves, and a later one replaces it.
        with contextlib.suppress(KafkaException):
            for result in consumer.commit(asynchronous=False):
                if not result.error and result.offset >= 0:
                    self.committed_offsets[result.partition] = result.offset

    def _transact(self):
        """Writes the number of each transaction to every partition. Every third transaction aborts."""
        producer = Producer({**self.settings, "transactional.id": "payer"})
        producer.init_transactions(PATIENCE)
        for number in self._numbers(0.2):
            producer.begin_transaction()
            try:
                for topic, index in partitions_of("payments"):
                    producer.produce(topic, str(number), partition=index)
                producer.flush(PATIENCE)
                if number % 3 != 2:
                    producer.commit_transaction()
                    self.committed_transactions.append(number)
                    continue
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
            producer.abort_transaction()

    def _raise_errors(self):
        for task in [*self.writers, self.reader]:
            if task.done() and task.exception():
                raise RuntimeError("a client has failed") from task.exception()

    def wait_for_progress(self):
        """Waits until transactions commit, and the group commits new records of every partition."""

        def counts():
            self._raise_errors()
            return [len(self.committed_transactions), *self.committed_offsets.values()]

        before = counts()

        def has_grown():
            return all(now >= then + 5 for now, then in zip(counts(), before, strict=True))

        eventually(has_grown, PATIENCE, what="every client makes progress")

    def verify(self):
        self.stop_writing.set()
        for writer in self.writers:
            writer.result()
        assert self.failed_sends == []
        # A producer without idempotence may store a record twice, so the log can have more.
        stored = read_committed(self.settings, "ledger")
        assert self.acknowledged.items() - stored.items() == set(), "acknowledged records are lost"

        def has_read_all():
            self._raise_errors()
            return stored.items() <= dict(self.consumed).items()

        eventually(has_read_all, PATIENCE, what="the group reads every record")

        def has_committed_transactions():
            payments = sorted(read_committed(self.settings, "payments").items())
            for index in range(TOPICS["payments"]):
                numbers = [int(value) for (partition, _), value in payments if partition == index]
                assert numbers == self.committed_transactions, f"partition {index} of payments"
            return True

        # The markers of the last transaction follow its acknowledgement.
        eventually(has_committed_transactions, 30, what="exactly the committed transactions are read")
        print(f"ledger: {len(self.acknowledged)} records, {len(self.committed_transactions)} transactions")


def start_probe(settings, partitions):
    """Returns a new producer with a record for each partition, and the list that gets the error of each or None."""
    producer, errors = Producer(settings), []
    for topic, index in partitions:
        producer.produce(topic, PROBE, partition=index, on_delivery=lambda error, _: errors.append(error))
    return producer, errors


def time_until_writable(settings, since):
    """Starts a producer each second, and returns the seconds until one of them has written to every partition.

    One producer would not do: until Kubernetes notices the loss, the bootstrap Service also leads to dead brokers.
    """
    everywhere, attempts = partitions_of(*TOPICS), []
    try:
        while time.monotonic() - since < PATIENCE:
            attempts.append(start_probe(settings, everywhere))
            next_start = time.monotonic() + 1
            while time.monotonic() < next_start:
                for producer, errors in attempts:
                    producer.poll(0)
                    if errors == [None] * len(everywhere):
                        return time.monotonic() - since
                time.sleep(0.05)
    finally:
        for producer, _ in attempts:
            producer.purge()
    raise AssertionError(f"no new producer wrote to every partition within {PATIENCE} s")


def kill_zone(nodes, zone_nodes, pods):
    """Stops the nodes, and returns the moment at which the first of the brokers in `pods` died.

    A node's link can go down before its brokers' sockets close. The earliest possible moment then counts."""
    with contextlib.ExitStack() as stack:
        addresses = [(pod["status"]["podIP"], 9092) for pod in pods]
        connections = [stack.enter_context(socket.create_connection(address, 30)) for address in addresses]
        threads = stack.enter_context(ThreadPoolExecutor(len(zone_nodes)))
        began = time.monotonic()
        stops = [threads.submit(nodes.stop, node) for node in zone_nodes]
        closed = []
        while not closed and not all(stop.done() for stop in stops):
            closed, _, _ = select.select(connections, [], [], 0.05)
        died = time.monotonic() if closed else began
        for stop in stops:
            stop.result()
        return died


def nodes_by_zone():
    zones = {}
    for line in kubectl("get", "nodes", "--no-headers", "--label-columns", ZONE).splitlines():
        zones.setdefault(line.split()[-1], []).append(line.split()[0])
    return zones


@pytest.fixture
def zoned(name, image):
    """A rack-aware cluster that is installed as in the guide, with its Topics."""
    namespace = Namespace(name)
    namespace.create()
    try:
        spec = {**SPEC, "replicas": BROKERS, "rack": {}, "listeners": LISTENERS}
        values = {"operator.readNodes": True, "cluster": {"enabled": True, "name": "zoned", "spec": spec}}
        Release(namespace, image, name=name).install(**values)
        cluster = Cluster(namespace, "zoned")
        cluster.wait_settled(BROKERS, 300)
        topics = [Topic(cluster, topic) for topic in TOPICS]
        namespace.apply([topic.manifest(partitions=TOPICS[topic.name]) for topic in topics])
        for topic in topics:
            topic.wait_ready()
        yield cluster
    finally:
        namespace.wipe()
        kubectl("delete", "clusterroles,clusterrolebindings", "-l", f"app.kubernetes.io/instance={name}")


def wait_zone_tolerant(cluster):
    def is_tolerant():
        found = cluster.condition("ZoneTolerant")
        assert found[0] == "True", found
        return True

    cluster.wait_settled(BROKERS, 300)
    eventually(is_tolerant, PATIENCE, what="the cluster tolerates the loss of a zone")


@pytest.mark.parametrize("is_moved", [False, True], ids=["as-installed", "after-a-move"])
def test_each_zone_can_fail_without_a_loss_and_with_a_short_pause(zoned, nodes, is_moved):
    if is_moved:
        pool = {"name": "new", "firstId": 100, "replicas": BROKERS}
        zoned.change(replicas=0, pools=[pool], rollout={"clientRefreshSeconds": 0})
        zoned.wait_settled(BROKERS, 600)
    settings = {"bootstrap.servers": listener(zoned, "outside")["bootstrap"], "log_level": 0}
    zones, pauses = nodes_by_zone(), {}
    assert len(zones) == 3
    with contextlib.closing(Ledger(settings)) as ledger:
        ledger.wait_for_progress()
        for zone, zone_nodes in zones.items():
            wait_zone_tolerant(zoned)
            pods = [pod for pod in zoned.pods().values() if pod["spec"]["nodeName"] in zone_nodes]
            assert len(pods) == BROKERS // len(zones)
            died = kill_zone(nodes, zone_nodes, pods)
            pauses[zone] = time_until_writable(settings, died)
            ledger.wait_for_progress()
            print(f"{zone}: new producers wrote everywhere after {pauses[zone]:.1f} s,",
                  f"and the running clients had continued after {time.monotonic() - died:.1f} s")
            # Otherwise the Cluster could look settled because its status is from before the loss.
            eventually(lambda: len(zoned.ready_pods()) < BROKERS, PATIENCE, what="Kubernetes notices the loss")
            for node in zone_nodes:
                nodes.start(node)
            zoned.wait_settled(BROKERS, 300)
            ledger.wait_for_progress()
        wait_zone_tolerant(zoned)
        ledger.verify()
    assert max(pauses.values()) <= SESSION_SECONDS + MARGIN_SECONDS, pauses


def in_network_of(pod, *command):
    """Runs a command of this machine in the network namespace of a broker's pod."""
    config = f"/etc/ottla/{pod['metadata']['name']}.properties".encode()
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if config in (process / "cmdline").read_bytes().split(b"\0"):
                return subprocess.run(["nsenter", "--target", process.name, "--net", *command], check=True)
    raise AssertionError(f"no process reads {config}")


def test_the_operator_and_the_clients_leave_a_zone_that_is_cut_off_from_the_other_brokers(zoned, nodes):
    wait_zone_tolerant(zoned)
    pods = list(zoned.pods().values())
    # The operator asks the broker with the lowest id first.
    node = next(pod for pod in pods if pod["metadata"]["name"] == "zoned-0")["spec"]["nodeName"]
    inside = [pod for pod in pods if pod["spec"]["nodeName"] == node]
    outside = ",".join(pod["status"]["podIP"] for pod in pods if pod not in inside)
    settings = {"bootstrap.servers": listener(zoned, "outside")["bootstrap"], "log_level": 0}
    with contextlib.closing(Ledger(settings)) as ledger:
        ledger.wait_for_progress()
        for pod in inside:
            in_network_of(pod, "iptables", "-A", "INPUT", "-s", outside, "-j", "DROP")
            in_network_of(pod, "iptables", "-A", "OUTPUT", "-d", outside, "-j", "DROP")
        eventually(lambda: len(zoned.ready_pods()) == BROKERS - len(inside), PATIENCE, what="the zone is unready")
        eventually(lambda: zoned.condition("ZoneTolerant")[:2] == ("False", "Degraded"), PATIENCE, what="a status")
        late = Topic(zoned, "late")
        zoned.namespace.apply([late.manifest(partitions=3)])
        late.wait_ready()
        ledger.wait_for_progress()
        for pod in inside:
            in_network_of(pod, "iptables", "-F")
        wait_zone_tolerant(zoned)
        ledger.verify()
