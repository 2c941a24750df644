"""A broker with far more files than descriptors keeps serving."""

import contextlib
import time

import pytest

from harness import batches
from harness.brokers import Ottla
from harness.memory import descriptors, used_ratio
from harness.wire import create_topic

pytestmark = pytest.mark.ottla_only("Kafka keeps every segment open")

DESCRIPTORS = 512
HOUR_MS = 3_600_000


class WithFewDescriptors(Ottla):
    limit = DESCRIPTORS

    def command(self):
        return ["bash", "-c", f'ulimit -n {self.limit} && exec "$@"', "bash", *super().command()]


def write_all(wire, topic, partitions, timestamp_ms):
    records = batches.batch([bytes(20_000)], timestamps=[timestamp_ms])
    data = [{"Name": topic, "PartitionData": [{"Index": index, "Records": records} for index in range(partitions)]}]
    answer = wire.call("Produce", {"Acks": -1, "TimeoutMs": 60_000, "TopicData": data}, 9)
    assert {row["ErrorCode"] for row in answer["Responses"][0]["PartitionResponses"]} == {0}


def test_a_clean_stop_and_a_lookup_by_time_cover_more_segments_than_can_be_open():
    now_ms = int(time.time() * 1_000)
    with WithFewDescriptors() as broker:
        with broker.wire(timeout=60) as wire:
            create_topic(wire, "history", 2, {"segment.ms": HOUR_MS - 1_000, "retention.ms": -1})
            for age in sorted([*range(1, 301)] * 2, reverse=True):
                write_all(wire, "history", 2, now_ms - age * HOUR_MS)
        broker.stop()
        assert len(broker.segments("history")) == 300
        assert "history 0 600" in (broker.data_dirs[0] / "recovery-point-offset-checkpoint").read_text()
        with broker.restart().wire(timeout=60) as wire:
            asked = [{"PartitionIndex": index, "Timestamp": now_ms - HOUR_MS} for index in range(2)]
            answer = wire.call("ListOffsets", ReplicaId=-1, Topics=[{"Name": "history", "Partitions": asked}])
            assert [row["Offset"] for row in answer["Topics"][0]["Partitions"]] == [598, 598]
            assert descriptors(broker) < DESCRIPTORS * 3 / 4
        assert "out of file descriptors" not in broker.output(1_000)


@pytest.mark.parametrize("configs", [{"flush.messages": 1000}, {}], ids=["cached", "flushed"])
def test_more_partitions_than_descriptors_are_written_and_read_at_once(configs):
    partitions = DESCRIPTORS + 100
    with WithFewDescriptors() as broker, broker.wire(timeout=60) as wire:
        create_topic(wire, "wide", partitions, configs)
        write_all(wire, "wide", partitions, int(time.time() * 1_000))
        unread = set(range(partitions))
        while unread:
            asked = [{"Partition": index, "PartitionMaxBytes": 100_000} for index in unread]
            body = {"MaxWaitMs": 30_000, "MinBytes": 1, "Topics": [{"Topic": "wide", "Partitions": asked}]}
            rows = wire.call("Fetch", body, 12)["Responses"][0]["Partitions"]
            assert {row["ErrorCode"] for row in rows} == {0} and any(row["Records"] for row in rows)
            unread -= {row["PartitionIndex"] for row in rows if row["Records"]}
        assert "out of file descriptors" not in broker.output(1_000)


def test_connections_leave_descriptors_for_logs_and_probes():
    broker = WithFewDescriptors()
    broker.limit = 256
    with broker, broker.wire(timeout=60) as wire, contextlib.ExitStack() as clients:
        with pytest.raises((ConnectionError, TimeoutError)):
            for _ in range(broker.limit):
                clients.enter_context(broker.wire(timeout=5)).call("Metadata", {"Topics": []}, 9)
        create_topic(wire, "wide", 300, {"flush.messages": 1})
        write_all(wire, "wide", 300, int(time.time() * 1_000))
        assert used_ratio(broker, "max_connections") >= 1
        assert "out of file descriptors" not in broker.output(1_000)
