"""XFS, overlays, sandboxes that lack system calls, and devices that stall below a working page cache."""

import sys
from pathlib import Path

import pytest
from test_cluster_incidents import reported
from test_cluster_slow_disks import begin_write, create_on, first_on, metric, write
from test_storage_faults import VALUE, with_records

from harness import batches
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.disks import block_disk, evict, overlay_on, stalled
from harness.waiting import eventually
from harness.wire import alter_config, create_topic, fetch, produce

pytestmark = [pytest.mark.ottla_only("Kafka's threads wait for disks"), pytest.mark.root]

TOPIC = 2
NO_SCRUB = {"ottla.scrub.enable": "false"}
WITHOUT_CALLS = Path(__file__).parent / "harness/without_calls.py"


@pytest.mark.parametrize(("kind", "is_overlay"), [("ext4", False), ("xfs", False), ("ext4", True), ("xfs", True)])
def test_a_read_that_waits_for_the_device_does_not_block_appends(start_broker, kind, is_overlay):
    mount = block_disk(320, kind)
    folder = overlay_on(mount) if is_overlay else mount
    broker = with_records(start_broker(NO_SCRUB, data_dirs=[folder / "data"]), count=40, segment_bytes=1 << 30)
    assert ("the file system has no" in broker.output(1_000)) == is_overlay
    evict(broker.partition_dir("t"))
    # The first append reads the last page of the segment.
    assert write(broker, "t") == "NONE"
    with broker.wire() as wire:
        with stalled(mount, broker, "read"):
            assert not fetch(wire, "t", 0, max_wait_ms=0)["Records"]
            assert [write(broker, "t") for _ in range(5)] == ["NONE"] * 5
        records = fetch(wire, "t", 0)["Records"]
    assert len(records) > len(VALUE)
    assert broker.segments("t")[0].read_bytes().startswith(records)
    assert metric(broker, 'ottla_fetched_bytes_total{source="disk"') == len(records)


@pytest.mark.parametrize("call", ["sync", "read"])
def test_a_stalled_device_loses_its_leaders_until_it_recovers(tmp_path, call):
    mount = block_disk(128)
    with Cluster(3, NO_SCRUB, first_on(tmp_path / "data", mount / "data")) as cluster:
        first = cluster.brokers[1]
        second = cluster.brokers[2]
        create_on(cluster, "t", [1, 2, 3], [1, 2, 3])
        hung = 0 if (mount / "data/t-0").exists() else 1
        with first.wire() as wire:
            assert alter_config(wire, TOPIC, "t", {"flush.messages": 1})["ErrorCode"] == 0
            for _ in range(3):
                assert produce(wire, "t", batches.batch([VALUE]), hung)["ErrorCode"] == 0
            evict(mount / f"data/t-{hung}")
            with stalled(mount, first, "read" if call == "read" else "write"):
                if call == "read":
                    assert not fetch(wire, "t", 0, partition=hung, max_wait_ms=0)["Records"]
                else:
                    begin_write(wire, "t", hung)
                eventually(lambda: write(second, "t", hung) == "NONE", 60, pause=0.5)
                reported(second, f"log directory {mount}/data of broker 1 is offline: a {call} has hung")
                assert write(first, "t", 1 - hung) == "NONE"
        eventually(lambda: cluster.is_whole("t"), 30)


@pytest.mark.parametrize(
    ("error", "calls", "logged"),
    [
        ("ENOSYS", "sync_file_range,fallocate,openat2", "no sync_file_range"),
        ("EOPNOTSUPP", "preadv2", "no RWF_NOWAIT"),
        ("EPERM", "preadv2,mincore,syncfs,sendfile", "no test for cached records"),
    ],
)
def test_a_missing_system_call_is_replaced(start_broker, monkeypatch, error, calls, logged):
    command = Ottla.command
    sandbox = [sys.executable, "-I", str(WITHOUT_CALLS), error, calls]
    monkeypatch.setattr(Ottla, "command", lambda broker: sandbox + command(broker))
    data = block_disk(128) / "data"
    broker = start_broker(data_dirs=[data])
    assert logged in broker.output(1_000)
    assert (data / ".ottla_reserve").stat().st_blocks * 512 >= 8 << 20
    # So many partitions in one request share a sync of the whole volume.
    partitions = [{"Index": index, "Records": batches.batch([b"x" * 100_000])} for index in range(40)]
    request = {"Acks": -1, "TimeoutMs": 30_000, "TopicData": [{"Name": "t", "PartitionData": partitions}]}
    with broker.wire() as wire:
        assert create_topic(wire, "t", 40, {"flush.messages": 1})["ErrorCode"] == 0
        answers = wire.call("Produce", request, 9)["Responses"][0]["PartitionResponses"]
        assert [answer["ErrorCode"] for answer in answers] == [0] * 40
        evict(broker.partition_dir("t"))
        assert fetch(wire, "t", 0)["Records"] == broker.segments("t")[0].read_bytes()
    broker.stop()
    assert (data / ".kafka_cleanshutdown").exists()
