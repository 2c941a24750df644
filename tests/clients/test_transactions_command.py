"""`ottla transaction`, and the other commands on logs with transactions."""

import json
import os

import pytest
from confluent_kafka import KafkaException, Producer

from conftest import wait_for_leader
from harness import brokers
from harness.batches import TRANSACTIONAL, batch
from harness.tools import KafkaTools, complete
from harness.waiting import eventually
from harness.wire import create_topic
from test_groups_wire import code, commit, is_ready

pytestmark = pytest.mark.skipif(not os.path.exists(os.environ.get("OTTLA_BIN", "")), reason="no ottla binary")
DAY_MS = 24 * 3600 * 1000


@pytest.fixture(scope="module")
def broker():
    """Without verification, a write outside of any transaction opens one that nothing ends."""
    settings = {
        "transaction.partition.verification.enable": "false",
        "transaction.state.log.num.partitions": 2,
        "offsets.topic.num.partitions": 1,
        "log.retention.ms": -1,
    }
    with brokers.flavour()(settings) as item:
        yield item


@pytest.fixture
def ottla(bootstrap):
    """Runs a command. Returns its output, followed by its error message if it `fails`."""

    def run(*arguments, fails=False):
        command = [os.environ["OTTLA_BIN"], *map(str, arguments)]
        environment = {**os.environ, "OTTLA_BOOTSTRAP": bootstrap}
        done = complete(command, timeout=60, env=environment)
        assert done.returncode == int(fails), done.stdout + done.stderr
        return done.stdout + done.stderr if fails else done.stdout

    return run


def as_json(ottla, *arguments):
    return json.loads(ottla(*arguments, "--output", "json"))


def read_committed(ottla, topic, start="beginning"):
    return ottla("consume", topic, "--from", start, "--until-end", "--committed").split()


@pytest.fixture
def producer(bootstrap, name):
    """A producer whose transactional id is the test's name."""
    new = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "transaction.timeout.ms": 600_000})
    new.init_transactions(60)
    return new


def begin(producer, topic, value, **options):
    producer.begin_transaction()
    producer.produce(topic, value, **options)
    assert producer.flush(30) == 0


def hang(wire, topic, producer_id, epoch=0):
    """Opens a transaction that no coordinator knows, and returns its first offset."""
    records = batch([b"hanging"], producer=(producer_id, epoch, 0), attributes=TRANSACTIONAL)
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": records}]}]
    answer = wire.call("Produce", {"TransactionalId": "late", "Acks": -1, "TimeoutMs": 30_000, "TopicData": data}, 9)
    partition = answer["Responses"][0]["PartitionResponses"][0]
    assert partition["ErrorCode"] == 0, partition
    return partition["BaseOffset"]


def hanging(ottla, *scope):
    return [(row["topic"], row["start_offset"]) for row in as_json(ottla, "transaction", "find-hanging", *scope)]


def abort(ottla, topic, offset, **options):
    return ottla("transaction", "abort", "--topic", topic, "--partition", 0, "--start-offset", offset, **options)


def test_list_and_describe_follow_a_transaction(ottla, producer, topic, name):
    def listed(*options):
        return [row["state"] for row in as_json(ottla, "transaction", "list", name, *options)]

    begin(producer, topic, b"a")
    assert listed() == listed("--state", "ongoing") == ["Ongoing"]
    assert listed("--state", "Empty") == listed("--open-for", "1h") == []
    found = as_json(ottla, "transaction", "describe", name)
    assert (found["timeout_ms"], found["partitions"]) == (600_000, [{"topic": topic, "partition": 0}])
    assert "Ongoing, open for" in ottla("transaction", "describe", name)
    (state,) = as_json(ottla, "transaction", "describe-producers", "--topic", topic)
    assert (state["producer_id"], state["start_offset"]) == (found["producer_id"], 0)
    producer.commit_transaction(30)
    eventually(lambda: listed() == ["CompleteCommit"], 30)
    assert listed("--open-for", "0s") == []
    assert name in ottla("transaction", "list")
    assert "no such transactional id" in ottla("transaction", "describe", "mistyped", fails=True)
    assert "no partition 1" in ottla("transaction", "describe-producers", "-t", topic, "-p", 1, fails=True)


def test_a_tracked_transaction_is_not_hanging_and_only_terminate_ends_it(ottla, producer, topic, name):
    begin(producer, topic, b"a")
    assert hanging(ottla, "--topic", topic) == []
    assert f"`ottla transaction terminate {name}`" in abort(ottla, topic, 0, fails=True)
    assert "no open transaction starts at offset 1" in abort(ottla, topic, 1, fails=True)
    assert "no such transactional id" in ottla("transaction", "terminate", "mistyped", fails=True)
    ottla("transaction", "terminate", name)
    with pytest.raises(KafkaException, match="fenced"):
        producer.commit_transaction(30)
    ottla("produce", topic, "later")
    assert read_committed(ottla, topic) == ["later"]


def test_hanging_transactions_are_found_and_aborted_as_kafkas_tool_does(ottla, producer, wire, bootstrap, name):
    topic, elsewhere = f"{name}-blocked", f"{name}-elsewhere"
    for new in (topic, elsewhere):
        create_topic(wire, new)
        wait_for_leader(wire, new)
    begin(producer, elsewhere, b"healthy")
    known = as_json(ottla, "transaction", "describe", name)
    of_stranger = hang(wire, topic, 4_000_000)
    of_known_producer = hang(wire, topic, known["producer_id"], known["producer_epoch"])
    ottla("produce", topic, "behind")
    assert read_committed(ottla, topic) == []
    assert sorted(hanging(ottla)) == [(topic, of_stranger), (topic, of_known_producer)]

    tools = KafkaTools(bootstrap)
    table = tools("transactions", "find-hanging", "--broker-id", 1, "--max-transaction-timeout", 0).splitlines()[1:]
    assert sorted((row.split()[0], int(row.split()[5])) for row in table) == sorted(hanging(ottla, "--broker", 1))
    tools("transactions", "abort", "--topic", topic, "--partition", 0, "--start-offset", of_stranger)
    assert hanging(ottla) == [(topic, of_known_producer)]

    assert "aborted" in abort(ottla, topic, of_known_producer)
    assert hanging(ottla) == []
    assert read_committed(ottla, topic) == ["behind"]
    producer.commit_transaction(30)
    eventually(lambda: read_committed(ottla, elsewhere) == ["healthy"], 30)


@pytest.fixture
def finished(ottla, producer, topic, name):
    """A topic with an old committed record, its marker, an old aborted record and its marker."""
    begin(producer, topic, b"kept", timestamp=DAY_MS)
    producer.commit_transaction(30)
    begin(producer, topic, b"dropped", timestamp=DAY_MS)
    producer.abort_transaction(30)
    eventually(lambda: as_json(ottla, "transaction", "describe", name)["state"] == "CompleteAbort", 30)
    return topic


def test_consume_reaches_an_end_that_consists_of_markers_and_aborted_records(ottla, finished):
    assert read_committed(ottla, finished) == ["kept"]
    assert read_committed(ottla, finished, start=1) == []
    assert ottla("consume", finished, "--from-beginning", "--until-end").split() == ["kept", "dropped"]
    assert ottla("consume", finished, "--from", 3, "--until-end") == ""


def test_log_dump_shows_markers(ottla, broker, finished):
    lines = ottla("log", "dump", broker.partition_dir(finished), "--records", "--output", "json").splitlines()
    records = [json.loads(line) for line in lines]
    assert [record["control"] for record in records] == [None, "commit", None, "abort"]
    assert [record["coordinator_epoch"] is not None for record in records] == [False, True, False, True]


@pytest.mark.ottla_only("Kafka does not measure lag")
def test_markers_and_aborted_records_do_not_make_a_group_late(ottla, wire, finished, name):
    eventually(lambda: is_ready(wire, name), 30)
    for group, offset in ((f"{name}-behind", 0), (f"{name}-done", 1)):
        assert code(commit(wire, group, finished, offset)) == "NONE"

    def seconds_behind():
        return [row["lag_seconds"] for row in as_json(ottla, "group", "list", name)]

    eventually(lambda: None not in seconds_behind(), 30)
    behind, done = seconds_behind()
    assert behind > 3600 and done == 0
    problems = json.loads(ottla("cluster", "health", "--max-lag", 600, "-o", "json", fails=True).splitlines()[0])["problems"]
    assert [problem["summary"] for problem in problems] == [f'group "{name}-behind" is lagging']


def test_the_transaction_version_is_lowered_only_on_request_and_raised_again(ottla):
    def level():
        return {row["feature"]: row["level"] for row in as_json(ottla, "cluster", "features")}["transaction.version"]

    assert level() == 2
    ottla("cluster", "features", "--set", "transaction.version=0", fails=True)
    ottla("cluster", "features", "--set", "transaction.version=0", "--downgrade")
    eventually(lambda: level() == 0, 30)
    ottla("cluster", "features", "--set", "transaction.version=9", fails=True)
    ottla("cluster", "features", "--set", "transaction.version=2")
    eventually(lambda: level() == 2, 30)
