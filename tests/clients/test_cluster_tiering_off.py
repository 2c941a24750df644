"""The end of a topic's tiering, while its replicas have different parts of the log on their disks."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import disks
from harness import partitions as at
from harness.brokers import Ottla
from harness.tiers import EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING, MARKS, numbered
from harness.waiting import eventually

pytestmark = MARKS
OFF = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
OFF_RESOURCE = {
    "ResourceType": at.TOPIC,
    "ResourceName": "t",
    "Configs": [{"Name": name, "ConfigOperation": 0, "Value": value} for name, value in OFF.items()],
}
TURN_OFF = "config set topic/t remote.storage.enable=false remote.log.delete.on.disable=true"
SENT = numbered(0, 9)


@pytest.fixture
def cluster(start_tiered, bucket_dir):
    """Broker 1 has the records of the topic on its disk, and broker 2 has them only in the bucket."""
    cluster = start_tiered(bucket_dir.settings() | {"ottla.tier.upload.interval.ms": 100}, 3)
    cluster.topic("t", {"local.retention.ms": -2, "min.insync.replicas": 1}, on=[1])
    at.write(cluster, "t", SENT)
    eventually(lambda: cluster.offset("t", EARLIEST_PENDING) == len(SENT))
    cluster.move("t", [1, 2])
    assert cluster.local_bytes(2, "t") == 0
    return cluster


def test_no_request_deletes_the_records_that_a_new_replica_has_left_out(cluster):
    refusal = "offsets 0 to 8 of t-0, which broker 1 has on its disk and broker 2 has only in the bucket"
    assert at.configure(cluster, "t", {"remote.log.delete.on.disable": "true"}) == "NONE"
    for leader in (1, 2):
        at.elect(cluster, "t", leader)
        assert refusal in cluster.run(TURN_OFF, status=1)
        assert at.configure(cluster, "t", {"remote.storage.enable": None}) == "INVALID_CONFIG"
        with cluster.anyone() as wire:
            configs = [{"Name": "remote.log.delete.on.disable", "Value": "true"}]
            resources = [{"ResourceType": at.TOPIC, "ResourceName": "t", "Configs": configs}]
            assert refusal in wire.call("AlterConfigs", Resources=resources)["Responses"][0]["ErrorMessage"]
        assert cluster.values("t") == SENT

    cluster.brokers[2].stop()
    assert "not all replicas of t-0 are in sync" in cluster.run(TURN_OFF, status=1)


def test_a_replica_that_is_added_after_the_last_upload_keeps_all_records(cluster):
    cluster.run("config set topic/t remote.log.copy.disable=true")
    cluster.move("t", [1, 3])
    assert at.configure(cluster, "t", OFF) == "NONE"
    at.elect(cluster, "t", 3)
    assert cluster.values("t") == SENT


@pytest.mark.parametrize("is_tiered_again", [False, True])
def test_a_replica_that_has_missed_the_end_copies_the_records_that_it_lacks(cluster, is_tiered_again):
    cluster.run("config set topic/t remote.log.copy.disable=true")
    at.write(cluster, "t", "y")
    cluster.brokers[2].stop()
    cluster.move("t", [1, 3])
    assert at.configure(cluster, "t", OFF) == "NONE"
    if is_tiered_again:
        assert at.configure(cluster, "t", {"remote.storage.enable": "true"}) == "NONE"
    at.write(cluster, "t", "z")
    # The broker never learns that it had lost the partition, so it keeps its directory.
    cluster.begin_move("t", [1, 2])
    cluster.brokers[2].restart()
    cluster.wait_moved("t", [1, 2])
    at.elect(cluster, "t", 2)
    assert cluster.values("t") == [*SENT, "y", "z"]


def test_such_a_replica_keeps_its_log_until_a_leader_answers(cluster):
    at.write(cluster, "t", "y")
    cluster.brokers[2].stop()
    kept_bytes = cluster.local_bytes(2, "t")
    assert kept_bytes > 0
    cluster.move("t", [1])
    assert at.configure(cluster, "t", OFF) == "NONE"
    cluster.begin_move("t", [1, 2])
    eventually(lambda: cluster.partitions("t", 3)[0]["ReplicaNodes"] == [1, 2])
    # The metadata names broker 1 as the leader until its session has expired.
    cluster.brokers[1].signal(signal.SIGSTOP)
    cluster.brokers[2].restart()
    eventually(lambda: cluster.partitions("t", 2)[0]["LeaderId"] == -1, 60)
    assert cluster.local_bytes(2, "t") == kept_bytes

    cluster.brokers[1].signal(signal.SIGCONT)
    cluster.wait_moved("t", [1, 2])
    at.elect(cluster, "t", 2)
    assert cluster.values("t") == [*SENT, "y"]
    [stray] = cluster.brokers[2].partition_dir("t").parent.glob("t-0.*-stray")
    assert sum(path.stat().st_size for path in stray.glob("*.log")) == kept_bytes


def test_a_replica_that_joins_during_the_comparison_makes_it_void(cluster):
    cluster.run("config set topic/t remote.log.copy.disable=true")
    cluster.move("t", [1, 3])
    cluster.run("config set topic/t remote.log.copy.disable=false")
    cluster.brokers[3].signal(signal.SIGSTOP)
    with cluster.brokers[1].wire() as turning_off, cluster.brokers[2].wire() as moving, ThreadPoolExecutor() as pool:
        answer = pool.submit(turning_off.call, "IncrementalAlterConfigs", Resources=[OFF_RESOURCE])
        # The comparison begins, and waits for broker 3.
        time.sleep(0.5)
        topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": [1, 3, 2]}]}]
        moving.call("AlterPartitionReassignments", Topics=topics)
        eventually(lambda: 2 in cluster.partitions("t", 1)[0]["IsrNodes"])
        cluster.brokers[3].signal(signal.SIGCONT)
        assert "have changed while they were compared" in answer.result()["Responses"][0]["ErrorMessage"]
    at.elect(cluster, "t", 2)
    assert cluster.values("t") == SENT


@pytest.mark.root
def test_a_replica_that_was_compared_makes_no_room_on_its_volume(start_tiered, bucket_dir):
    with disks.small_disk(256) as folder:

        def make(settings, node_id):
            return Ottla(settings, data_dirs=[folder] if node_id == 2 else None, node_id=node_id)

        cluster = start_tiered(bucket_dir.settings() | {"ottla.tier.upload.interval.ms": 100}, 3, make=make)
        for topic in ("t", "other"):
            cluster.topic(topic, {"local.retention.ms": -2}, on=[2, 1])
        sent = numbered(0, 4, 500_000)
        at.write(cluster, "t", sent)
        eventually(lambda: cluster.offset("t", EARLIEST_PENDING) == len(sent))
        with cluster.anyone() as wire:
            [validated] = wire.call("IncrementalAlterConfigs", Resources=[OFF_RESOURCE], ValidateOnly=True)["Responses"]
        assert validated["ErrorCode"] == 0
        disks.leave_free(folder, 22)
        cluster.write_remote("other", sent[:3])
        assert cluster.offset("t", EARLIEST_LOCAL) == 0


def test_the_records_can_be_given_up(cluster):
    assert at.delete_records(cluster, "t", len(SENT) - 1) == "NONE"
    assert "offsets 8 to 8 of t-0" in cluster.run(TURN_OFF, status=1)
    assert at.delete_records(cluster, "t", len(SENT)) == "NONE"
    assert at.configure(cluster, "t", OFF) == "NONE"
    assert cluster.offset("t", EARLIEST) == len(SENT)
