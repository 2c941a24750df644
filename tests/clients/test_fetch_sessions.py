"""A session returns what a model expects, whichever partitions it adds, forgets or rewinds, on any connection."""

import random

import pytest

from harness import batches
from harness.wire import produce, topic_id

PARTITIONS = 8
STEPS = 300


@pytest.mark.parametrize("version", [12, 16])
def test_a_session_that_keeps_changing_returns_exactly_the_unread_records(broker, wire, make_topic, version):
    chance = random.Random(version)
    topic = make_topic(partitions=PARTITIONS)
    identity = {"TopicId": topic_id(wire, topic)} if version >= 13 else {"Topic": topic}
    ends = [0] * PARTITIONS
    positions = {}
    session = 0
    with broker.wire() as first, broker.wire() as second:
        for epoch in range(STEPS):
            behind = [index for index, at in positions.items() if at < ends[index]]
            named = {index: ends[index] for index in behind if chance.random() < 0.8}
            if not positions or chance.random() < 0.3:
                index = chance.randrange(PARTITIONS)
                named[index] = chance.randint(max(0, ends[index] - 2), ends[index])
            positions |= named
            others = sorted(positions.keys() - named.keys())
            forgotten = chance.sample(others, len(others) // 2) if chance.random() < 0.15 else []
            positions = {index: at for index, at in positions.items() if index not in forgotten}
            for index in chance.sample(range(PARTITIONS), chance.randrange(3)):
                assert produce(wire, topic, batches.batch([b"record"]), index)["ErrorCode"] == 0
                ends[index] += 1

            rows = [{"Partition": index, "FetchOffset": at, "PartitionMaxBytes": 10**6} for index, at in named.items()]
            body = {"MaxWaitMs": 0, "MaxBytes": 10**7, "SessionId": session, "SessionEpoch": epoch}
            body["Topics"] = [identity | {"Partitions": rows}]
            body["ForgottenTopicsData"] = [identity | {"Partitions": forgotten}]
            answer = (first if epoch // 100 % 2 == 0 else second).call("Fetch", body, version)
            assert answer["ErrorCode"] == 0 and answer["SessionId"] != 0
            session = answer["SessionId"]

            entries = [entry for of_topic in answer["Responses"] for entry in of_topic["Partitions"]]
            assert all(entry["ErrorCode"] == 0 for entry in entries)
            returned = {
                entry["PartitionIndex"]: [batch.base_offset for batch in batches.parse(entry["Records"])]
                for entry in entries
                if entry["Records"]
            }
            unread = {index: list(range(at, ends[index])) for index, at in positions.items() if at < ends[index]}
            assert returned == unread, f"request {epoch}"
