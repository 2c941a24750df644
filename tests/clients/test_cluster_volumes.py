"""Volumes that were copied or rolled back, and replicas that fail together or return with an old log."""

import os
import shutil
import signal
import urllib.request

import pytest
from test_cluster_durability import MINIMUM, create, end_offset, kill, kill_all, on_leader, start, write
from test_storage_faults import delete_records

from harness import batches
from harness.cluster import Cluster
from harness.disks import simulate_reboot
from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import list_offset, produce

pytestmark = [pytest.mark.ottla_only("the files of a data directory"), pytest.mark.timeout(300)]

SETTINGS = {
    "ottla.shutdown.permit.timeout.ms": 100,
    "ottla.unclean.recovery.timeout.ms": 300,
    "broker.heartbeat.interval.ms": 300,
    "log.cleaner.backoff.ms": 100,
}
COMPACT_SOON = {
    "cleanup.policy": "compact",
    "segment.ms": 50,
    "delete.retention.ms": 50,
    "min.cleanable.dirty.ratio": 0.001,
}
PREFERRED, UNCLEAN = 0, 1


@pytest.fixture
def cluster():
    with Cluster(3, SETTINGS) as item:
        yield item


def take_snapshot(broker):
    broker.signal(signal.SIGSTOP)
    os.waitid(os.P_PID, broker.pid, os.WSTOPPED | os.WNOWAIT)
    shutil.copytree(broker.data_dirs[0], broker.folder / "snapshot")
    broker.signal(signal.SIGCONT)


def roll_back(broker):
    shutil.rmtree(broker.data_dirs[0])
    shutil.copytree(broker.folder / "snapshot", broker.data_dirs[0])


def overwrite(broker, ignore=None):
    shutil.copytree(broker.folder / "snapshot", broker.data_dirs[0], ignore=ignore, dirs_exist_ok=True)


def elect(cluster, kind, leader):
    def is_elected():
        with cluster.anyone() as wire:
            wire.call("ElectLeaders", ElectionType=kind, TopicPartitions=[{"Topic": "t", "Partitions": [0]}])
        return all(cluster.partitions("t", number)[0]["LeaderId"] == leader for number in cluster.running())

    eventually(is_elected, 60)


def reassign(cluster, replicas):
    with cluster.anyone() as wire:
        topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]
        wire.call("AlterPartitionReassignments", Topics=topics)
    eventually(lambda: cluster.partitions("t")[0]["ReplicaNodes"] == replicas)


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_volume_that_was_rolled_back_without_a_reboot_does_not_lead(cluster, end):
    create(cluster, [1, 2], {"flush.messages": 1})
    write(cluster, 10)
    take_snapshot(cluster.brokers[1])
    write(cluster, 10)
    kill(cluster, 2)
    getattr(cluster.brokers[1], end)()
    roll_back(cluster.brokers[1])
    start(cluster, 1)
    assert cluster.partitions("t", 1)[0]["LeaderId"] == -1
    start(cluster, 2)
    eventually(lambda: cluster.is_whole("t"), 60)
    assert end_offset(cluster) == 20


def test_two_volumes_that_were_overwritten_with_copies_wait_for_the_third():
    with Cluster(3, {**SETTINGS, "ottla.unclean.recovery.timeout.ms": 600_000}) as cluster:
        create(cluster, [1, 2, 3])
        write(cluster, 2)
        for number in (1, 2):
            take_snapshot(cluster.brokers[number])
        write(cluster, 2)
        kill_all(cluster)
        for number in (1, 2):
            overwrite(cluster.brokers[number])
        start(cluster, 1, 2)
        cluster.wait_unlisted(3)
        start(cluster, 3)
        assert end_offset(cluster) == 4


def roll_back_in_place(broker):
    """Keeps the files that have not changed, as rsync does."""
    for path in broker.data_dirs[0].iterdir():
        if path.is_dir():
            shutil.rmtree(path)
    overwrite(broker, ignore=shutil.ignore_patterns("meta.properties"))


@pytest.mark.parametrize("is_other_late", [False, True])
def test_a_volume_that_was_reverted_in_place_leads_only_without_another_replica(is_other_late):
    with Cluster(3, {**SETTINGS, "ottla.unclean.recovery.timeout.ms": 300 if is_other_late else 600_000}) as cluster:
        create(cluster, [1, 2])
        write(cluster, 10)
        take_snapshot(cluster.brokers[1])
        write(cluster, 10)
        kill_all(cluster)
        roll_back_in_place(cluster.brokers[1])
        start(cluster, 1, 3)
        cluster.wait_unlisted(2)
        eventually(lambda: cluster.leader("t") == (1 if is_other_late else -1))
        start(cluster, 2)
        eventually(lambda: cluster.is_whole("t"), 60)
        aside = [path.read_bytes() for path in cluster.brokers[2].data_dirs[0].glob("t-0.*-stray/*.log")]
        offsets = [batch.base_offset for data in aside for batch in batches.parse(data)]
        assert [*range(end_offset(cluster)), *offsets] == list(range(20))
        assert bool(aside) == is_other_late


def test_a_replica_that_stopped_cleanly_leads_alone_after_a_reboot(cluster):
    create(cluster, [1, 2])
    write(cluster, 5)
    kill(cluster, 2)
    cluster.brokers[1].stop()
    simulate_reboot(cluster.brokers[1])
    start(cluster, 1)
    assert cluster.partitions("t", 1)[0]["LeaderId"] == 1
    assert end_offset(cluster) == 5


def test_after_a_full_restart_a_missing_broker_takes_no_partition_with_it(cluster):
    for topic, replicas in {"t": [1, 2, 3], "u": [3, 1]}.items():
        create(cluster, replicas, {MINIMUM: 1}, topic)
        write(cluster, 5, topic)
    kill_all(cluster)
    start(cluster, 1, 2)
    cluster.wait_unlisted(3)
    assert [write(cluster, topic=topic) for topic in "tu"] == [6, 6]


def test_replicas_that_lose_power_together_are_compared_although_the_quorum_survives():
    with Cluster(5, SETTINGS) as cluster:
        first, last = replicas = [number for number in cluster.brokers if number != cluster.controller()][:2]
        create(cluster, replicas, {MINIMUM: 1})
        write(cluster, 20)
        witness = cluster.controller()
        cluster.brokers[last].signal(signal.SIGSTOP)
        for number in replicas:
            cluster.brokers[number].kill()
            simulate_reboot(cluster.brokers[number])
            eventually(lambda number=number: number not in cluster.sees(witness), 30)
        cluster.brokers[last].lose_flush_journal()
        os.truncate(cluster.brokers[last].segments("t")[0], 1000)
        start(cluster, last)
        with cluster.brokers[last].wire() as wire:
            (row,) = wire.call("DescribeTopicPartitions", Topics=[{"Name": "t"}])["Topics"][0]["Partitions"]
        assert (row["LeaderId"], row["EligibleLeaderReplicas"], row["LastKnownElr"]) == (-1, [first], [last])
        start(cluster, first)
        assert end_offset(cluster) == 20


@pytest.mark.parametrize("cause", ["added again", "rolled back"])
def test_a_deleted_key_does_not_return_with_an_old_log(cluster, cause):
    def put(key, value):
        on_leader(cluster, lambda wire: produce(wire, "t", batches.batch([(key, value)])))

    def is_forgotten(number):
        return not any(b"deleted key" in path.read_bytes() for path in cluster.brokers[number].segments("t"))

    create(cluster, [3, 1, 2], COMPACT_SOON)
    put(b"deleted key", b"old")
    take_snapshot(cluster.brokers[3])
    if cause == "added again":
        kill(cluster, 3)
        reassign(cluster, [1, 2])
    put(b"deleted key", None)
    eventually(lambda: put(b"other", b"new") or (is_forgotten(1) and is_forgotten(2)), 60)
    if cause == "added again":
        reassign(cluster, [3, 1, 2])
    else:
        kill(cluster, 3)
        roll_back(cluster.brokers[3])
    start(cluster, 3)
    elect(cluster, PREFERRED, 3)
    put(b"other", b"new")
    with Client(cluster.brokers[3].bootstrap) as client:
        assert set(client.read("t")) == {"new"}


def test_records_that_an_unclean_election_drops_are_set_aside(cluster):
    create(cluster, [1, 2], {MINIMUM: 1})
    write(cluster, 3)
    kill(cluster, 2)
    write(cluster, 4)
    former = cluster.brokers[1]
    former.kill()
    start(cluster, 2)
    elect(cluster, UNCLEAN, 2)
    start(cluster, 1)
    eventually(lambda: cluster.is_whole("t"), 60)
    assert end_offset(cluster) == 3
    (segment,) = former.data_dirs[0].glob("t-0.*-stray/*.log")
    assert [batch.base_offset for batch in batches.parse(segment.read_bytes())] == [3, 4, 5, 6]
    assert "committed records were set aside" in former.output()
    with urllib.request.urlopen(f"{former.http}/metrics") as response:
        assert "ottla_records_set_aside_total 4" in response.read().decode().splitlines()


@pytest.mark.parametrize(("minimum", "timeout_ms", "answer"), [(1, 30_000, "NONE"), (2, 200, "REQUEST_TIMED_OUT")])
def test_a_deletion_is_acknowledged_only_if_no_replica_that_missed_it_can_lead(cluster, minimum, timeout_ms, answer):
    create(cluster, [1, 2], {MINIMUM: minimum})
    write(cluster, 5)
    kill(cluster, 2)
    with cluster.brokers[1].wire() as wire:
        assert delete_records(wire, 3, timeout_ms) == answer
    start(cluster, 2)
    eventually(lambda: cluster.is_whole("t"), 60)
    kill(cluster, 1)
    assert on_leader(cluster, lambda wire: list_offset(wire, "t", -2))["Offset"] == 3
