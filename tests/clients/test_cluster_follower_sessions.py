"""A leader's side of a follower's fetch session. The test fetches in place of a follower that is suspended."""

import os
import signal

import pytest
from test_cluster_replicas import fetch_as
from test_cluster_slow_disks import create_on

from harness import batches
from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import list_offset, produce, topic_id

pytestmark = [
    pytest.mark.ottla_only("the order and the repetition of reads are Ottla's own"),
    pytest.mark.own_security("the test acts as a broker"),
]

PATIENT = {"replica.lag.time.max.ms": 600_000, "broker.session.timeout.ms": 600_000}


class Follower:
    def __init__(self, wire, broker_id):
        self.wire = wire
        self.topic_id = topic_id(wire, "t")
        epoch = next(epoch for epoch in range(200) if not fetch_as(wire, self.topic_id, broker_id, epoch)["ErrorCode"])
        self.state = {"ReplicaId": broker_id, "ReplicaEpoch": epoch}
        self.session_id = 0
        self.session_epoch = 0

    def fetch(self, offsets, max_bytes):
        """Returns the partitions that have records."""
        rows = [
            {"Partition": index, "FetchOffset": offset, "PartitionMaxBytes": 1, "CurrentLeaderEpoch": -1}
            for index, offset in offsets.items()
        ]
        body = {
            "ReplicaState": self.state,
            "MaxBytes": max_bytes,
            "SessionId": self.session_id,
            "SessionEpoch": self.session_epoch,
            "Topics": [{"TopicId": self.topic_id, "Partitions": rows}],
        }
        answer = self.wire.call("Fetch", body, 17)
        assert answer["ErrorCode"] == 0
        self.session_id = answer["SessionId"]
        self.session_epoch += 1
        return [row["PartitionIndex"] for topic in answer["Responses"] for row in topic["Partitions"] if row["Records"]]


@pytest.fixture
def follower():
    with Cluster(3, PATIENT) as cluster:
        leader = cluster.controller()
        suspended = leader % 3 + 1
        create_on(cluster, "t", *[[leader, suspended]] * 3)
        os.kill(cluster.brokers[suspended].pid, signal.SIGSTOP)
        with cluster.brokers[leader].wire() as wire:
            for index in [0, 1, 2] * 3:
                assert produce(wire, "t", batches.batch([b"record"]), index, acks=1)["ErrorCode"] == 0
            yield Follower(wire, suspended)


@pytest.mark.parametrize("max_bytes", [1, 1 << 20])
def test_partitions_take_turns_if_only_one_batch_fits(follower, max_bytes):
    offsets = {0: 0, 1: 0, 2: 0}
    changed = offsets
    order = []
    for _ in range(9):
        (index,) = follower.fetch(changed, max_bytes)
        order.append(index)
        offsets[index] += 1
        changed = {index: offsets[index]}
    assert order == [0, 1, 2] * 3
    assert follower.fetch(changed, max_bytes) == []
    # The end also waits for the leader's own sync.
    eventually(lambda: [list_offset(follower.wire, "t", -1, index)["Offset"] for index in offsets] == [3, 3, 3])


def test_a_partition_that_is_neither_named_nor_changed_is_still_read_again(follower):
    assert follower.fetch({0: 0}, 1 << 20) == [0]
    assert eventually(lambda: follower.fetch({}, 1 << 20), 60) == [0]
