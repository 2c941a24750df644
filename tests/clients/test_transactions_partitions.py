"""Transactions at the partition leader: isolation, verification of first batches, and markers."""

import contextlib
import signal

import pytest

from harness import batches
from harness.transactions import ABORT, COMMIT, READ_COMMITTED, READ_UNCOMMITTED, TV1, TV2, code, partition_codes
from harness.waiting import eventually
from harness.wire import alter_config, produce

BROKER = 4


def aborted_in(answer):
    return [(row["ProducerId"], row["FirstOffset"]) for row in answer["AbortedTransactions"] or []]


def write_marker(wire, producer, topic, result, version=2, **fields):
    """Sends WriteTxnMarkers for partition 0 as a coordinator would, and returns the error."""
    marker = {"ProducerId": producer.id, "ProducerEpoch": producer.epoch, "TransactionResult": result,
              "Topics": [{"Name": topic, "PartitionIndexes": [0]}], **fields}
    return code(wire.call("WriteTxnMarkers", {"Markers": [marker]}, version)["Markers"][0]["Topics"][0]["Partitions"][0])


def send_transaction(wire, producer, topic):
    """Sends all requests of a transaction with two batches, without waiting for a response."""
    protocol, value = producer.protocol, producer.transactional_id
    added = [] if protocol.is_tv2 else [wire.send("AddPartitionsToTxn", producer.add_request((topic, 0)), protocol.add_partitions)]
    produced = [wire.send("Produce", producer.produce_request(topic, value, sequence=at), protocol.produce) for at in (0, 1)]
    return [*added, *produced, wire.send("EndTxn", {**producer.identity, "Committed": COMMIT}, protocol.end)]


def producer_state(wire, topic):
    answer = wire.call("DescribeProducers", Topics=[{"Name": topic, "PartitionIndexes": [0]}])
    (state,) = answer["Topics"][0]["Partitions"][0]["ActiveProducers"]
    return state


def test_only_committed_transactions_are_read_in_every_partition(client, name, make_topic, protocol):
    topic, producer = make_topic(2), client.producer(name, protocol)
    for value, result in [("a", COMMIT), ("b", ABORT), ("c", COMMIT), ("d", ABORT)]:
        for partition in (0, 1, 0):
            producer.write(topic, value, partition)
        assert producer.end(result) == "NONE"
    producer.wait_for("CompleteAbort")
    assert [client.read(topic, partition) for partition in (0, 1)] == [list("aacc"), list("ac")]
    assert client.read(topic, 1, READ_UNCOMMITTED) == list("abcd")


def test_the_oldest_open_transaction_holds_back_the_last_stable_offset(client, wire, name, topic, protocol):
    slow, fast = client.producer(f"{name}-slow", protocol), client.producer(f"{name}-fast", protocol)
    produce(wire, topic, batches.batch([b"before"]))
    slow.write(topic, "slow")
    fast.write(topic, "fast")
    fast.finish(COMMIT)
    produce(wire, topic, batches.batch([b"after"]))
    answer = client.fetch(topic, isolation_level=READ_COMMITTED)
    assert (answer["LastStableOffset"], answer["HighWatermark"], len(batches.parse(answer["Records"]))) == (1, 5, 1)
    assert not client.fetch(topic, 3, isolation_level=READ_COMMITTED)["Records"]
    assert (client.end_offset(topic, 0, READ_COMMITTED), client.end_offset(topic)) == (1, 5)
    slow.finish(ABORT)
    assert client.read(topic) == ["before", "fast", "after"]


@pytest.mark.parametrize("version", [4, 12, 18])
def test_a_fetch_lists_the_aborted_transactions_that_overlap_it(client, name, topic, version):
    outer, inner = client.producer(f"{name}-outer"), client.producer(f"{name}-inner")
    outer.write(topic, "0")
    inner.write(topic, "1")
    inner.finish(ABORT)
    outer.write(topic, "3")
    outer.finish(ABORT)
    inner.write(topic, "5")
    inner.finish(COMMIT)

    def aborted(offset, isolation_level=READ_COMMITTED):
        return sorted(aborted_in(client.fetch(topic, offset, version=version, isolation_level=isolation_level)))

    assert aborted(0) == sorted([(outer.id, 0), (inner.id, 1)])
    assert aborted(3) == [(outer.id, 0)]
    assert aborted(5) == aborted(0, READ_UNCOMMITTED) == []


def test_a_waiting_fetch_returns_when_the_transaction_commits(broker, client, name, topic):
    producer = client.producer(name)
    producer.write(topic, "a")
    wanted = [{"Topic": topic, "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}]}]
    with broker.wire(timeout=60) as consumer:
        waiting = consumer.send("Fetch", {"MaxWaitMs": 600_000, "MinBytes": 1, "IsolationLevel": READ_COMMITTED, "Topics": wanted}, 12)
        producer.finish(COMMIT)
        answer = consumer.receive(waiting)["Responses"][0]["Partitions"][0]
    assert (answer["LastStableOffset"], len(batches.parse(answer["Records"]))) == (2, 2)


@pytest.mark.parametrize(("version", "error"), [(3, "INVALID_TXN_STATE"), (10, "INVALID_TXN_STATE"), (11, "TRANSACTION_ABORTABLE")])
def test_tv1_refuses_a_batch_for_a_partition_that_was_not_added(client, name, make_topic, version, error):
    topic, producer = make_topic(2), client.producer(name, TV1._replace(produce=version))
    assert producer.produce(topic, "before the transaction") == error
    producer.write(topic, "a", partition=1)
    assert producer.produce(topic, "beside the transaction") == error
    assert client.end_offset(topic) == 0


@pytest.mark.parametrize("result", [COMMIT, ABORT], ids=["commit", "abort"])
def test_a_late_batch_does_not_open_a_hanging_transaction(client, name, make_topic, protocol, result):
    topic, producer = make_topic(2), client.producer(name, protocol)
    producer.write(topic, "a")
    late = producer.copy()
    producer.finish(result)
    error = "INVALID_PRODUCER_EPOCH" if protocol.is_tv2 else "TRANSACTION_ABORTABLE"
    assert [late.produce(topic, "late", partition) for partition in (0, 1)] == [error, error]
    assert [client.end_offset(topic, partition) for partition in (0, 1)] == [2, 0]


def test_tv2_refuses_a_late_batch_during_the_next_transaction(client, name, topic):
    producer = client.producer(name, TV2)
    producer.write(topic, "aborted")
    late = producer.copy()
    producer.finish(ABORT)
    producer.write(topic, "committed")
    assert late.produce(topic, "late") == "INVALID_PRODUCER_EPOCH"
    producer.finish(COMMIT)
    assert client.read(topic) == ["committed"]


def test_tv2_begins_each_transaction_at_sequence_0(client, name, topic):
    producer = client.producer(name, TV2)
    for value in "ab":
        assert producer.produce(topic, "gap", sequence=1) == "OUT_OF_ORDER_SEQUENCE_NUMBER"
        producer.write(topic, value)
        producer.finish(COMMIT)
    assert client.read(topic) == ["a", "b"]


def test_a_repeated_batch_is_stored_once(client, name, topic, protocol):
    producer = client.producer(name, protocol)
    repeated = producer.copy()
    producer.write(topic, "a")
    repeated.write(topic, "a")
    producer.finish(COMMIT)
    assert client.read(topic) == ["a"]


def test_batches_behind_an_unverified_first_batch_keep_their_order(broker, client, name, topic, protocol):
    producer = client.producer(name, protocol)
    with broker.wire(timeout=60) as wire:
        for _ in range(3):
            if not protocol.is_tv2:
                producer.add((topic, 0))
            first = producer.sequences.get((topic, 0), 0)
            requests = [producer.produce_request(topic, str(number), sequence=first + number) for number in range(5)]
            answers = [wire.receive(pending) for pending in [wire.send("Produce", body, protocol.produce) for body in requests]]
            assert [code(answer["Responses"][0]["PartitionResponses"][0]) for answer in answers] == ["NONE"] * 5
            producer.sequences[topic, 0] = first + 5
            producer.finish(COMMIT)
    assert client.read(topic) == list("01234") * 3


def test_a_burst_of_new_transactions_keeps_the_order_of_each_connection(broker, client, name, topic, protocol):
    """The broker finds all requests at once after a pause, so most transactions must wait for their turn."""
    producers = [client.producer(f"{name}-{number}", protocol) for number in range(200)]
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(broker.wire(timeout=60)) for _ in producers]
        assert all(wire.advertised() for wire in wires)
        broker.signal(signal.SIGSTOP)
        try:
            sent = [send_transaction(wire, producer, topic) for wire, producer in zip(wires, producers)]
        finally:
            broker.signal(signal.SIGCONT)
        for wire, requests in zip(wires, sent):
            *added, first, second, ended = [wire.receive(pending) for pending in requests]
            assert all(partition_codes(answer["ResultsByTopicV3AndBelow"]) == {(topic, 0): "NONE"} for answer in added)
            assert [code(answer["Responses"][0]["PartitionResponses"][0]) for answer in (first, second)] == ["NONE"] * 2
            assert code(ended) == "NONE"
    eventually(lambda: client.is_stable(topic))
    assert sorted(client.read(topic)) == sorted([producer.transactional_id for producer in producers] * 2)


def test_a_later_batch_cannot_overtake_a_first_batch_that_failed_verification(client, name, topic):
    """The retry of the first batch would otherwise be out of order for ever (KAFKA-14904)."""
    producer = client.producer(name, TV1)
    assert producer.produce(topic, "first") == "TRANSACTION_ABORTABLE"
    producer.add((topic, 0))
    assert producer.copy().produce(topic, "second", sequence=1) == "OUT_OF_ORDER_SEQUENCE_NUMBER"
    for value in ("first", "second"):
        producer.write(topic, value)
    producer.finish(COMMIT)
    assert client.read(topic) == ["first", "second"]


def test_one_request_begins_the_transaction_in_several_partitions(client, wire, name, make_topic, protocol):
    topics, producer = [make_topic(), make_topic()], client.producer(name, protocol)
    if not protocol.is_tv2:
        producer.add(*[(topic, 0) for topic in topics])
    first, second = (producer.produce_request(topic, "a") for topic in topics)
    answer = wire.call("Produce", {**first, "TopicData": first["TopicData"] + second["TopicData"]}, protocol.produce)
    assert [code(topic["PartitionResponses"][0]) for topic in answer["Responses"]] == ["NONE", "NONE"]
    producer.finish(COMMIT)
    assert [client.read(topic) for topic in topics] == [["a"], ["a"]]


def test_a_plain_batch_is_refused_inside_a_transaction(client, name, topic, protocol):
    producer = client.producer(name, protocol)
    producer.write(topic, "a")
    assert producer.produce(topic, "plain", attributes=0) == "INVALID_TXN_STATE"


def test_a_transactional_batch_needs_a_transactional_id(client, wire, name, topic, protocol):
    body = {**client.producer(name, protocol).produce_request(topic, "a"), "TransactionalId": None}
    answer = wire.call("Produce", body, protocol.produce)["Responses"][0]["PartitionResponses"][0]
    assert (code(answer), client.end_offset(topic)) == ("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", 0)


def test_a_producer_cannot_write_a_marker(client, name, topic, protocol):
    producer = client.producer(name, protocol)
    producer.write(topic, "a")
    assert producer.produce(topic, "forged", attributes=batches.TRANSACTIONAL | batches.CONTROL) == "INVALID_RECORD"
    assert client.end_offset(topic, 0, READ_COMMITTED) == 0


def test_verification_can_be_disabled_at_run_time(client, wire, name, make_topic):
    producer, key = client.producer(name, TV1), "transaction.partition.verification.enable"
    try:
        assert code(alter_config(wire, BROKER, "", {key: "false"})) == "NONE"
        unverified = make_topic()
        eventually(lambda: producer.produce(unverified, "hanging") == "NONE", 60)
        assert not client.is_stable(unverified)
    finally:
        assert code(alter_config(wire, BROKER, "", {key: None})) == "NONE"
    eventually(lambda: producer.produce(make_topic(), "a") == "TRANSACTION_ABORTABLE", 60)


def test_describe_producers_shows_where_the_open_transaction_begins(client, wire, name, topic, protocol):
    producer = client.producer(name, protocol)
    produce(wire, topic, batches.batch([b"before"]))
    producer.write(topic, "a")
    producer.write(topic, "b")
    state = producer_state(wire, topic)
    assert (state["ProducerId"], state["CurrentTxnStartOffset"], state["LastSequence"]) == (producer.id, 1, 1)
    producer.finish(COMMIT)
    state = producer_state(wire, topic)
    assert (state["CurrentTxnStartOffset"], state["ProducerEpoch"]) == (-1, producer.epoch)
    assert state["CoordinatorEpoch"] >= 0


@pytest.mark.parametrize("version", [1, 2])
def test_a_tv1_marker_needs_the_current_producer_and_coordinator_epochs(client, wire, name, topic, version):
    old, producer = client.producer(name, TV1), client.producer(name, TV1)
    producer.write(topic, "aborted")
    assert write_marker(wire, old, topic, COMMIT, version) == "INVALID_PRODUCER_EPOCH"
    assert write_marker(wire, producer, topic, ABORT, version, CoordinatorEpoch=7) == "NONE"
    producer.write(topic, "committed")
    assert write_marker(wire, producer, topic, ABORT, version, CoordinatorEpoch=6) == "TRANSACTION_COORDINATOR_FENCED"
    assert write_marker(wire, producer, topic, COMMIT, version, CoordinatorEpoch=7) == "NONE"
    assert client.read(topic) == ["committed"]


def test_a_tv2_marker_needs_a_higher_epoch_unless_it_is_a_retry(client, wire, name, topic):
    """A late marker of the previous transaction has the epoch of the open one (KIP-1228)."""
    producer = client.producer(name, TV2)
    producer.write(topic, "a")
    assert write_marker(wire, producer, topic, ABORT, TransactionVersion=2) == "INVALID_PRODUCER_EPOCH"
    assert not client.is_stable(topic)
    for _ in range(2):
        assert write_marker(wire, producer.copy(epoch=1), topic, COMMIT, TransactionVersion=2) == "NONE"
    assert client.read(topic) == ["a"]


def test_one_request_writes_the_markers_of_many_producers(client, wire, name, make_topic):
    topic, producers = make_topic(2), {result: client.producer(f"{name}-{result}", TV1) for result in (COMMIT, ABORT)}
    for result, producer in producers.items():
        for partition in (0, 1):
            producer.write(topic, str(result), partition)
    topics = [{"Name": topic, "PartitionIndexes": [0, 1, 2]}]
    markers = [{"ProducerId": producer.id, "TransactionResult": result, "Topics": topics} for result, producer in producers.items()]
    errors = {
        marker["ProducerId"]: {row["PartitionIndex"]: code(row) for topic in marker["Topics"] for row in topic["Partitions"]}
        for marker in wire.call("WriteTxnMarkers", Markers=markers)["Markers"]
    }
    assert errors == {producer.id: {0: "NONE", 1: "NONE", 2: "UNKNOWN_TOPIC_OR_PARTITION"} for producer in producers.values()}
    assert client.read(topic, 0) == client.read(topic, 1) == [str(COMMIT)]
