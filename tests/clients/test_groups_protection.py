"""Clients cannot damage the coordinators' log, and unusual identifiers get a response."""

import struct

import pytest

from harness import batches, schema
from harness.wire import alter_config, describe_config, produce
from test_groups_wire import code, group  # noqa: F401, a fixture

OFFSETS = "__consumer_offsets"


@pytest.mark.parametrize("version", [3, 9, 13])
def test_producers_cannot_write_to_the_offsets_topic(wire, group, version):
    assert code(produce(wire, OFFSETS, batches.batch([b"x"]), version=version)) == "INVALID_TOPIC_EXCEPTION"


@pytest.mark.ottla_only("Kafka accepts these and loses the offsets")
def test_the_offsets_topic_cannot_be_grown_deleted_or_given_a_retention(wire, group):
    answers = [
        wire.call("CreatePartitions", {"Topics": [{"Name": OFFSETS, "Count": 60, "Assignments": None}]})["Results"][0],
        wire.call("DeleteTopics", {"TopicNames": [OFFSETS]}, 5)["Responses"][0],
        alter_config(wire, 2, OFFSETS, {"cleanup.policy": "compact,delete"}),
        alter_config(wire, 2, OFFSETS, {"cleanup.policy": None}),
    ]
    assert all(answer["ErrorCode"] and "internal topic" in answer["ErrorMessage"] for answer in answers), answers


@pytest.mark.ottla_only("Kafka creates the topic in the background")
def test_a_metadata_request_creates_the_offsets_topic_with_its_own_settings(start_broker):
    with start_broker().wire() as wire:
        assert len(wire.call("Metadata", Topics=[{"Name": OFFSETS}], AllowAutoTopicCreation=True)["Topics"][0]["Partitions"]) == 50
        assert describe_config(wire, 2, OFFSETS)[1]["cleanup.policy"]["Value"] == "compact"


@pytest.mark.parametrize("version", [0, 5])
def test_identifiers_that_are_not_utf8_are_decoded_as_java_does(wire, group, version):
    key = schema.key_of("DescribeGroups")
    frame = schema.encode_request(key, version, {"Groups": ["gr?ppe", "plain", "??"]}, 1, "B?ro").replace(b"?", b"\xfc")
    wire.send_raw(struct.pack(">i", len(frame)) + frame)
    assert {row["GroupId"] for row in wire.receive((key, version, 1))["Groups"]} == {"gr\ufffdppe", "plain", "\ufffd\ufffd"}
