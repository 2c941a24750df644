"""The shares of the memory limit fit into it together, and stored state that exceeds them stays usable."""

import contextlib
import gzip
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from test_groups_wire import commit, committed, heartbeat, is_ready, leave, stable, sync

from harness import acls, batches
from harness.brokers import Broker
from harness.memory import MB, Limited, frame
from harness.transactions import COMMIT, Client
from harness.waiting import eventually
from harness.wire import Wire, alter_config, create_topic, describe_config, error_name, fetch, produce

pytestmark = pytest.mark.ottla_only("limits that follow the memory limit")

SETTINGS = {
    **acls.AUTHORIZER,
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 100,
}
PARTITIONS = 100
GROUP_RESOURCE = 32
SESSION_MS = 600_000
SESSION_KEY = "consumer.session.timeout.ms"
PADDING = "x" * 30_000
OFFSETS = [{"Name": "t", "Partitions": [{"PartitionIndex": n, "CommittedMetadata": "m" * 2_000} for n in range(50)]}]


def code(answer: dict[str, Any]) -> str:
    return str(error_name(answer["ErrorCode"]))


def add_replicas(wire: Wire, number: int) -> str:
    return code(create_topic(wire, f"wide{number}", PARTITIONS))


def add_settings(wire: Wire, number: int) -> str:
    return code(alter_config(wire, GROUP_RESOURCE, f"{number}{PADDING}", {SESSION_KEY: 50_000}))


def add_acls(wire: Wire, number: int) -> str:
    errors = acls.create(wire, [acls.Acl(acls.READ, acls.TOPIC, f"{number}-{n}") for n in range(100)])
    return str(error_name(errors[-1]))


def add_offsets(wire: Wire, number: int) -> str:
    answer = wire.call("OffsetCommit", {"GroupId": f"offsets{number}", "Topics": OFFSETS}, 8)
    return code(answer["Topics"][0]["Partitions"][0])


def add_member(wire: Wire, number: int) -> str:
    group = f"members{number}"
    body = {"GroupId": group, "SessionTimeoutMs": SESSION_MS, "RebalanceTimeoutMs": SESSION_MS}
    protocols = [{"Name": "range", "Metadata": bytes(100_000)}]
    joined = wire.call("JoinGroup", {**body, "ProtocolType": "consumer", "Protocols": protocols}, 3)
    return code(joined if joined["ErrorCode"] else sync(wire, group, joined))


def add_transactional_id(wire: Wire, number: int) -> str:
    body = {"TransactionalId": f"{number}{PADDING}", "TransactionTimeoutMs": 60_000}
    return code(wire.call("InitProducerId", body, 4))


REFUSALS = {
    add_settings: "POLICY_VIOLATION",
    add_acls: "POLICY_VIOLATION",
    add_offsets: "INVALID_COMMIT_OFFSET_SIZE",
    add_member: "GROUP_MAX_SIZE_REACHED",
    add_transactional_id: "COORDINATOR_NOT_AVAILABLE",
    add_replicas: "POLICY_VIOLATION",
}


def add_producer(wire: Wire, number: int) -> set[int]:
    """Sends the producer's first batch to every partition of `t`, and returns the offsets."""
    records = batches.batch([b"x"], producer=(1_000_000 + number, 0, 0))
    topic = {"Name": "t", "PartitionData": [{"Index": n, "Records": records} for n in range(PARTITIONS)]}
    answer = wire.call("Produce", {"Acks": -1, "TimeoutMs": 60_000, "TopicData": [topic]}, 9)
    return {row["BaseOffset"] for row in answer["Responses"][0]["PartitionResponses"]}


def exhaust(wire: Wire, add: Callable[[Wire, int], str], refusal: str) -> int:
    """Adds until the broker refuses, and returns how many additions it accepted."""
    for number in range(1_000):
        if (error := add(wire, number)) != "NONE":
            assert (error, number > 0) == (refusal, True), add.__name__
            return number
    raise AssertionError(f"{add.__name__} is never refused")


def start_application(broker: Broker) -> None:
    """Creates the topics, the group and the transactional id that `assert_serves` uses."""
    with broker.wire(timeout=60) as wire, Client(broker.bootstrap) as client:
        assert [code(create_topic(wire, "t", PARTITIONS)), code(create_topic(wire, "out"))] == ["NONE"] * 2
        eventually(lambda: is_ready(wire, "g"), 30)
        assert code(commit(wire, "g", "t", 0)) == "NONE"
        client.producer("working")


def assert_serves(broker: Broker, offset: int) -> None:
    """The application's consumer joins and commits, and its producer completes a transaction."""
    with broker.wire(timeout=60) as wire, Client(broker.bootstrap) as client:
        eventually(lambda: is_ready(wire, "g"), 60)
        member = stable(wire, "g")
        assert code(commit(wire, "g", "out", offset, member["MemberId"], member["GenerationId"])) == "NONE"
        assert code(leave(wire, "g", member["MemberId"])) == "NONE"
        producer = client.producer("working")
        producer.write("out", str(offset))
        producer.send_offset("g", "t", offset)
        producer.finish(COMMIT)
        eventually(lambda: client.read("out")[-1:] == [str(offset)] and client.committed("g", "t") == offset, 60)


def wide_fetch(topics: int, **fields: int) -> dict[str, object]:
    partitions = [{"Partition": n} for n in range(PARTITIONS)]
    return {"Topics": [{"Topic": f"wide{n}", "Partitions": partitions} for n in range(topics)], **fields}


def exhaust_state(broker: Broker) -> None:
    with broker.wire(timeout=60) as wire, Client(broker.bootstrap) as client:
        pending = client.producer("pending")

        def add_pending_offsets(wire: Wire, number: int) -> str:
            body = {**pending.identity, "GroupId": f"offsets{number}", "Topics": OFFSETS}
            return code(wire.call("TxnOffsetCommit", body, 5)["Topics"][0]["Partitions"][0])

        for number in range(125):
            assert add_producer(wire, number) == {number}
        for add, refusal in REFUSALS.items():
            exhaust(wire, add, refusal)
        exhaust(wire, add_pending_offsets, "COORDINATOR_NOT_AVAILABLE")
        assert any(wire.call("Fetch", wide_fetch(20, SessionEpoch=0), 12)["SessionId"] == 0 for _ in range(20))


def exhaust_buffers(broker: Broker) -> None:
    """Fills the backlog, and then sends the largest requests of every kind while the cleaner fills its map."""
    bomb = batches.batch([b"x"], codec=1, body=gzip.compress(bytes(10 * MB)) * 4)
    bombs = frame("Produce", {"Acks": 1, "TopicData": [{"Name": "t", "PartitionData": [{"Records": bomb}]}]}, 9)
    elements = frame("DescribeGroups", {"Groups": [f"n{n}" for n in range(16_000)]}, 5)
    waiting = frame("Fetch", wide_fetch(20, MaxWaitMs=SESSION_MS, MinBytes=1), 12)
    unfinished = [struct.pack(">i", size) + bytes(size - 1) for size in [8 * MB] * 2 + [MB] * 8]
    keys = [batches.batch([(b"%d-%d" % (part, n), b"") for n in range(25_000)]) for part in range(8)]

    with contextlib.ExitStack() as stack:

        def send(number: int, data: bytes) -> Wire:
            # One address gets only half of the budget of requests.
            wire: Wire = stack.enter_context(broker.wire(timeout=60, source=f"127.0.0.{1 + number % 2}"))
            with contextlib.suppress(ConnectionError):
                wire.send_raw(data)
                if data in (bombs, elements):
                    wire.read_frame()
            return wire

        wire = stack.enter_context(broker.wire(timeout=60))
        assert {code(produce(wire, "keys", records)) for records in [keys[0], *keys]} == {"NONE"}
        waiters = [send(number, waiting) for number in range(16)]
        eventually(lambda: any(waiter.is_closed_within(0.01) for waiter in waiters), 60)
        assert code(produce(wire, "keys", batches.batch([(b"rolls", bytes(900_000))]))) == "NONE"
        load = unfinished + [bombs, elements] * 4
        with ThreadPoolExecutor(len(load)) as pool:
            list(pool.map(send, range(len(load)), load))
        eventually(lambda: next(iter(batches.parse(fetch(wire, "keys", 0)["Records"]))).last_offset >= 25_000, 60)


def test_a_broker_of_128_mb_survives_all_shares_being_exhausted_together() -> None:
    with Limited(SETTINGS) as broker:
        start_application(broker)
        with broker.wire() as wire:
            assert code(create_topic(wire, "keys", 1, {"cleanup.policy": "compact", "segment.bytes": 4 * MB})) == "NONE"
        exhaust_state(broker)
        exhaust_buffers(broker)
        assert_serves(broker, 1)
        # The code and the reserved shares need the rest.
        assert broker.peak_bytes() < broker.limit - 16 * MB
        broker.kill()
        assert_serves(broker.restart(), 2)
        assert broker.peak_bytes() < broker.limit - 16 * MB


def test_state_beyond_the_shares_is_loaded_whole_and_stays_usable(start_broker: Callable[..., Broker]) -> None:
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 32 * MB})
    start_application(broker)
    with broker.wire(timeout=60) as wire:
        member = stable(wire, "running", session_ms=SESSION_MS)
        counts = {add: exhaust(wire, add, refusal) for add, refusal in REFUSALS.items()}
        offsets, stored_acls = [add_producer(wire, number) for number in range(30)], acls.describe(wire)
    broker.stop()
    broker.settings["ottla.memory.bytes"] = 8 * MB
    assert_serves(broker.restart(), 1)

    with broker.wire(timeout=60) as wire, Client(broker.bootstrap) as client:
        assert "NONE" not in {add(wire, 1_000) for add in REFUSALS}, "every share is exceeded"
        assert heartbeat(wire, "running", member["MemberId"], member["GenerationId"]) == "NONE"
        assert [add_producer(wire, number) for number in range(30)] == offsets == [{n} for n in range(30)]
        assert acls.describe(wire) == stored_acls == acls.delete(wire)
        for number in range(counts[add_replicas]):
            assert code(produce(wire, f"wide{number}", batches.batch([b"x"]), PARTITIONS - 1)) == "NONE"
        for name in (f"{number}{PADDING}" for number in range(counts[add_settings])):
            assert describe_config(wire, GROUP_RESOURCE, name)[1][SESSION_KEY]["Value"] == "50000"
            assert code(alter_config(wire, GROUP_RESOURCE, name, {SESSION_KEY: 55_000})) == "NONE"
        for number in range(counts[add_offsets]):
            assert committed(wire, f"offsets{number}", "t")["Metadata"] == "m" * 2_000
            assert add_offsets(wire, number) == "NONE"
        # One response about all groups would exceed the share of unsent responses, unless the socket took it at once.
        groups = [wire.call("DescribeGroups", Groups=[f"members{n}"])["Groups"][0] for n in range(counts[add_member])]
        assert {(group["GroupState"], len(group["Members"])) for group in groups} == {("Stable", 1)}
        assert {client.producer(f"{n}{PADDING}").epoch for n in range(counts[add_transactional_id])} == {1}
