"""A nearly full volume makes room during an outage of the bucket, but not while its broker may have missed a loss."""

import signal
import time

import pytest

from harness import disks
from harness import partitions as at
from harness.brokers import Ottla
from harness.tiers import KEEPING, MARKS, UPLOADING, numbered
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


@pytest.mark.parametrize("leader", [2, 3])
def test_a_change_of_leader_during_an_outage_does_not_keep_a_volume_full(cluster, volume, bucket_proxy, leader):
    at.elect(cluster, "t", 3 if leader == 2 else 2)
    with bucket_proxy.failing():
        at.elect(cluster, "t", leader)
        disks.leave_free(volume, 22)
        eventually(lambda: first_local_offset(cluster) == len(SENT), 60)
    assert cluster.values("t") == SENT
