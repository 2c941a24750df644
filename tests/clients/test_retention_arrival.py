"""Retention counts from the arrival of records with old timestamps, and no copy of them restarts that time."""

import time

import pytest

from harness import partitions as at
from harness.cluster import Cluster
from harness.mirror import offset_range
from harness.standby import OLD
from harness.tiers import EARLIEST, UPLOADING, wait_for_backups
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Kafka counts only timestamps"), pytest.mark.own_security("uses plaintext")]

CHECKS = {"log.retention.check.interval.ms": 100}


def wait_for_retention(cluster, *on):
    """Waits for two passes on the broker of a new topic, which has Kafka's rule."""
    assignments = [{"PartitionIndex": 0, "BrokerIds": list(on or [1])}]
    cluster.create("witness", -1, -1, {"ottla.retention.arrival.enable": "false"}, assignments=assignments)
    for count in (1, 2):
        at.write(cluster, "witness", "w", timestamps=OLD)
        eventually(lambda count=count: offset_range(cluster, "witness") == (count, count))


def backfill(cluster):
    """Returns a time after the arrival, but well before that of any later copy."""
    at.write(cluster, "t", "ab", timestamps=OLD)
    arrived = time.time()
    time.sleep(1)
    return arrived


def arrivals(broker):
    return [int(path.suffix[1:]) / 1000 for path in broker.partition_dir("t").glob(".ottla_arrival.*")]


def assert_expires_with_a_short_retention(cluster):
    assert at.text(cluster, "t") == "ab"
    assert at.configure(cluster, "t", {"retention.ms": 1000}) == "NONE"
    eventually(lambda: offset_range(cluster, "t") == (2, 2))


def test_a_backfill_keeps_its_arrival_through_a_move_and_a_restart():
    with Cluster(3, CHECKS) as cluster:
        cluster.create("t", -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": [1]}])
        arrived = backfill(cluster)
        with cluster.anyone() as wire:
            topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": [2, 3]}]}]
            wire.call("AlterPartitionReassignments", Topics=topics)
        eventually(lambda: cluster.partitions("t")[0]["ReplicaNodes"] == [2, 3], 60)
        cluster.brokers[2].kill()
        cluster.brokers[2].restart()
        at.elect(cluster, "t", 2)
        wait_for_retention(cluster, 2)
        assert all(max(arrivals(cluster.brokers[number])) <= arrived for number in (2, 3))
        assert_expires_with_a_short_retention(cluster)
        # The follower of an idle partition frees its space too.
        eventually(lambda: [path.stat().st_size for path in cluster.brokers[3].segments("t")] == [0])


def test_a_promoted_copy_counts_from_the_arrival_at_its_source(start_source, start_mirror):
    source = start_source()
    source.create("t")
    arrived = backfill(source)
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    mirror.promote("t")
    wait_for_retention(mirror.target)
    assert max(arrivals(mirror.target.brokers[1])) <= arrived
    assert_expires_with_a_short_retention(mirror.target)


def test_the_bucket_keeps_a_backfill_through_a_restore(start_tiered, bucket_dir):
    def wait_for_expiry(cluster):
        cluster.topic("witness", {"ottla.retention.arrival.enable": "false", "retention.ms": 60_000})
        for count in (1, 2):
            at.write(cluster, "witness", "w", timestamps=OLD)
            eventually(lambda count=count: cluster.offset("witness", EARLIEST) == count, 60)

    settings = bucket_dir.settings() | UPLOADING | {"ottla.tier.collection.interval.ms": 500}
    old = start_tiered(settings)
    old.topic("t")
    old.write_remote("t", "ab", timestamps=OLD)
    wait_for_backups(bucket_dir.files)
    old.brokers[1].kill()
    new = start_tiered(settings | {"ottla.tier.restore.pending": "true"})
    eventually(lambda: new.run("cluster restore --execute --take-over"), 120, pause=1)
    new.wait_healthy()
    new.run("config delete brokers ottla.cleanup.paused")
    wait_for_expiry(new)
    assert_expires_with_a_short_retention(new)
