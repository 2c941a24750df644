"""Offsets that are committed in a transaction: they count with it or not at all (KIP-447)."""

import uuid

import pytest

from harness.transactions import ABORT, COMMIT, TV1, TV2, code
from test_groups_wire import commit, enter, group, stable  # noqa: F401, a fixture

UNSTABLE = "UNSTABLE_OFFSET_COMMIT"


@pytest.fixture
def producer(client, name, protocol):
    return client.producer(name, protocol)


@pytest.mark.parametrize(("result", "offset"), [(COMMIT, 7), (ABORT, 3)], ids=["commit", "abort"])
def test_an_offset_is_pending_until_the_transaction_ends(client, wire, group, topic, producer, result, offset):
    assert code(commit(wire, group, topic, 3)) == "NONE"
    producer.send_offset(group, topic, 7)
    assert (client.committed(group, topic), client.committed(group, topic, require_stable=False)) == (UNSTABLE, 3)
    producer.finish(result)
    assert client.committed(group, topic) == offset


@pytest.mark.parametrize("version", [8, 9])
def test_only_partitions_with_pending_offsets_are_unstable(wire, group, make_topic, producer, version):
    topic = make_topic(2)
    assert code(commit(wire, group, topic, 3)) == "NONE"
    producer.send_offset(group, topic, 7, partition=1)
    wanted = [{"GroupId": group, "Topics": [{"Name": topic, "PartitionIndexes": [0, 1]}]}]
    rows = wire.call("OffsetFetch", {"Groups": wanted, "RequireStable": True}, version)["Groups"][0]["Topics"][0]["Partitions"]
    assert {row["PartitionIndex"]: (code(row), row["CommittedOffset"]) for row in rows} == {0: ("NONE", 3), 1: (UNSTABLE, -1)}


def test_every_commit_of_a_transaction_is_stored(client, group, make_topic, producer):
    """The coordinator's batches all have sequence 0, and the log must not take them for duplicates."""
    topic = make_topic(2)
    for base in (0, 10):
        for partition, offset in [(0, 1), (0, 2), (1, 3), (0, 4)]:
            producer.send_offset(group, topic, base + offset, partition)
        producer.finish(COMMIT)
        assert [client.committed(group, topic, partition) for partition in (0, 1)] == [base + 4, base + 3]


def test_the_offset_that_was_written_last_wins(client, wire, name, group, topic, producer):
    other = client.producer(f"{name}-other", producer.protocol)
    producer.send_offset(group, topic, 1)
    other.send_offset(group, topic, 2)
    other.finish(COMMIT)
    assert client.committed(group, topic) == UNSTABLE
    producer.finish(COMMIT)
    assert client.committed(group, topic) == 2
    producer.send_offset(group, topic, 3)
    assert code(commit(wire, group, topic, 4)) == "NONE"
    producer.finish(COMMIT)
    assert client.committed(group, topic) == 4


def test_one_transaction_commits_for_several_groups(client, group, topic, producer):
    groups = [f"{group}-{number}" for number in range(4)]
    for offset, item in enumerate(groups):
        producer.send_offset(item, topic, offset)
    producer.finish(COMMIT)
    assert [client.committed(item, topic) for item in groups] == [0, 1, 2, 3]


@pytest.mark.parametrize(("version", "error"), [(0, "INVALID_TXN_STATE"), (3, "INVALID_TXN_STATE"), (4, "TRANSACTION_ABORTABLE")])
def test_tv1_refuses_offsets_of_a_group_that_was_not_added(client, name, group, topic, version, error):
    producer = client.producer(name, TV1._replace(offset_commit=version))
    assert (producer.commit_offset(group, topic, 1), client.committed(group, topic)) == (error, -1)


def test_a_late_offset_does_not_stay_pending(client, group, topic, producer):
    producer.send_offset(group, topic, 1)
    late = producer.copy()
    producer.finish(COMMIT)
    assert late.commit_offset(group, topic, 2) == ("INVALID_PRODUCER_EPOCH" if late.protocol == TV2 else "TRANSACTION_ABORTABLE")
    assert client.committed(group, topic) == 1


def test_a_timeout_discards_pending_offsets(client, name, group, topic, protocol):
    producer = client.producer(name, protocol, timeout_ms=300)
    assert producer.add_group(group) == "NONE"
    assert producer.commit_offset(group, topic, 1) in ("NONE", "INVALID_PRODUCER_EPOCH")
    producer.wait_for("CompleteAbort")
    assert client.committed(group, topic) == -1


def test_a_classic_group_fences_former_members(client, wire, group, topic, producer):
    joined = stable(wire, group, instance="static", session_ms=120_000)
    member = {"MemberId": joined["MemberId"], "GenerationId": joined["GenerationId"], "GroupInstanceId": "static"}
    producer.send_offset(group, topic, 1, **member)
    for change, error in [
        ({"GenerationId": joined["GenerationId"] + 1}, "ILLEGAL_GENERATION"),
        ({"MemberId": "former", "GroupInstanceId": None}, "UNKNOWN_MEMBER_ID"),
        ({"MemberId": "former"}, "FENCED_INSTANCE_ID"),
    ]:
        assert producer.commit_offset(group, topic, 9, **{**member, **change}) == error
    producer.finish(COMMIT)
    assert client.committed(group, topic) == 1


def test_a_consumer_group_fences_former_members(client, wire, group, topic, producer):
    member = str(uuid.uuid4())
    epoch = enter(wire, group, topic, member)["MemberEpoch"]
    producer.send_offset(group, topic, 1, MemberId=member, GenerationId=epoch)
    assert producer.commit_offset(group, topic, 9, MemberId=member, GenerationId=epoch - 1) == "ILLEGAL_GENERATION"
    assert producer.commit_offset(group, topic, 9, MemberId="former", GenerationId=epoch) == "UNKNOWN_MEMBER_ID"
    producer.finish(COMMIT)
    assert client.committed(group, topic) == 1


def test_a_producer_without_group_metadata_commits_for_a_group_with_members(client, wire, group, topic, producer):
    stable(wire, group, session_ms=120_000)
    producer.send_offset(group, topic, 1)
    producer.finish(COMMIT)
    assert client.committed(group, topic) == 1


def test_invalid_partitions_do_not_affect_the_others(client, wire, group, make_topic, producer):
    topic = make_topic(2)
    producer.send_offset(group, topic, 1)
    rows = [{"PartitionIndex": index, "CommittedOffset": 5, "CommittedMetadata": "m" * size} for index, size in enumerate([1, 5000, 1])]
    body = {**producer.identity, "GroupId": group, "Topics": [{"Name": topic, "Partitions": rows}]}
    answer = wire.call("TxnOffsetCommit", body, producer.protocol.offset_commit)
    errors = {row["PartitionIndex"]: code(row) for item in answer["Topics"] for row in item["Partitions"]}
    assert errors == {0: "NONE", 1: "OFFSET_METADATA_TOO_LARGE", 2: "UNKNOWN_TOPIC_OR_PARTITION"}
    producer.finish(COMMIT)
    assert [client.committed(group, topic, partition) for partition in (0, 1)] == [5, -1]
