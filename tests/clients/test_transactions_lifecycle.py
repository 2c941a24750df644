"""Transactions over restarts, full disks, expired transactional ids and exhausted epochs."""

import json
import re
import struct

import pytest

from conftest import wait_for_leader
from harness import batches, schema
from harness.disks import fill, small_disk
from harness.tools import java_command, run
from harness.transactions import ABORT, COMMIT, RETRIABLE, STATE_TOPIC, TV1, TV2, Client, Producer, code
from harness.waiting import eventually
from harness.wire import alter_config, create_topic

SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 100,
}
# A client never receives 32767, so that the coordinator can always fence it.
LAST_EPOCH = 32766
resumes_markers = pytest.mark.ottla_only("a restarting Kafka 4.3.1 can take a partition for deleted and skip its marker")


def with_topic(broker):
    """Creates the topic `t` with two partitions, and returns a client."""
    with broker.wire() as wire:
        assert code(create_topic(wire, "t", 2)) == "NONE"
        wait_for_leader(wire, "t", 60)
    return Client(broker.bootstrap)


@pytest.mark.parametrize("stop", ["kill", "stop"])
def test_a_restart_keeps_open_and_completed_transactions(start_broker, stop):
    broker = start_broker(SETTINGS)
    with with_topic(broker) as client:
        producers = {f"{protocol.end}-{result}": (protocol, result) for protocol in (TV1, TV2) for result in (COMMIT, ABORT)}
        producers = {name: (client.producer(name, protocol), result) for name, (protocol, result) in producers.items()}
        for name, (producer, result) in producers.items():
            producer.write("t", f"ended {name}")
            producer.send_offset(name, "t", 1)
            producer.finish(result)
        for name, (producer, _) in producers.items():
            producer.write("t", f"open {name}")
            producer.send_offset(name, "t", 2)
        zombie = client.producer("fenced")
        client.producer("fenced")

        def state():
            groups = [(client.committed(name, "t"), client.committed(name, "t", require_stable=False)) for name in producers]
            described = [producer.describe() for producer, _ in producers.values()]
            for row in described:
                row["Topics"].sort(key=str)
            return client.read("t"), groups, described

        before = state()
        getattr(broker, stop)()
        broker.restart()
        assert state() == before
        assert zombie.end(ABORT) == "PRODUCER_FENCED"
        assert client.producer("new").id > zombie.id
        for name, (producer, result) in producers.items():
            producer.write("t", f"resumed {name}", partition=1)
            producer.finish(result)
            assert client.committed(name, "t") == (2 if result == COMMIT else -1)
        committed = [name for name, (_, result) in producers.items() if result == COMMIT]
        assert client.read("t") == [f"{phase} {name}" for phase in ("ended", "open") for name in committed]
        assert client.read("t", 1) == [f"resumed {name}" for name in committed]


@resumes_markers
def test_a_kill_directly_after_the_decision_does_not_change_it(start_broker, protocol):
    broker = start_broker(SETTINGS)
    with with_topic(broker) as client:
        producer = client.producer("x", protocol)
        for offset, result in enumerate([COMMIT, ABORT]):
            for partition in (0, 1):
                producer.write("t", str(result), partition)
            producer.send_offset("g", "t", offset)
            repeated = producer.copy()
            assert producer.end(result) == "NONE"
            broker.kill()
            broker.restart()
            repeated.finish(result)
            assert repeated.epoch == producer.epoch
        assert (client.read("t", 0), client.read("t", 1), client.committed("g", "t")) == ([str(COMMIT)], [str(COMMIT)], 0)


@resumes_markers
def test_the_timeout_of_a_transaction_survives_a_restart(start_broker):
    broker = start_broker(SETTINGS)
    with with_topic(broker) as client:
        producer = client.producer("x", timeout_ms=1000)
        assert producer.add(("t", 0)) == {("t", 0): "NONE"}
        broker.kill()
        broker.restart()
        producer.wait_for("CompleteAbort")
        assert set(client.markers("t")) == {(ABORT, 1)}


def test_an_idle_transactional_id_expires_and_can_be_initialized_again(start_broker):
    broker = start_broker(SETTINGS)
    with with_topic(broker) as client:
        busy, idle = client.producer("busy"), client.producer("idle", TV1)
        busy.write("t", "busy")
        idle.write("t", "idle", partition=1)
        idle.finish(COMMIT)

        def restart(expiration_ms):
            broker.kill()
            broker.settings["transactional.id.expiration.ms"] = expiration_ms
            broker.settings["transaction.remove.expired.transaction.cleanup.interval.ms"] = 100
            broker.restart()

        restart(expiration_ms=1)
        eventually(lambda: code(idle.describe()) == "TRANSACTIONAL_ID_NOT_FOUND", 60)
        restart(expiration_ms=3_600_000)
        assert idle.add(("t", 1)) == {("t", 1): "INVALID_PRODUCER_ID_MAPPING"}
        assert idle.end(ABORT) == idle.produce("t", "late", partition=1) == "INVALID_PRODUCER_ID_MAPPING"
        expired_id = idle.id
        assert (idle.init(), idle.epoch) == ("NONE", 0) and idle.id != expired_id
        busy.finish(COMMIT)
        assert (client.read("t", 0), client.read("t", 1)) == (["busy"], ["idle"])


@pytest.mark.root
@pytest.mark.ottla_only("Kafka stops when its only disk is full")
def test_a_full_disk_ends_transactions_from_its_reserve_and_then_delays_them(start_broker):
    with small_disk(64) as folder:
        broker = start_broker(SETTINGS, data_dirs=[folder / "data"])
        with with_topic(broker) as client:
            producer, early, filler = (client.producer(name) for name in ("x", "early", "filler"))
            producer.write("t", "a")
            producer.send_offset("g", "t", 1)
            early.write("t", "b", partition=1)
            early.send_offset("h", "t", 2)
            ballast = fill(folder)
            assert filler.produce("t", "c" * 10_000, partition=1, retry=False) == "KAFKA_STORAGE_ERROR"
            early.finish(COMMIT)
            assert (client.read("t", 1), client.committed("h", "t")) == (["b"], 2)
            ballast.rename(folder / "first")
            fill(folder)
            assert producer.end(COMMIT, retry=False) in RETRIABLE
            assert client.read("t") == []
            (folder / "first").unlink()
            producer.finish(COMMIT)
            broker.kill()
            broker.restart()
            assert (client.read("t"), client.committed("g", "t")) == (["a"], 1)
        broker.kill()


def make_unreadable(broker, topic):
    """Overwrites the value of the first record, and gives its batch a valid checksum."""
    (segment,) = broker.segments(topic)
    first, *others = batches.parse(segment.read_bytes())
    ((_, _, key, value),) = first.records()
    damaged = batches.batch([(key, value[:2].ljust(len(value), b"\xff"))], leader_epoch=first.leader_epoch)
    segment.write_bytes(b"".join([damaged, *(batch.data for batch in others)]))


@pytest.mark.ottla_only("Kafka serves a partition that it could not load")
def test_a_coordinator_with_an_unreadable_record_keeps_responding_that_it_loads(start_broker):
    broker = start_broker(SETTINGS)
    with with_topic(broker) as client:
        producer = client.producer("x", TV1)
        producer.add(("t", 0))
        broker.stop()
        make_unreadable(broker, STATE_TOPIC)
        broker.restart()
        eventually(lambda: "ERROR" in broker.output() and client.end_offset("t") == 0, 60)
        loading = "COORDINATOR_LOAD_IN_PROGRESS"
        assert Producer(client, "x").init(retry=False) == producer.end(COMMIT, retry=False) == loading
        assert producer.add(("t", 0), retry=False) == {("t", 0): loading}
        assert code(client.coordinator("x").call("ListTransactions")) == loading
        assert producer.produce("t", "a", retry=False) == "NOT_ENOUGH_REPLICAS"
        # Clients of TxnOffsetCommit v0 and v1 do not retry while a coordinator loads (KAFKA-7296).
        assert client.committed("g", "t") == -1
        senders = [producer.copy(protocol=TV1._replace(offset_commit=version)) for version in (1, 2)]
        assert [sender.commit_offset("g", "t", 1, retry=False) for sender in senders] == ["COORDINATOR_NOT_AVAILABLE", loading]


def test_kafkas_dump_tool_decodes_the_state_log(start_broker):
    broker = start_broker(SETTINGS)
    with with_topic(broker) as client:
        producer = client.producer("dumped", timeout_ms=123_000)
        producer.write("t", "a", partition=1)
        producer.finish(COMMIT)
    segments = broker.segments(STATE_TOPIC)
    # The record of the completion waits for another append.
    eventually(lambda: sum(batch.count for path in segments for batch in batches.parse(path.read_bytes())) >= 4)
    files = ",".join(map(str, segments))
    text = run(java_command("org.apache.kafka.tools.DumpLogSegments", "--transaction-log-decoder", "--files", files))
    keys, values = zip(*re.findall(r"key: (\{.*\}) payload: (\{.*\})", text))
    assert {json.loads(key)["data"]["transactionalId"] for key in keys} == {"dumped"}
    records = [json.loads(value)["data"] for value in values]
    assert {(record["producerId"], record["transactionTimeoutMs"]) for record in records} == {(producer.id, 123_000)}
    empty, ongoing, prepare_commit, complete_commit = 0, 1, 2, 4
    assert [(record["transactionStatus"], record["producerEpoch"]) for record in records] == [
        (empty, 0), (ongoing, 0), (prepare_commit, 1), (complete_commit, 1),
    ]
    assert records[2]["transactionPartitions"] == [{"topic": "t", "partitionIds": [1]}]
    assert records[2]["clientTransactionVersion"] == 2


def at_last_epoch(client, name, protocol, timeout_ms=600_000):
    """A producer with LAST_EPOCH, which pipelined InitProducerId requests reach."""
    producer = client.producer(name, protocol, timeout_ms)
    request = schema.encode_request(schema.key_of("InitProducerId"), 0, {"TransactionalId": name, "TransactionTimeoutMs": timeout_ms}, 0)
    wire = client.coordinator(name)
    # Each epoch would otherwise wait for a sync of its own.
    alter_config(wire, 2, STATE_TOPIC, {"flush.messages": 1_000_000})
    while missing := min(1000, LAST_EPOCH - producer.epoch):
        wire.send_raw((struct.pack(">i", len(request)) + request) * missing)
        for _ in range(missing):
            wire.read_frame()
        producer.epoch = producer.describe()["ProducerEpoch"]
    alter_config(wire, 2, STATE_TOPIC, {"flush.messages": None})
    return producer


def assert_usable(producer, topic):
    before = producer.client.read(topic)
    producer.write(topic, "next")
    producer.finish(COMMIT)
    assert producer.client.read(topic) == [*before, "next"]


@pytest.mark.parametrize("result", [COMMIT, pytest.param(ABORT, marks=pytest.mark.long)], ids=["commit", "abort"])
def test_tv2_continues_with_a_new_producer_id_after_the_last_epoch(client, name, topic, result):
    producer = at_last_epoch(client, name, TV2)
    producer.write(topic, "last")
    old, repeated = producer.copy(), producer.copy()
    producer.finish(result)
    assert producer.id != old.id and producer.epoch == 0
    assert (repeated.end(result), repeated.id, repeated.epoch) == ("NONE", producer.id, 0)
    assert (client.markers(topic), client.read(topic)) == ([(result, LAST_EPOCH + 1)], ["last"] * result)
    assert old.produce(topic, "late") == "INVALID_PRODUCER_EPOCH"
    assert_usable(producer, topic)


@pytest.mark.long
def test_initializing_at_the_last_epoch_yields_a_new_producer_id(client, name, topic):
    producer = at_last_epoch(client, name, TV1)
    assert_usable(producer, topic)
    old_id, repeated = producer.id, producer.copy()
    assert (producer.init(), producer.epoch) == ("NONE", 0) and producer.id != old_id
    assert (repeated.init(), repeated.id, repeated.epoch) == ("NONE", producer.id, 0)
    assert_usable(producer, topic)


@pytest.mark.long
@pytest.mark.parametrize("cause", ["successor", "timeout"])
def test_a_producer_is_fenced_at_the_last_epoch(client, name, topic, protocol, cause):
    zombie = at_last_epoch(client, name, protocol, timeout_ms=1 if cause == "timeout" else 600_000)
    assert zombie.add((topic, 0)) == {(topic, 0): "NONE"}
    if cause == "timeout":
        zombie.wait_for("CompleteAbort")
    successor = client.producer(name, protocol)
    assert successor.id != zombie.id and client.markers(topic) == [(ABORT, LAST_EPOCH + 1)]
    assert zombie.produce(topic, "late") == "INVALID_PRODUCER_EPOCH"
    assert zombie.end(COMMIT) in ("PRODUCER_FENCED", "INVALID_PRODUCER_ID_MAPPING")
    assert_usable(successor, topic)
