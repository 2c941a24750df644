"""Exact epochs, orders and errors of the group protocol, which Kafka's own request tests rely on."""

import uuid

from test_groups_wire import beat, code, enter, group, partitions_of  # noqa: F401, a fixture

from harness.waiting import eventually
from harness.wire import create_topic, topic_id

# ruff: noqa: F811  # Arguments name the imported fixture.


def test_a_new_group_assigns_in_epoch_2_and_a_static_member_returns_to_its_epoch(wire, group):
    topic, static = f"{group}-later", {"InstanceId": "instance"}
    first = enter(wire, group, topic, "first", **static)
    assert (first["MemberEpoch"], first["Assignment"]["TopicPartitions"]) == (2, [])
    create_topic(wire, topic, 2)
    assert eventually(lambda: partitions_of(beat(wire, group, "first", 2, **static))) == [0, 1]
    assert beat(wire, group, "first", -2, **static)["MemberEpoch"] == -2
    second = enter(wire, group, topic, "second", **static)
    assert (second["MemberEpoch"], partitions_of(second)) == (3, [0, 1])


def test_a_new_group_whose_expression_matches_nothing_stays_in_epoch_1(wire, group):
    answer = beat(
        wire, group, "member", 0, SubscribedTopicRegex="nothing.*", TopicPartitions=[], RebalanceTimeoutMs=10_000
    )
    assert (code(answer), answer["MemberEpoch"]) == ("NONE", 1)


def test_offsets_of_unknown_topic_ids_are_listed_last(wire, group, topic):
    unknown, known = uuid.uuid4(), topic_id(wire, topic)
    topics = [{"TopicId": id_, "PartitionIndexes": [0]} for id_ in (unknown, known)]
    rows = wire.call("OffsetFetch", {"Groups": [{"GroupId": group, "Topics": topics}]}, 10)["Groups"][0]["Topics"]
    assert [(row["TopicId"], code(row["Partitions"][0])) for row in rows] == [
        (known, "NONE"),
        (unknown, "UNKNOWN_TOPIC_ID"),
    ]


def test_a_broker_without_the_offsets_topic_is_not_the_coordinator(start_broker):
    body = {"GroupId": "g", "Topics": [{"Name": "t", "PartitionIndexes": [0]}]}
    with start_broker().wire() as wire:
        assert code(wire.call("OffsetFetch", body, 1)["Topics"][0]["Partitions"][0]) == "NOT_COORDINATOR"
        assert code(wire.call("OffsetFetch", body, 7)) == "NOT_COORDINATOR"
        assert code(wire.call("OffsetFetch", {"Groups": [body]}, 9)["Groups"][0]) == "NOT_COORDINATOR"


def test_a_disabled_protocol_is_reported_before_a_malformed_request(start_broker):
    with start_broker({"group.coordinator.rebalance.protocols": "classic"}).wire() as wire:
        assert code(beat(wire, "", "", 0)) == "UNSUPPORTED_VERSION"
