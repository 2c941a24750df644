"""All uses of memory fit into the limit together, and stored state that exceeds it stays usable."""

import contextlib
import gzip
import ssl
import struct
import types
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from test_groups_wire import commit, committed, heartbeat, is_ready, leave, stable, sync

from harness import acls, batches, queues
from harness.brokers import Broker
from harness.cli import Shell
from harness.memory import MB, Limited, frame, gauges, used_bytes, used_ratio
from harness.mirror import Mirror
from harness.transactions import COMMIT, Client
from harness.waiting import eventually
from harness.wire import Wire, alter_config, create_topic, describe_config, error_name, fetch, produce
from support.visitor import Visitor

pytestmark = pytest.mark.ottla_only("limits that follow the memory limit")

SETTINGS = {
    **acls.AUTHORIZER,
    **queues.SETTINGS,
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
LISTINGS = [
    ("Metadata", {"Topics": None}, 12),
    ("ListTransactions", {}, 0),
    ("DescribeClientQuotas", {}, 1),
    ("DescribeGroups", {"Groups": [f"members{n}" for n in range(1_000)]}, 5),
    ("OffsetFetch", {"Groups": [{"GroupId": f"offsets{n}", "Topics": None} for n in range(1_000)]}, 8),
]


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


def add_quotas(wire: Wire, number: int) -> str:
    entities = [[{"EntityType": "client-id", "EntityName": f"{number}-{n}"}] for n in range(100)]
    entries = [{"Entity": entity, "Ops": [{"Key": "producer_byte_rate", "Value": 1e6}]} for entity in entities]
    return code(wire.call("AlterClientQuotas", Entries=entries)["Entries"][-1])


REFUSALS = {
    add_quotas: "POLICY_VIOLATION",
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


def exhaust(wire: Wire, refusals: dict[Callable[[Wire, int], str], str]) -> dict[Callable[[Wire, int], str], int]:
    """Adds each kind in turn until the broker refuses all, and returns how many additions of each it accepted."""
    counts = {}
    for number in range(1_000):
        for add in [add for add in refusals if add not in counts]:
            if (error := add(wire, number)) != "NONE":
                # The application's own topics may already exceed their minimum.
                assert error == refusals[add] and (number > 0 or add is add_replicas), add.__name__
                counts[add] = number
    assert counts.keys() == refusals.keys(), "some are never refused"
    return counts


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
    return {"Topics": [{"Topic": f"idle{n}", "Partitions": partitions} for n in range(topics)], **fields}


def exhaust_state(broker: Broker, first: Callable[[Wire, int], str] | None) -> None:
    with broker.wire(timeout=60) as wire, Client(broker.bootstrap) as client:
        pending = client.producer("pending")

        def add_pending_offsets(wire: Wire, number: int) -> str:
            body = {**pending.identity, "GroupId": f"offsets{number}", "Topics": OFFSETS}
            return code(wire.call("TxnOffsetCommit", body, 5)["Topics"][0]["Partitions"][0])

        for number in range(125):
            assert add_producer(wire, number) == {number}
        if first:
            exhaust(wire, {first: REFUSALS[first]})
        exhaust(wire, {add: refusal for add, refusal in REFUSALS.items() if add != first})
        exhaust(wire, {add_pending_offsets: "COORDINATOR_NOT_AVAILABLE"})
        assert any(wire.call("Fetch", wide_fetch(5, SessionEpoch=0), 12)["SessionId"] == 0 for _ in range(200))


def exhaust_buffers(broker: Broker) -> None:
    """Fills the backlog, and then sends the largest requests of every kind while the cleaner fills its map."""
    bomb = batches.batch([b"x"], codec=1, body=gzip.compress(bytes(10 * MB)) * 4)
    bombs = frame("Produce", {"Acks": 1, "TopicData": [{"Name": "t", "PartitionData": [{"Records": bomb}]}]}, 9)
    elements = frame("DescribeGroups", {"Groups": [f"n{n}" for n in range(16_000)]}, 5)
    listings = [frame(api, body, version) for api, body, version in LISTINGS]
    waiting = frame("Fetch", wide_fetch(5, MaxWaitMs=SESSION_MS, MinBytes=1), 12)
    unfinished = [struct.pack(">i", size) + bytes(size - 1) for size in [8 * MB] * 2 + [MB] * 8]
    keys = [batches.batch([(b"%d-%d" % (part, n), b"") for n in range(25_000)]) for part in range(8)]

    with contextlib.ExitStack() as stack:

        def send(number: int, data: bytes) -> Wire:
            # One address gets only half of the budget of requests.
            wire: Wire = stack.enter_context(broker.wire(timeout=60, source=f"127.0.0.{1 + number % 2}"))
            with contextlib.suppress(ConnectionError):
                wire.send_raw(data)
                if data in (bombs, elements, *listings):
                    wire.read_frame()
            return wire

        wire = stack.enter_context(broker.wire(timeout=60))
        assert {code(produce(wire, "keys", records)) for records in [keys[0], *keys]} == {"NONE"}
        waiters = [send(number, waiting) for number in range(64)]
        eventually(lambda: any(waiter.is_closed_within(0.01) for waiter in waiters), 60)
        assert code(produce(wire, "keys", batches.batch([(b"rolls", bytes(900_000))]))) == "NONE"
        load = unfinished + [bombs, elements, *listings] * 4
        with ThreadPoolExecutor(len(load)) as pool:
            list(pool.map(send, range(len(load)), load))
        eventually(lambda: next(iter(batches.parse(fetch(wire, "keys", 0)["Records"]))).last_offset >= 25_000, 60)


def exhaust_connections(broker: Broker) -> None:
    """Opens idle connections until the broker turns them away."""
    with contextlib.ExitStack() as stack, pytest.raises((ConnectionError, TimeoutError)):
        for _ in range(5_000):
            stack.enter_context(broker.wire(timeout=5)).call("Metadata", {"Topics": []}, 9)


def search(broker: Broker, topic: str) -> dict[str, object]:
    """The last line of a search in the console that reads all records."""
    console = types.SimpleNamespace(console_port=broker.ports[2])
    return Visitor(console).log_in("alice", acls.PASSWORD).search(topic, q="absent")


def start_queue(broker: Broker) -> queues.Member:
    with broker.wire() as wire:
        assert code(create_topic(wire, "jobs")) == "NONE"
        queues.configure(wire, "workers")
        assert code(produce(wire, "jobs", batches.batch([b"job"] * 1_000))) == "NONE"
    return queues.Member(broker.bootstrap, "workers", "jobs")


@pytest.mark.parametrize("first", [None, *(pytest.param(add, marks=pytest.mark.long) for add in REFUSALS)])
@pytest.mark.own_security("has a listener of its own for users")
def test_a_broker_of_128_mb_survives_everything_being_exhausted_together(start_broker, first) -> None:
    """With `first`, one kind of state takes the whole reserve, and the others get their minimums."""
    source = start_broker({})
    broker = acls.guard(Limited(SETTINGS))
    broker.settings["ottla.console.listener"] = f"127.0.0.1:{broker.ports[2]}"
    with broker, source.wire() as to_source, ThreadPoolExecutor(4) as browsers:
        start_application(broker)
        with broker.wire() as wire:
            assert code(create_topic(wire, "keys", 1, {"cleanup.policy": "compact", "segment.bytes": 4 * MB})) == "NONE"
            assert {code(create_topic(wire, f"idle{n}", PARTITIONS)) for n in range(5)} == {"NONE"}
        worker = start_queue(broker)
        assert code(create_topic(to_source, "largest", 1, {"max.message.bytes": 16 * MB})) == "NONE"
        assert code(create_topic(to_source, "copied")) == "NONE"
        mirror = Mirror(broker, source).create().start("copied", "largest")
        mirror.wait_state("largest", "MIRRORING")
        mirror.wait_state("copied", "MIRRORING")

        exhaust_state(broker, first)
        assert {code(produce(to_source, "copied", batches.batch([bytes(900_000)]))) for _ in range(30)} == {"NONE"}
        assert code(produce(to_source, "largest", batches.batch([bytes(15 * MB)]))) == "NONE"
        searches = [browsers.submit(search, broker, "copied") for _ in range(4)]
        exhaust_buffers(broker)
        assert all(found.result().get("done") for found in searches), [found.result() for found in searches]
        mirror.wait_copied("copied")
        mirror.wait_copied("largest")
        assert len(eventually(worker.fetch, 60)) == 500
        exhaust_connections(broker)
        eventually(lambda: used_ratio(broker, "connections") < 0.5, 60)
        assert_serves(broker, 1)
        print(f"peak: {broker.peak_bytes() / MB:.0f} MiB")
        # The code and the page cache need the rest.
        assert broker.peak_bytes() < broker.limit - 16 * MB
        broker.kill()
        assert_serves(broker.restart(), 2)
        assert broker.peak_bytes() < broker.limit - 16 * MB


def test_state_beyond_the_limit_is_loaded_whole_and_stays_usable(start_broker: Callable[..., Broker]) -> None:
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 64 * MB})
    start_application(broker)
    with broker.wire(timeout=60) as wire:
        member = stable(wire, "running", session_ms=SESSION_MS)
        counts = exhaust(wire, REFUSALS)
        offsets, stored_acls = [add_producer(wire, number) for number in range(30)], acls.describe(wire)
    broker.stop()
    broker.settings["ottla.memory.bytes"] = 48 * MB
    assert_serves(broker.restart(), 1)

    with broker.wire(timeout=60) as wire, Client(broker.bootstrap) as client:
        assert "NONE" not in {add(wire, 1_000) for add in REFUSALS}, "every limit is exceeded"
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
        # One response about all groups would exceed the limit of unsent responses, unless the socket took it at once.
        groups = [wire.call("DescribeGroups", Groups=[f"members{n}"])["Groups"][0] for n in range(counts[add_member])]
        assert {(group["GroupState"], len(group["Members"])) for group in groups} == {("Stable", 1)}
        assert {client.producer(f"{n}{PADDING}").epoch for n in range(counts[add_transactional_id])} == {1}


def test_a_limit_warns_before_it_refuses_and_names_the_remedy(start_broker, tmp_path):
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 64 * MB})
    shell = Shell(tmp_path, broker.bootstrap)
    start_application(broker)
    assert b"its limit" not in shell("ottla cluster health 2>&1")
    with broker.wire() as wire:
        numbers = iter(range(1_000))
        while used_ratio(broker, "offsets") < 0.85:
            assert add_offsets(wire, next(numbers)) == "NONE"
        warning = shell("ottla cluster health 2>&1").decode()
        assert "is near its limit for offsets" in warning and "offsets.retention.minutes" in warning
        eventually(lambda: "the limit for offsets is near; raise the brokers' memory limit" in broker.output(), 30)

        assert any(add_offsets(wire, number) != "NONE" for number in numbers)
        assert b"has reached its limit for offsets" in shell("! ottla cluster health")
        assert gauges(broker)['ottla_memory_refusals_total{use="offsets"}'] == 1
        eventually(lambda: "the limit for offsets is reached; raise the brokers' memory limit" in broker.output(), 30)
        assert "delete unused topics" in create_topic(wire, "large", 1_000)["ErrorMessage"]
        assert code(alter_config(wire, 2, "t", {"retention.ms": 604_800_000})) == "NONE"

        wire.call("DeleteGroups", GroupsNames=[f"offsets{number}" for number in range(1_000)])
        eventually(lambda: code(create_topic(wire, "large", 1_000)) == "NONE", 30)
        shell("ottla cluster health")


def test_features_that_are_not_used_hold_no_memory(start_broker):
    broker = start_broker({})
    unused = ["acls", "users", "transactional_ids", "queues", "cleaner", "mirrors", "console"]
    assert {use: used_bytes(broker, use) for use in unused} == dict.fromkeys(unused, 0)


@pytest.mark.own_security("the mirror connects in plaintext")
def test_a_full_broker_mirrors_the_largest_batch_and_an_overfull_one_says_why_it_waits(start_broker):
    source = start_broker({})
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 64 * MB})
    start_application(broker)
    with broker.wire() as wire, source.wire() as to_source:
        assert code(create_topic(to_source, "large", 1, {"max.message.bytes": 8 * MB})) == "NONE"
        mirror = Mirror(broker, source, {"request.timeout.ms": 4_000}).create().start("large")
        mirror.wait_state("large", "MIRRORING")
        exhaust(wire, {add_offsets: REFUSALS[add_offsets]})
        assert code(produce(to_source, "large", batches.batch([bytes(7 * MB)]))) == "NONE"
        assert code(produce(to_source, "large", batches.batch([b"is read again after a restart"]))) == "NONE"
        mirror.wait_copied("large")
    broker.stop()
    broker.settings["ottla.memory.bytes"] = 30 * MB
    with broker.restart().wire() as wire, source.wire() as to_source:
        eventually(lambda: is_ready(wire, "g"), 60)
        assert code(produce(to_source, "large", batches.batch([bytes(3_500_000)]))) == "NONE"
        eventually(lambda: "raise the brokers' memory limit" in str(mirror.partitions("large")), 60)
        assert gauges(broker)['ottla_memory_refusals_total{use="mirrors"}'] > 0
        assert mirror.partitions("large")[0]["end_offset"] == 2
        for number in range(1_000):
            wire.call("DeleteGroups", GroupsNames=[f"offsets{number}"])
        mirror.wait_copied("large")


@pytest.mark.own_security("the mirror connects in plaintext")
def test_a_last_batch_that_no_longer_fits_holds_up_only_its_own_partition(start_broker):
    source = start_broker({})
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 64 * MB})
    with source.wire() as wire:
        assert code(create_topic(wire, "large", 2, {"max.message.bytes": 8 * MB})) == "NONE"
        assert code(produce(wire, "large", batches.batch([bytes(7 * MB)]))) == "NONE"
        mirror = Mirror(broker, source).create().start("large")
        mirror.wait_copied("large")
        broker.stop()
        for partition in (0, 1):
            assert code(produce(wire, "large", batches.batch([b"small"]), partition=partition)) == "NONE"
    broker.settings["ottla.memory.bytes"] = 32 * MB
    broker.restart()
    eventually(lambda: mirror.partitions("large")[1]["end_offset"] == 1, 60)
    eventually(lambda: "raise the brokers' memory limit" in str(mirror.partitions("large")[0]), 60)
    broker.stop()
    broker.settings["ottla.memory.bytes"] = 64 * MB
    broker.restart()
    mirror.wait_copied("large")


def test_workers_acknowledge_and_return_when_the_partitions_of_their_queue_fill_its_memory(start_broker):
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 32 * MB})
    partitions = 1_200
    with broker.wire(timeout=120) as wire:
        assert code(create_topic(wire, "jobs", partitions)) == "NONE"
        queues.configure(wire, "workers", {"share.record.lock.duration.ms": 60_000})
        assert code(produce(wire, "jobs", batches.batch([b"job"] * 2))) == "NONE"
    worker = queues.Member(broker.bootstrap, "workers", "jobs")
    assert eventually(lambda: worker.fetch(1), 60) == {0: 1}
    others = [{"TopicId": worker.topic_id, "Partitions": [{"PartitionIndex": n} for n in range(1, partitions)]}]
    wide = queues.Member(broker.bootstrap, "workers", "jobs")
    assert code(wide.wire.receive(wide.begin_fetch(wait_ms=2_000, Topics=others))) == "NONE"
    found = gauges(broker)
    assert found["ottla_share_memory_bytes"] > 0.99 * found["ottla_share_memory_limit_bytes"]
    assert worker.ack((0, 0, queues.ACCEPT)) == 0
    assert eventually(queues.Member(broker.bootstrap, "workers", "jobs").fetch, 60) == {1: 1}


def test_a_worker_acknowledges_although_its_new_partitions_do_not_fit_its_session(start_broker):
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 32 * MB})
    with broker.wire() as wire:
        assert code(create_topic(wire, "jobs", 1)) == "NONE"
        queues.configure(wire, "workers", {"share.record.lock.duration.ms": 60_000})
        assert code(produce(wire, "jobs", batches.batch([b"job"] * 2))) == "NONE"
    worker = queues.Member(broker.bootstrap, "workers", "jobs")
    assert eventually(lambda: worker.fetch(1), 60) == {0: 1}
    for first in range(1, 200_000, 1_000):
        added = [{"PartitionIndex": index} for index in range(first, first + 1_000)]
        topics = [{"TopicId": worker.topic_id, "Partitions": added}]
        assert code(worker.wire.receive(worker.begin_fetch(0, 0, Topics=topics))) == "NONE"
    assert worker.ack((0, 0, queues.ACCEPT)) == 0
    assert code(worker.wire.receive(worker.begin_fetch(1, 0))) == "SHARE_SESSION_NOT_FOUND"
    worker.epoch = 0
    assert worker.fetch(1) == {1: 1}


def test_the_limits_follow_a_resized_container():
    def resize(megabytes):
        (broker.group / "memory.limit_in_bytes").write_text(str(megabytes * MB))
        eventually(lambda: gauges(broker)["ottla_request_memory_available_bytes"] == megabytes * MB * 3 / 64, 60)
        assert gauges(broker)["ottla_memory_limit_bytes"] == megabytes * MB

    broker = Limited(SETTINGS)
    del broker.settings["ottla.memory.bytes"]
    with broker, broker.wire(timeout=60) as wire:
        if not broker.group.exists():
            pytest.skip("no memory control group of version 1 can be created")
        resize(128)
        start_application(broker)
        exhaust(wire, {add_offsets: REFUSALS[add_offsets]})
        large = batches.batch([bytes(12 * MB)])
        # OpenSSL keeps a failed write in the errors of its thread, and reports it for the next connection that waits.
        with broker.wire() as other, ThreadPoolExecutor() as pool, pytest.raises((ConnectionError, ssl.SSLEOFError)):
            pool.submit(produce, other, "out", large).result()
        resize(256)
        assert code(alter_config(wire, 2, "out", {"max.message.bytes": 13 * MB})) == "NONE"
        assert [add_offsets(wire, 1_000), code(produce(wire, "out", large))] == ["NONE"] * 2


def test_one_request_describes_the_settings_of_all_topics(start_broker):
    """`kafka-topics.sh --describe` sends this request, and fails if any topic has an error."""
    broker = start_broker({**SETTINGS, "ottla.memory.bytes": 32 * MB})
    names = [f"topic{number}" for number in range(600)]
    with broker.wire(timeout=120) as wire:
        topics = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1} for name in names]
        created = wire.call("CreateTopics", Topics=topics, timeoutMs=100_000)["Topics"]
        assert {code(topic) for topic in created} == {"NONE"}
        resources = [{"ResourceType": 2, "ResourceName": name} for name in names]
        assert {code(result) for result in wire.call("DescribeConfigs", Resources=resources)["Results"]} == {"NONE"}
        groups = [{"ResourceType": GROUP_RESOURCE, "ResourceName": f"group{number}"} for number in range(3_000)]
        results = wire.call("DescribeConfigs", Resources=groups, IncludeDocumentation=True)["Results"]
        assert (code(results[0]), code(results[-1])) == ("NONE", "POLICY_VIOLATION")
