"""Requests as widely used clients and tools really send them."""

import gzip
import time
import uuid

import pytest

from harness import batches
from harness.wire import list_offset, produce, topic_id
from test_groups_wire import code, enter, group  # noqa: F401, a fixture


@pytest.mark.parametrize("claimed", [-1, 1_000])
def test_a_wrong_newest_timestamp_of_a_compressed_batch_is_corrected(wire, topic, claimed):
    now = int(time.time() * 1000)
    body = gzip.compress(batches.record(0, 0, None, b"x"))
    assert code(produce(wire, topic, batches.batch([b"x"], timestamps=[now], codec=1, body=body, max_timestamp=claimed))) == "NONE"
    assert list_offset(wire, topic, now)["Offset"] == 0


def test_a_compressed_batch_that_no_consumer_can_read_is_refused(wire, topic):
    records = batches.record(0, 0, None, b"x")
    for body in (records, gzip.compress(gzip.compress(records)), gzip.compress(records)[:-10], gzip.compress(records * 2)):
        assert code(produce(wire, topic, batches.batch([b"x"], codec=1, body=body))) != "NONE"
    assert code(produce(wire, topic, batches.batch([b"x"] * 2, codec=1, body=gzip.compress(records * 2)))) != "NONE"


@pytest.mark.parametrize("beside", ["", "another-name"])
def test_a_topic_id_takes_precedence_over_the_name_beside_it(wire, topic, beside):
    asked = [{"TopicId": topic_id(wire, topic), "Name": beside}]
    assert [row["Name"] for row in wire.call("Metadata", {"Topics": asked}, 12)["Topics"]] == [topic]
    assert code(wire.call("DeleteTopics", {"Topics": asked, "TimeoutMs": 10_000}, 6)["Responses"][0]) == "INVALID_REQUEST"


def test_an_administrator_removes_a_member_of_the_consumer_protocol(wire, group, topic):
    enter(wire, group, topic, str(uuid.uuid4()), InstanceId="static")
    leavers = [{"MemberId": "", "GroupInstanceId": "static"}]
    assert code(wire.call("LeaveGroup", {"GroupId": group, "Members": leavers}, 5)["Members"][0]) == "NONE"
    assert wire.call("ConsumerGroupDescribe", {"GroupIds": [group]})["Groups"][0]["Members"] == []


def test_tools_can_list_what_is_not_configured(start_broker):
    wire = start_broker().wire()
    any_acl = {"ResourceTypeFilter": 1, "PatternTypeFilter": 1, "Operation": 1, "PermissionType": 1}
    assert wire.call("DescribeAcls", any_acl)["ErrorCode"] == 54
    assert wire.call("DescribeClientQuotas", {})["Entries"] == []
    assert wire.call("DescribeUserScramCredentials", {})["Results"] == []
    assert wire.call("ListTransactions", {})["TransactionStates"] == []
