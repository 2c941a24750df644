"""A broker with 128 MB survives requests that decode, expand or accumulate to far more, and starts again afterwards."""

import contextlib
import gzip
import http.client
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import batches
from harness.memory import MB, Limited, frame
from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import create_topic, produce
from test_groups_wire import code, commit, is_ready, stable

pytestmark = pytest.mark.ottla_only("limits that follow the memory limit")


@pytest.fixture
def pod():
    with Limited({"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}) as broker:
        with broker.wire() as wire:
            create_topic(wire, "t", 100)
            eventually(lambda: is_ready(wire, "g"), 30)
        yield broker
        assert_healthy(broker)
        broker.kill()
        assert_healthy(broker.restart())


def assert_healthy(broker):
    with broker.wire(timeout=60) as wire:
        eventually(lambda: is_ready(wire, "g") and code(produce(wire, "t", batches.batch([b"x"]))) == "NONE", 60)
    assert broker.peak_bytes() < broker.limit


def names(count):
    return [f"n{number}" for number in range(count)]


LONG = "x" * 30_000
# A request with a few more elements is refused before it is decoded.
ELEMENTS = 16_000
LARGE = {
    "FindCoordinator": (4, lambda: {"CoordinatorKeys": [""] * 900_000}),
    "DescribeGroups": (5, lambda: {"Groups": names(ELEMENTS)}),
    "DescribeConfigs": (4, lambda: {"Resources": [{"ResourceType": 32, "ResourceName": name} for name in names(ELEMENTS)], "IncludeSynonyms": True}),
    "DescribeLogDirs": (4, lambda: {"Topics": [{"Topic": LONG, "Partitions": list(range(ELEMENTS))}]}),
    "OffsetCommit": (8, lambda: {"GroupId": LONG, "Topics": [{"Name": "t", "Partitions": [{"PartitionIndex": 0}] * ELEMENTS}]}),
    "AddPartitionsToTxn": (3, lambda: {"V3AndBelowTransactionalId": "a", "V3AndBelowTopics": [{"Name": LONG, "Partitions": list(range(ELEMENTS))}]}),
    "WriteTxnMarkers": (1, lambda: {"Markers": [{"ProducerId": 1, "Topics": [{"Name": LONG, "PartitionIndexes": list(range(ELEMENTS))}]}]}),
    "Fetch": (12, lambda: {"SessionEpoch": 0, "Topics": [{"Topic": "t", "Partitions": [{"Partition": n} for n in range(ELEMENTS)]}]}),
    "Produce": (9, lambda: {"Acks": 1, "TopicData": [{"Name": "t", "PartitionData": [{"Index": 0}] * ELEMENTS}]}),
}


@pytest.mark.parametrize("api", LARGE)
def test_large_requests_at_once_are_answered_or_refused(pod, api):
    version, body = LARGE[api]
    send_at_once(pod, frame(api, body(), version))


def send_at_once(pod, data):
    def ask(_):
        with pod.wire(timeout=120) as wire, contextlib.suppress(ConnectionError):
            wire.send_raw(data)
            wire.read_frame()

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(ask, range(8)))


def test_a_repeated_question_is_answered_once(pod):
    with pod.wire() as wire:
        assert len(wire.call("Metadata", {"Topics": [{"Name": "t"}] * 1000}, 12)["Topics"]) == 1
        assert len(wire.call("DescribeGroups", {"Groups": ["g"] * 1000})["Groups"]) == 1
        assert len(wire.call("DescribeConfigs", {"Resources": [{"ResourceType": 2, "ResourceName": "t"}] * 1000})["Results"]) == 1
        asked = {"GroupId": "g", "Topics": [{"Name": "t", "PartitionIndexes": [0] * 10}] * 10}
        [group] = wire.call("OffsetFetch", {"Groups": [asked] * 10}, 8)["Groups"]
        assert [len(topic["Partitions"]) for topic in group["Topics"]] == [1]


def test_abandoned_offsets_leave_room_for_working_groups(pod):
    rows = [{"Name": "t", "Partitions": [{"PartitionIndex": index, "CommittedMetadata": "m" * 4000} for index in range(100)]}]
    with pod.wire() as wire:
        assert code(commit(wire, "g", "t", 1)) == "NONE"
        answers = (wire.call("OffsetCommit", {"GroupId": name, "Topics": rows}, 8) for name in names(400))
        assert any(answer["Topics"][0]["Partitions"][0]["ErrorCode"] == 28 for answer in answers)
        member = stable(wire, "g")
        assert code(commit(wire, "g", "t", 2, member["MemberId"], member["GenerationId"])) == "NONE"


def test_abandoned_transactional_ids_leave_room_for_working_producers_and_can_be_listed(pod):
    with Client(pod.bootstrap) as client, pod.wire(timeout=60) as wire:
        working = client.producer("working")
        eventually(lambda: code(wire.call("ListTransactions", {}, 0)) == "NONE", 60)
        bodies = ({"TransactionalId": name + LONG, "TransactionTimeoutMs": 60_000} for name in names(5_000))
        assert any(code(wire.call("InitProducerId", body, 4)) == "COORDINATOR_NOT_AVAILABLE" for body in bodies)
        send_at_once(pod, frame("ListTransactions", {}, 0))
        working.write("t", "committed")
        working.finish(True)
        eventually(lambda: client.read("t") == ["committed"], 60)


def test_more_partitions_than_fit_are_refused(pod):
    rows = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1} for name in names(9_000)]
    with pod.wire(timeout=120) as wire:
        answers = wire.call("CreateTopics", {"Topics": rows, "validateOnly": True}, 4)["Topics"]
    assert code(answers[0]) == "NONE" and "memory limit" in answers[-1]["ErrorMessage"]


def test_the_least_recent_of_too_many_producers_expire(start_broker):
    with start_broker({"ottla.memory.bytes": MB}).wire() as wire:
        create_topic(wire, "t")
        for number in range(1000):
            assert code(produce(wire, "t", batches.batch([b"x"], producer=(number, 0, 0)))) == "NONE"
        asked = {"Topics": [{"Name": "t", "PartitionIndexes": [0]}]}
        eventually(lambda: len(wire.call("DescribeProducers", asked)["Topics"][0]["Partitions"][0]["ActiveProducers"]) < 700, 30)
        assert produce(wire, "t", batches.batch([b"x"], producer=(999, 0, 0)))["BaseOffset"] == 999


def test_decompression_bombs_take_turns(pod):
    bomb = batches.batch([b"x"], codec=1, body=gzip.compress(bytes(10 * MB)) * 20)

    def send(_):
        with pod.wire(timeout=120) as wire:
            return code(produce(wire, "t", bomb))

    with ThreadPoolExecutor(12) as pool:
        assert set(pool.map(send, range(12))) == {"MESSAGE_TOO_LARGE"}


@pytest.mark.own_security("a secured broker lets nobody set the log level over HTTP")
def test_probes_are_answered_beside_slow_http_clients_and_only_localhost_sets_the_log_level(pod):
    def status(method, path, source):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", pod.ports[1], 30, (source, 0))) as connection:
            connection.request(method, path, "info" if method == "PUT" else None)
            return connection.getresponse().status

    with contextlib.ExitStack() as stack:
        for _ in range(100):
            slow = stack.enter_context(socket.create_connection(("127.0.0.1", pod.ports[1])))
            slow.sendall(b"PUT /loglevel HTTP/1.1\r\nHost: x\r\nContent-Length: 4000\r\n\r\n")
        assert [status("GET", path, "127.0.0.1") for path in ("/livez", "/readyz")] == [200, 200]
    assert [status("PUT", "/loglevel", source) for source in ("127.0.0.2", "127.0.0.1")] == [403, 200]
