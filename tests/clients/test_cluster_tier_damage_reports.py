"""Damage in the bucket reaches the leader and the health check, and stays there until it has ended."""

from harness import partitions as at
from harness.losses import assert_whole_in_bucket, change_a_record, first_local_offsets, remove, start_kept
from harness.tiers import MARKS
from harness.transactions import code
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = MARKS


def test_a_repair_begins_as_soon_as_uploads_are_enabled_again(start_tiered, bucket_dir):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    at.configure(cluster, "t", {"remote.log.copy.disable": "true"})
    remove(bucket_dir.files("/objects/")[1])
    cluster.wait_loss_recorded(3, "t", 3)
    cluster.wait_problem("so make it the leader")
    at.elect(cluster, "t", 1)
    cluster.wait_problem("broker 1 has found damage of t-0 in the bucket: offsets 3 to 5")
    at.configure(cluster, "t", {"remote.log.copy.disable": "false"})
    cluster.wait_healthy()
    assert_whole_in_bucket(cluster)


def test_the_leader_repairs_what_a_reader_has_missed_at_a_follower(start_tiered, bucket_dir):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    at.elect(cluster, "t", 1)
    change_a_record(bucket_dir.files("/objects/")[1])
    cluster.wait_loss_recorded(3, "t", 3)
    eventually(lambda: "were uploaded again" in cluster.brokers[1].output(10_000))
    cluster.wait_healthy()


def wait_reported_by(cluster, leader, offsets):
    cluster.wait_problem(f"broker {leader} has found damage of t-0 in the bucket: offsets {offsets} cannot be read")


def meet_damage(cluster, bucket_dir, offset):
    """Reads from broker 1, until it reports the damage and has written a manifest."""
    manifests = set(bucket_dir.files("/manifests/"))
    with cluster.brokers[1].wire() as wire:
        eventually(lambda: code(fetch(wire, "t", offset)) == "KAFKA_STORAGE_ERROR")
    wait_reported_by(cluster, 1, f"{offset} to {offset}")
    eventually(lambda: set(bucket_dir.files("/manifests/")) - manifests)


def test_a_missing_object_that_is_put_back_damaged_is_still_reported(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | {"ottla.tier.collection.interval.ms": 500})
    cluster.topic("t")
    cluster.write_remote("t", "a")
    [path] = bucket_dir.files("/objects/")
    content = path.read_bytes()
    path.unlink()
    cluster.wait_problem("is missing")
    path.write_bytes(content[:-1])
    eventually(lambda: "is missing" not in cluster.problems())
    wait_reported_by(cluster, 1, "0 to 0")
    path.write_bytes(content)
    cluster.wait_healthy()


def test_a_later_leader_reports_each_damaged_object_that_a_reader_has_met(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings(), 3)
    cluster.topic("t", on=[1, 2, 3])
    for record in "abc":
        cluster.write_remote("t", record)
    eventually(lambda: first_local_offsets(cluster) == [3, 3, 3])
    contents = {path: path.read_bytes() for path in bucket_dir.files("/objects/")}
    for path, content in contents.items():
        path.write_bytes(content[:-1])
    for offset in (2, 1, 0):
        meet_damage(cluster, bucket_dir, offset)
    for offset, path in reversed(list(enumerate(contents))):
        at.elect(cluster, "t", 2 + offset % 2)
        wait_reported_by(cluster, 2 + offset % 2, f"{offset} to {offset}")
        path.write_bytes(contents[path])
    cluster.wait_healthy()


def test_the_health_check_counts_the_damaged_partitions_that_it_does_not_name(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings())
    cluster.topic("t", partitions=12)
    for partition in range(12):
        at.write(cluster, "t", "a", partition)
    for partition in range(12):
        cluster.wait_remote("t", partition)
    for path in bucket_dir.files("/objects/"):
        path.unlink()
    with cluster.anyone() as wire:
        for partition in range(12):
            fetch(wire, "t", 0, partition, max_wait_ms=0)
    problems = cluster.wait_problem("damage of further partitions in the bucket: 2 more")
    assert problems.count("has found damage of t-") == 10
