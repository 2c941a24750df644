"""A bucket that is gone, may be gone, or has gone back in time leaves the last copies on the disks."""

import time

import pytest

from harness import disks
from harness import partitions as at
from harness.brokers import Ottla
from harness.losses import first_local_offsets, start_kept
from harness.mirror import metric
from harness.tiers import KEEPING, MARKS, UPLOADING, numbered, wait_for_backups
from harness.waiting import eventually

pytestmark = MARKS
SENT = numbered(0, 4, 500_000)


def start_uploaded(start_tiered, settings, **options):
    """The bucket and all three brokers have all records."""
    cluster = start_tiered(settings | UPLOADING, 3, **options)
    cluster.topic("t", KEEPING, on=[1, 2, 3])
    at.write(cluster, "t", SENT)
    cluster.wait_uploaded("t")
    return cluster


def wait_noticed(cluster, cause):
    for broker in cluster.brokers.values():
        eventually(lambda broker=broker: cause in broker.output(10_000), 60)


def delete_unseen(cluster, bucket, bucket_proxy):
    """Returns the objects. No broker sees the bucket while it is empty."""
    wait_for_backups(bucket.names)
    with bucket_proxy.failing():
        wait_noticed(cluster, "cannot use the bucket")
        saved = {name: bucket.read(name) for name in bucket.names()}
        bucket.delete()
    return saved


def put_back(bucket, bucket_proxy, saved):
    with bucket_proxy.failing():
        bucket.create()
        for name, content in saved.items():
            bucket.write(name, content)


def assert_kept_beyond_the_local_limit(cluster):
    at.configure(cluster, "t", {"local.retention.ms": 200})
    # This is twenty rounds of local retention.
    time.sleep(2)
    assert first_local_offsets(cluster) == [0, 0, 0]
    assert cluster.values("t") == SENT


def wait_only_in_bucket(cluster):
    eventually(lambda: first_local_offsets(cluster) == [len(SENT)] * 3, 60)
    assert cluster.values("t") == SENT
    cluster.wait_healthy()


@pytest.mark.root
def test_a_deleted_bucket_is_filled_again_from_the_disks(start_tiered, bucket, proxied, bucket_proxy):
    with disks.small_disk(256) as volume:

        def make(settings, node_id):
            return Ottla(settings, data_dirs=[volume] if node_id == 2 else None, node_id=node_id)

        cluster = start_uploaded(start_tiered, proxied, make=make)
        delete_unseen(cluster, bucket, bucket_proxy)
        cluster.wait_problem("the bucket does not exist")
        disks.leave_free(volume, 22)
        assert_kept_beyond_the_local_limit(cluster)

        bucket.create()
        cluster.wait_problem("the bucket lacks this cluster's objects")
        cluster.run("cluster take-over --execute --force")
        wait_only_in_bucket(cluster)


def test_a_deleted_bucket_can_be_put_back(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_uploaded(start_tiered, proxied)
    saved = delete_unseen(cluster, bucket, bucket_proxy)
    cluster.wait_problem("the bucket does not exist")
    assert_kept_beyond_the_local_limit(cluster)
    put_back(bucket, bucket_proxy, saved)
    wait_only_in_bucket(cluster)


def test_a_log_that_is_moved_while_the_bucket_is_gone_waits_for_it(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    log_dir = cluster.brokers[1].partition_dir("t").parent
    saved = delete_unseen(cluster, bucket, bucket_proxy)
    cluster.wait_problem("the bucket does not exist")
    cluster.move("t", [3, 2])
    eventually(lambda: "has confirmed the records of t-0" in cluster.brokers[1].output(10_000), 60)
    assert len(list(log_dir.glob("t-0.*-moved"))) == 1
    put_back(bucket, bucket_proxy, saved)
    eventually(lambda: not list(log_dir.glob("t-0.*-moved")), 60)
    assert list(log_dir.glob("*-stray")) == []


def test_the_size_in_an_emptied_bucket_follows_the_new_uploads(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_uploaded(start_tiered, proxied)
    for _ in range(10):
        at.write(cluster, "t", "a")
        cluster.wait_uploaded("t")
    delete_unseen(cluster, bucket, bucket_proxy)
    bucket.create()
    cluster.wait_problem("the bucket lacks this cluster's objects")
    cluster.run("cluster take-over --execute --force")
    at.write(cluster, "t", SENT[:1])
    eventually(lambda: metric(cluster, "ottla_tier_remote_bytes") == cluster.local_bytes(1, "t"), 60)


@pytest.mark.parametrize("status", [403, 503])
def test_the_local_limits_wait_for_the_end_of_an_outage(start_tiered, proxied, bucket_proxy, status):
    cluster = start_uploaded(start_tiered, proxied)
    with bucket_proxy.failing(status):
        wait_noticed(cluster, "cannot use the bucket")
        assert_kept_beyond_the_local_limit(cluster)
    wait_only_in_bucket(cluster)


@pytest.mark.parametrize("leader", [1, 2], ids=["same-leader", "new-leader"])
def test_a_bucket_that_returns_in_an_older_state_is_repaired(start_tiered, bucket, proxied, bucket_proxy, leader):
    cluster = start_uploaded(start_tiered, proxied)
    wait_for_backups(bucket.names)
    older = {name: bucket.read(name) for name in bucket.names("/topics/") + bucket.names("/owners/")}
    # Only the name of a checkpoint counts, and a newer one can replace it before it is read.
    older |= {min(bucket.names("/checkpoints/")): b""}
    later = numbered(4, 8, 500_000)
    at.write(cluster, "t", later)
    cluster.wait_uploaded("t")
    wait_for_backups(bucket.names)
    with bucket_proxy.failing():
        wait_noticed(cluster, "cannot use the bucket")
        for name in bucket.names():
            bucket.remove(name)
        for name, content in older.items():
            bucket.write(name, content)
        at.elect(cluster, "t", leader)
        at.configure(cluster, "t", {"local.retention.ms": 200})
    cluster.wait_problem("the bucket has gone back in time")
    eventually(lambda: first_local_offsets(cluster) == [8, 8, 8], 60)
    assert cluster.values("t") == SENT + later
    cluster.wait_healthy()
    eventually(lambda: bucket.names("/backups/metadata/"))
