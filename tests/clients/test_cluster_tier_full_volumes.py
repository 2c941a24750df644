"""A volume makes room only with records that the bucket has just confirmed, and does so before it is needed."""

import shutil
import signal
import time

import pytest

from harness import disks
from harness import partitions as at
from harness.brokers import Ottla
from harness.losses import elect_and_wait_for_round
from harness.tiers import EARLIEST_LOCAL, KEEPING, MARKS, UPLOADING, numbered
from harness.waiting import eventually

pytestmark = [*MARKS, pytest.mark.root]
SENT = numbered(0, 4, 500_000)


@pytest.fixture
def volume():
    with disks.small_disk(256) as folder:
        yield folder


@pytest.fixture
def cluster(volume, start_tiered, proxied):
    """Brokers 2 and 3 replicate `t`. Only broker 2, which has the volume, has the records on its disk."""

    def make(settings, node_id):
        return Ottla(settings, data_dirs=[volume] if node_id == 2 else None, node_id=node_id)

    started = start_tiered(proxied | UPLOADING, 3, make=make)
    started.topic("t", KEEPING | {"min.insync.replicas": 1}, on=[2])
    at.write(started, "t", SENT)
    started.wait_uploaded("t")
    started.move("t", [2, 3])
    return started


def first_local_offset(cluster):
    return int(cluster.brokers[2].segments("t")[0].stem)


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("absent", [[3], [1, 3]], ids=["without-leader", "without-quorum"])
def test_a_broker_that_was_paused_during_a_loss_makes_no_room(cluster, volume, bucket, role, absent):
    at.elect(cluster, "t", 2 if role == "leader" else 3)
    paused = cluster.brokers[2]
    paused.signal(signal.SIGSTOP)
    cluster.wait_unlisted(2)
    eventually(lambda: cluster.partitions("t", 3)[0]["LeaderId"] == 3)
    bucket.remove(bucket.names("/objects/")[0])
    cluster.wait_loss_recorded(3, "t", 0)
    disks.leave_free(volume, 22)
    for number in absent:
        cluster.brokers[number].signal(signal.SIGSTOP)
    paused.signal(signal.SIGCONT)
    # This is thirty rounds of local retention.
    time.sleep(3)
    for number in absent:
        cluster.brokers[number].signal(signal.SIGCONT)
    assert first_local_offset(cluster) == 0

    at.elect(cluster, "t", 2)
    eventually(lambda: first_local_offset(cluster) == len(SENT), 60)
    assert cluster.values("t") == SENT


@pytest.mark.parametrize(("outage", "leader"), [("failing", 2), ("holding", 3)])
def test_a_store_that_dies_with_its_objects_costs_no_record(cluster, volume, bucket, bucket_proxy, outage, leader):
    at.elect(cluster, "t", leader)
    with getattr(bucket_proxy, outage)():
        for name in bucket.names("/objects/"):
            bucket.remove(name)
        disks.leave_free(volume, 22)
        # This is long enough for the failure to count as lasting.
        time.sleep(13)
        assert first_local_offset(cluster) == 0
    at.elect(cluster, "t", 2)
    eventually(lambda: first_local_offset(cluster) == len(SENT), 60)
    assert cluster.values("t") == SENT


def test_a_moved_log_stays_on_a_nearly_full_volume_until_the_bucket_returns(cluster, volume, bucket, bucket_proxy):
    log_dir = cluster.brokers[2].partition_dir("t").parent
    elect_and_wait_for_round(cluster, 3, bucket.names)
    with bucket_proxy.failing():
        cluster.move("t", [3])
        eventually(lambda: list(log_dir.glob("t-0.*-moved")))
        disks.leave_free(volume, 22)
        eventually(lambda: "cannot be deleted yet" in cluster.brokers[2].output(10_000), 60)
        # The broker tries again within a quarter of the time that it has waited.
        time.sleep(6)
        assert len(list(log_dir.glob("t-0.*-moved"))) == 1
    eventually(lambda: not list(log_dir.glob("t-0.*-moved")), 60)


def test_the_oldest_segments_keep_a_third_of_the_volume_free(volume, start_tiered, bucket_dir):
    settings = bucket_dir.settings() | UPLOADING | {"ottla.tier.object.bytes": 2 << 20}
    cluster = start_tiered(settings, make=lambda own, node_id: Ottla(own, data_dirs=[volume], node_id=node_id))
    sent = numbered(0, 16, 500_000)
    # The older topic has only its active segment, which has to be closed first.
    for topic, segment_bytes in [("older", 1 << 30), ("newer", 1 << 20)]:
        cluster.topic(topic, KEEPING | {"segment.bytes": segment_bytes})
        at.write(cluster, topic, sent)
        cluster.wait_uploaded(topic)
    # A third is 85 MiB, so this takes the 8 MB of the older topic, and some of the newer one.
    disks.leave_free(volume, 75)
    eventually(lambda: shutil.disk_usage(volume).free >= (256 << 20) // 3, 60)
    cluster.wait_remote("older")
    assert 0 < cluster.offset("newer", EARLIEST_LOCAL) <= 8
    assert cluster.values("older") == cluster.values("newer") == sent
