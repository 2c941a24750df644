"""A planned move from three Kafka brokers to three of Ottla, under load and while brokers on both sides are killed.

Each application restarts with another bootstrap address and nothing else changed. The move runs once, and each test
checks one property of its ledgers.
"""

import collections
import contextlib
import itertools
import re
import shutil
import urllib.request

import pytest
from confluent_kafka import KafkaError
from test_cluster_transactions_jobs import Job

from harness import acls, sasl, tools
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.kafka_source import Source
from harness.mirror import Mirror, read_batches, without_epochs
from harness.transactions import COMMIT, READ_COMMITTED, READ_UNCOMMITTED, Client, marker_of
from harness.waiting import eventually
from ledger import LedgerProducer, verify
from ledger.applications import DEADLINE_SECONDS, PARTITIONS, Entry, java_applications

pytestmark = [
    pytest.mark.ottla_only("Kafka has no mirrors"),
    pytest.mark.own_security("the source has its own listeners and ACLs"),
    pytest.mark.timeout(900),
]

# Both Java producers write to WORDS, which Streams counts. Each transaction also writes to PAYMENTS.
WORDS, PAYMENTS, COUNTS = "counter-in", "payments", "counter-out"
# The producers of librdkafka write to ORDERS. A transaction in HELD prolongs the drain, and UNFENCED moves alone.
ORDERS, HELD, UNFENCED = "orders", "held", "unfenced"
PRODUCERS = {"idempotent": [WORDS], "transactional": [WORDS, PAYMENTS]}
GROUP_PROTOCOLS = ("classic", "consumer")
SETTINGS = {
    "group.consumer.heartbeat.interval.ms": 500,
    "group.consumer.min.heartbeat.interval.ms": 500,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}
# A fence does not bind super users, so only the controllers log in as one.
SOURCE_SETTINGS = {
    **SETTINGS,
    **acls.AUTHORIZER,
    "allow.everyone.if.no.acl.found": "true",
    "super.users": "User:node",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": sasl.jaas("PLAIN", username="node", password="p", user_node="p"),
}


def wait(condition):
    return eventually(condition, DEADLINE_SECONDS, pause=0.2)


def kill_leader(cluster, topic):
    broker = wait(lambda: cluster.brokers[cluster.leader(topic)])
    broker.kill()
    return broker


def wait_in_sync(cluster):
    for broker in cluster.brokers.values():
        broker.wait_ready()
    with cluster.anyone() as wire:
        topics = [row["Name"] for row in wire.call("Metadata", Topics=None)["Topics"]]
    wait(lambda: all(cluster.is_whole(topic) for topic in topics))


class Move:
    """The steps of the move. Instances at the source are called `old`, and those at Ottla `new`."""

    def __init__(self, stack, folder):
        self.stack, self.folder, self.ledgers = stack, folder, {}
        self.source = stack.enter_context(Source("4", 3, SOURCE_SETTINGS))
        self.target = stack.enter_context(Cluster(3, SETTINGS))
        self.addresses = {"old": self.source.bootstrap, "new": self.target.bootstrap}
        self.clients = {side: stack.enter_context(Client(address)) for side, address in self.addresses.items()}
        self.mirror = Mirror(self.target, self.source)
        self.applications = stack.enter_context(java_applications(folder))
        self.streams = Job(self.clients["new"], COUNTS, PARTITIONS, folder)
        stack.enter_context(self.streams.stack)

    def command(self, verb, *arguments):
        return tools.run([Ottla.binary(), "mirror", verb, self.mirror.name, *arguments, "-b", self.target.bootstrap])

    def start_ledger(self, side, topic):
        ledger = LedgerProducer(self.addresses[side], topic, len(PARTITIONS), sender=side, pause=0.03).start()
        self.stack.callback(ledger.stopping.set)
        return ledger

    def start_producers(self, side):
        self.ledgers[side] = self.start_ledger(side, ORDERS)
        for kind, topics in PRODUCERS.items():
            self.applications.start(f"{kind}-{side}", kind, self.addresses[side], *topics)

    def start_members(self, side, number):
        for protocol in GROUP_PROTOCOLS:
            self.applications.start(f"{protocol}-{side}-{number}", protocol, self.addresses[side], WORDS, PAYMENTS)

    def start_streams(self, side):
        self.streams.start("counter", "ExactlyOnceCounter", self.addresses[side], "counter", "a", self.folder / "state")

    def wait_producers(self, side):
        for kind, topics in PRODUCERS.items():
            self.applications.wait_progress("written", f"{kind}-{side}", *topics)
        self.applications.wait_any("aborted", f"transactional-{side}")
        wait(lambda: all(self.ledgers[side].acknowledged.values()))

    def wait_groups(self, side, *numbers):
        """Waits until each of these members has consumed, and their groups advance in every partition."""
        for protocol in GROUP_PROTOCOLS:
            for number in numbers:
                self.applications.wait_any("consumed", f"{protocol}-{side}-{number}")
            self.applications.wait_progress("consumed", f"{protocol}-{side}", WORDS, PAYMENTS)

    def run_at_the_source(self):
        with self.source.anyone() as wire:
            assert acls.create(wire, [acls.Acl(acls.ALL, acls.TOPIC, "*", principal="User:*")]) == [0]
        for topic in (WORDS, PAYMENTS, COUNTS, ORDERS, HELD, UNFENCED):
            self.source.create(topic, len(PARTITIONS))
        self.start_streams("old")
        self.start_members("old", 1)
        self.start_members("old", 2)
        self.start_producers("old")
        self.wait_producers("old")
        self.wait_groups("old", 1, 2)
        self.streams.wait_until(lambda: self.counts("old"))

    def mirror_over_kills(self):
        path = self.folder / "source.properties"
        path.write_text(f"bootstrap.servers={self.source.bootstrap}\n")
        self.command("create", "--mirror-config", path)
        self.command("start")
        self.mirror.wait_for(WORDS, lambda row: row["end_offset"])
        at_source, at_target = kill_leader(self.source, WORDS), kill_leader(self.target, WORDS)
        at_source.launch()
        self.wait_producers("old")
        ends = [self.clients["old"].end_offset(WORDS, partition) for partition in PARTITIONS]
        self.mirror.wait_for(WORDS, lambda row: (row["end_offset"] or 0) > ends[row["partition"]])
        at_target.launch()
        wait_in_sync(self.source)
        wait_in_sync(self.target)

    def roll_the_groups(self):
        """Each new member starts before an old one stops, and the second old one takes over all partitions between."""
        for number in (1, 2):
            self.start_members("new", number)
            self.wait_groups("old")
            self.applications.stop(*(f"{protocol}-old-{number}" for protocol in GROUP_PROTOCOLS))
        self.wait_groups("new", 1, 2)

    def begin_the_promotion(self):
        """Streams stops first, and so leaves input for its successor. The old producer of ORDERS is forgotten."""
        streams = self.streams.processes.pop("counter")
        streams.terminate()
        streams.wait(DEADLINE_SECONDS)
        self.wait_producers("old")
        self.holder = self.clients["old"].producer("holder")
        self.holder.write(HELD, "committed during the drain")
        self.applications.stop(*PRODUCERS)
        self.promoted = [topic["name"] for topic in self.mirror.describe()["topics"] if topic["name"] != UNFENCED]
        topics = ",".join(self.promoted)
        self.command("promote", "--topics", topics, "--fence-source", "--quiet-period", "1s", "--no-wait")
        self.mirror.wait_state(WORDS, "DRAINING")
        self.start_producers("new")

    def finish_the_promotion_over_kills(self):
        kill_leader(self.source, HELD)
        # The broker with the lowest id supervises the drain.
        self.target.brokers[1].kill()
        self.target.wait_unlisted(1)
        self.target.brokers[1].launch()
        wait_in_sync(self.target)
        for topic in self.promoted:
            self.mirror.wait_state(topic, "DRAINING")
        # A stop begins with a new leader epoch, so the next kill races with its end and with the first writes.
        before = self.target.partitions(WORDS)[0]["LeaderEpoch"]
        assert self.holder.end(COMMIT) == "NONE"
        eventually(lambda: self.target.partitions(WORDS)[0]["LeaderEpoch"] > before, DEADLINE_SECONDS, pause=0.005)
        killed = kill_leader(self.target, WORDS)
        for topic in self.promoted:
            self.mirror.wait_state(topic, "STOPPED")
        killed.launch()

    def run_at_the_target(self):
        # One task restores its counts from the copied changelog, and the others continue from their local state.
        task = next(partition for partition in PARTITIONS if self.clients["old"].records(COUNTS, partition))
        shutil.rmtree(self.folder / "state" / "counter" / f"1_{task}")
        self.start_streams("new")
        self.wait_producers("new")
        wait_in_sync(self.target)
        self.wait_producers("new")
        self.applications.stop(*PRODUCERS)
        assert [ledger.finish() for ledger in self.ledgers.values()] == [0, 0]
        for topic, partition in itertools.product((WORDS, PAYMENTS), PARTITIONS):
            wait(lambda topic=topic, partition=partition: self.clients["new"].is_stable(topic, partition))

    def stored(self, isolation_level):
        return sorted(
            Entry(topic, partition, offset, key.decode())
            for topic, partition in itertools.product((WORDS, PAYMENTS), PARTITIONS)
            for batch in self.clients["new"].batches(topic, partition, isolation_level)
            if marker_of(batch) is None
            for offset, _, key, _ in batch.records()
        )

    def records(self, side, topic):
        return [record for partition in PARTITIONS for record in self.clients[side].records(topic, partition)]

    def counts(self, side):
        found = collections.defaultdict(list)
        for word, count in self.records(side, COUNTS):
            found[word].append(int(count))
        return found

    def late_records(self):
        """Maps each topic with late records to their number in the brokers' metrics."""
        found = collections.Counter()
        for broker in self.target.brokers.values():
            with urllib.request.urlopen(f"{broker.http}/metrics", timeout=30) as response:
                text = response.read().decode()
            for topic, value in re.findall(r'^ottla_mirror_late_records\{.*topic="(.+?)".*\} (\S+)', text, re.M):
                found[topic] += float(value)
        return +found


@pytest.fixture(scope="module")
def move(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        move = Move(stack, tmp_path_factory.mktemp("move"))
        move.run_at_the_source()
        move.mirror_over_kills()
        move.roll_the_groups()
        move.begin_the_promotion()
        move.finish_the_promotion_over_kills()
        move.run_at_the_target()
        yield move


def test_each_acknowledged_record_is_stored_once_at_its_offset_and_aborted_ones_stay_hidden(move):
    written, aborted = move.applications.entries("written"), move.applications.entries("aborted")
    assert move.stored(READ_COMMITTED) == sorted(written)
    assert move.stored(READ_UNCOMMITTED) == sorted(written + aborted)


def test_the_records_of_each_producer_keep_their_order(move):
    numbers = collections.defaultdict(list)
    for entry in move.stored(READ_UNCOMMITTED):
        sender, number = entry.key.split(":")
        numbers[sender, entry.topic, entry.partition].append(int(number))
    assert {sender for sender, _, _ in numbers} == {f"{kind}-{side}" for kind in PRODUCERS for side in ("old", "new")}
    assert numbers == {place: sorted(found) for place, found in numbers.items()}


def test_librdkafka_waits_for_the_promotion_without_a_failed_send(move):
    ledger = move.ledgers["new"]
    assert (ledger.failed, ledger.acknowledged_count) == ([], ledger.sent)
    verdict = verify(move.target.to_leaders(ORDERS), ledger)
    assert verdict.is_clean, str(verdict)


def test_a_forgotten_producer_is_fenced_and_loses_no_acknowledged_record(move):
    ledger = move.ledgers["old"]
    assert KafkaError.TOPIC_AUTHORIZATION_FAILED in {error.code() for _, error in ledger.failed}
    verdict = verify(move.target.to_leaders(ORDERS), ledger)
    assert verdict.is_clean, str(verdict)


def test_the_promotion_waits_for_an_open_transaction(move):
    assert move.clients["new"].read(HELD) == ["committed during the drain"]


@pytest.mark.parametrize("protocol", GROUP_PROTOCOLS)
def test_a_group_consumes_each_committed_record_once_and_in_order_over_a_rolling_update(move, protocol):
    written = sorted(move.applications.entries("written"))
    last = set({entry[:2]: entry for entry in written}.values())
    wait(lambda: last <= set(move.applications.entries("consumed", protocol)))
    move.applications.stop(protocol)
    # The sort is stable, and so keeps the order of consumption within a partition.
    assert sorted(move.applications.entries("consumed", protocol), key=lambda entry: entry[:2]) == written


def test_each_log_begins_with_the_batches_of_the_source(move):
    # Streams deletes the records of its repartition topic once it has processed them.
    topics = [topic for topic in move.promoted if not topic.endswith("-repartition")]
    assert any(topic.endswith("-changelog") for topic in topics)
    for topic, partition in itertools.product(topics, PARTITIONS):
        original, copy = (without_epochs(read_batches(side, topic, partition)) for side in (move.source, move.target))
        assert copy[: len(original)] == original, (topic, partition)


def test_a_forgotten_producer_without_a_fence_shows_as_late_records(move):
    move.command("promote", "--topics", UNFENCED, "--quiet-period", "1s")
    assert not move.late_records()
    ledger = move.start_ledger("old", UNFENCED)
    wait(lambda: all(ledger.acknowledged.values()))
    assert ledger.finish() == 0
    wait(lambda: move.late_records() == {UNFENCED: ledger.acknowledged_count})
    assert move.records("new", UNFENCED) == []


def test_streams_continues_its_counts_exactly_once(move):
    assert 0 < len(move.records("old", COUNTS)) < len(move.records("old", WORDS))
    words = collections.Counter(word for _, word in move.records("new", WORDS))
    move.streams.wait_until(lambda: sum(map(len, move.counts("new").values())) >= words.total())
    assert move.counts("new") == {word: list(range(1, count + 1)) for word, count in words.items()}
