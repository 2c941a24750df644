"""A nearly full volume makes room during an outage of the bucket, but not while its broker may have missed a loss."""

import signal
import time

import pytest
from test_cluster_tier_last_copies import elect_and_wait_for_round

from harness import disks
from harness import partitions as at
from harness.brokers import Ottla
from harness.tiers import KEEPING, MARKS, UPLOADING, numbered, wait_for_backups
from harness.waiting import eventually

pytestmark = [*MARKS, pytest.mark.root]
SENT = numbered(0, 4, 500_000)
# A failure of the bucket counts as an outage after this time.
OUTAGE_SECONDS = 10
# A broker then checks the bucket only once a minute, unless its volume is nearly full.
RARE_ROUNDS = pytest.mark.parametrize("round_ms", [3_600_000])


@pytest.fixture
def volume():
    with disks.small_disk(256) as folder:
        yield folder


@pytest.fixture
def round_ms():
    return 100


@pytest.fixture
def cluster(volume, start_tiered, proxied, round_ms):
    """Brokers 2 and 3 replicate `t`. Only broker 2, which has the volume, has the records on its disk."""

    def make(settings, node_id):
        return Ottla(settings, data_dirs=[volume] if node_id == 2 else None, node_id=node_id)

    started = start_tiered(proxied | UPLOADING | {"remote.log.manager.task.interval.ms": round_ms}, 3, make=make)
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


def test_a_short_failure_is_no_outage(cluster, volume, bucket, bucket_proxy):
    with bucket_proxy.failing(403):
        bucket.remove(bucket.names("/objects/")[0])
        disks.leave_free(volume, 22)
        # This is thirty rounds of local retention.
        time.sleep(3)
    eventually(lambda: first_local_offset(cluster) == len(SENT), 60)
    assert cluster.values("t") == SENT


def restart(cluster, number):
    cluster.brokers[number].stop()
    cluster.brokers[number].start()
    eventually(lambda: cluster.is_whole("t"), 60)


@pytest.mark.parametrize("leader", [2, 3])
@pytest.mark.parametrize("restarted", [[2], [3, 2]], ids=["one", "rolling"])
def test_a_broker_that_starts_during_an_outage_makes_room(cluster, volume, bucket_proxy, restarted, leader):
    with bucket_proxy.failing():
        for number in restarted:
            restart(cluster, number)
        at.elect(cluster, "t", leader)
        disks.leave_free(volume, 22)
        eventually(lambda: first_local_offset(cluster) == len(SENT), 60)
    eventually(lambda: cluster.values("t") == SENT, 60)


def delete_bucket(cluster, bucket):
    bucket.delete()
    cluster.wait_problem("this follower keeps its records")


def add_later_owner(cluster, bucket):
    [first] = bucket.names("/owners/")
    bucket.write(first[:-1] + "2", bucket.read(first))
    for broker in cluster.brokers.values():
        eventually(lambda broker=broker: "the bucket is only read" in broker.output(10_000), 60)


@pytest.mark.parametrize("lose", [delete_bucket, add_later_owner])
def test_a_start_during_an_outage_does_not_hide_that_the_bucket_was_lost(cluster, volume, bucket, bucket_proxy, lose):
    elect_and_wait_for_round(cluster, 3, bucket.names)
    wait_for_backups(bucket.names)
    lose(cluster, bucket)
    with bucket_proxy.failing(403):
        restart(cluster, 2)
        disks.leave_free(volume, 22)
        time.sleep(OUTAGE_SECONDS + 3)
        assert first_local_offset(cluster) == 0


@RARE_ROUNDS
def test_a_nearly_full_volume_does_not_wait_for_the_next_periodic_check(cluster, volume, bucket_proxy):
    with bucket_proxy.failing():
        disks.leave_free(volume, 22)
        eventually(lambda: first_local_offset(cluster) == len(SENT), 30)


def test_a_nearly_full_volume_does_not_wait_for_a_check_that_hangs(cluster, volume, bucket_proxy):
    with bucket_proxy.holding():
        disks.leave_free(volume, 22)
        eventually(lambda: first_local_offset(cluster) == len(SENT), 60)


def delete_between_checks(bucket):
    wait_for_backups(bucket.names)
    bucket.delete()


@RARE_ROUNDS
def test_a_broker_checks_the_bucket_before_it_makes_room(cluster, volume, bucket):
    delete_between_checks(bucket)
    disks.leave_free(volume, 22)
    eventually(lambda: "the bucket does not exist" in cluster.brokers[2].output(10_000), 60)
    assert first_local_offset(cluster) == 0


@RARE_ROUNDS
def test_a_broker_checks_the_bucket_before_it_deletes_a_moved_log(cluster, volume, bucket):
    log_dir = cluster.brokers[2].partition_dir("t").parent
    elect_and_wait_for_round(cluster, 3, bucket.names)
    delete_between_checks(bucket)
    cluster.move("t", [3])
    eventually(lambda: list(log_dir.glob("t-0.*-moved")))
    disks.leave_free(volume, 22)
    # In an outage, the broker would ask the leader again within a quarter of the time that it has waited.
    time.sleep(OUTAGE_SECONDS + 6)
    assert "cannot be deleted yet" in cluster.brokers[2].output(10_000)
    assert len(list(log_dir.glob("t-0.*-moved"))) == 1
