"""One broker with damaged files, a bad quorum configuration, or errors that pass."""

import os
import shutil
import signal
import time

import pytest

from harness import batches
from harness.brokers import free_ports
from harness.disks import without_descriptors
from harness.waiting import eventually
from harness.wire import create_topic, list_offset, produce
from test_cluster import code

pytestmark = pytest.mark.ottla_only("Kafka starts with incomplete metadata and expires producers by their timestamps")

METADATA = "__cluster_metadata-0"


def fill(broker, topic):
    with broker.wire() as wire:
        assert code(create_topic(wire, topic)) == "NONE"
        assert code(produce(wire, topic, batches.batch([b"precious"]))) == "NONE"


def end_offset(broker, topic):
    with broker.wire() as wire:
        return list_offset(wire, topic, -1)["Offset"]


def last_segment(data):
    return max((data / METADATA).glob("*.log"))


DAMAGE = {
    "emptied": lambda data: os.truncate(last_segment(data), 0),
    "cut": lambda data: os.truncate(last_segment(data), last_segment(data).stat().st_size - 5),
    "segment removed": lambda data: last_segment(data).unlink(),
    "snapshot removed": lambda data: max((data / METADATA).glob("*.checkpoint")).unlink(),
    "directory removed": lambda data: shutil.rmtree(data / METADATA),
    "every trace removed": lambda data: (shutil.rmtree(data / METADATA), (data / ".ottla_metadata_offset").unlink()),
    "identity removed": lambda data: (data / "meta.properties").unlink(),
}


@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_broker_with_incomplete_metadata_refuses_to_start_until_it_is_restored(start_broker, tmp_path, damage, end):
    broker = start_broker()
    data = broker.data_dirs[0]
    fill(broker, "t")
    getattr(broker, end)()
    shutil.copytree(data, tmp_path / "backup", ignore=shutil.ignore_patterns("t-0"))
    DAMAGE[damage](data)
    for _ in range(2):
        assert broker.launch().wait_exit(20) == 1
        assert "metadata log" in broker.output(3)
    shutil.rmtree(data / METADATA, ignore_errors=True)
    shutil.copytree(tmp_path / "backup", data, dirs_exist_ok=True)
    assert end_offset(broker.restart(), "t") == 1


def test_a_log_that_older_metadata_does_not_know_is_renamed_and_kept(start_broker):
    broker = start_broker({"log.segment.delete.delay.ms": 0})
    data = broker.data_dirs[0]
    fill(broker, "t")
    broker.stop()
    os.truncate(last_segment(data), 0)
    (data / ".ottla_metadata_offset").unlink()
    fill(broker.restart(), "t")
    broker.stop()
    broker.restart()
    (stray,) = data.glob("t-0.*")
    assert stray.name.endswith("-stray") and stray.name in broker.output()
    assert b"precious" in next(stray.glob("*.log")).read_bytes()


def test_a_recreated_topic_survives_the_replay_of_its_predecessor(start_broker):
    broker = start_broker({"metadata.log.max.record.bytes.between.snapshots": 1500})
    for _ in range(6):
        with broker.wire() as wire:
            wire.call("DeleteTopics", {"TopicNames": ["t"], "TimeoutMs": 10_000}, 5)
        fill(broker, "t")
        broker.kill()
        assert end_offset(broker.restart(), "t") == 1


def test_small_files_that_are_not_text_cost_nothing(start_broker):
    broker = start_broker()
    fill(broker, "t")
    for name in ("t-0/leader-epoch-checkpoint", "t-0/partition.metadata", "replication-offset-checkpoint", ".ottla_boot", ".ottla_replicas"):
        broker.stop()
        (broker.data_dirs[0] / name).write_bytes(b"\xff\xfe\n")
        assert end_offset(broker.restart(), "t") == 1, name


def test_a_producer_expires_by_the_brokers_clock_and_not_by_its_timestamps(start_broker):
    broker = start_broker({"producer.id.expiration.ms": 1500})
    now = int(time.time() * 1000)
    with broker.wire() as wire:
        create_topic(wire, "t")
        produce(wire, "t", batches.batch([b"future"], producer=(1, 0, 0), timestamps=[now + 1_800_000]))
        sequences = iter(range(100_000))

        def active_producers():
            old = batches.batch([b"old"], producer=(2, 0, next(sequences)), timestamps=[now - 86_400_000])
            first = produce(wire, "t", old)["BaseOffset"]
            answer = wire.call("DescribeProducers", Topics=[{"Name": "t", "PartitionIndexes": [0]}])
            if produce(wire, "t", old)["BaseOffset"] != first:
                pytest.fail("a retry was stored again")
            return [row["ProducerId"] for row in answer["Topics"][0]["Partitions"][0]["ActiveProducers"]]

        eventually(lambda: active_producers() == [2], 30, pause=0)


def test_a_topic_created_without_file_descriptors_works_when_there_are_some(start_broker):
    broker = start_broker()
    with broker.wire() as wire:
        wire.advertised()
        with without_descriptors(broker):
            assert code(create_topic(wire, "t")) == "NONE"
            assert code(produce(wire, "t", batches.batch([b"x"]))) == "KAFKA_STORAGE_ERROR"
        eventually(lambda: code(produce(wire, "t", batches.batch([b"x"]))) == "NONE")


def test_a_broker_exits_when_its_only_log_directory_fails(start_broker):
    broker = start_broker()
    with broker.wire() as wire:
        create_topic(wire, "t")
        broker.data_dirs[0].rename(broker.folder / "elsewhere")
        wire.send("CreateTopics", {"Topics": [{"Name": "u", "NumPartitions": 1, "ReplicationFactor": 1}]}, 5)
        assert broker.wait_exit(30) == 1
    assert "offline" in broker.output(3)


@pytest.mark.parametrize(
    ("key", "value"),
    [("voters", "1@a,2@b"), ("voters", "a:1,b:1"), ("voters", "1@a:1,1@b:1"), ("voters", "1@a:1,2@a:1"), ("bootstrap.servers", "a")],
)
def test_a_malformed_quorum_is_refused(start_broker, key, value):
    broker = start_broker({f"controller.quorum.{key}": value}, launch_only=True)
    assert broker.wait_exit(20) != 0
    assert f"controller.quorum.{key}" in broker.output()


def test_brokers_that_find_no_peer_form_no_cluster_and_stop_on_a_signal(start_broker):
    quorums = [
        {"controller.quorum.bootstrap.servers": "nowhere.invalid:9092"},
        {"controller.quorum.voters": "2@nowhere.invalid:9092"},
        {"controller.quorum.bootstrap.servers": f"127.0.0.1:{free_ports(1)[0]}"},
    ]
    for quorum, broker in [(quorum, start_broker(quorum, launch_only=True)) for quorum in quorums]:
        eventually(lambda: "too few brokers to form one" in broker.output(), 60)
        assert ("cannot resolve" in broker.output()) == ("invalid" in str(quorum))
        assert not (broker.data_dirs[0] / "meta.properties").exists()
        broker.signal(signal.SIGINT)
        assert broker.wait_exit(20) == 0
