"""Buckets that have lost more than the object that a reader has met."""

from urllib.parse import unquote

import pytest
from test_cluster_tier_last_copies import (
    change_a_record,
    count_keepers,
    find_damage,
    first_local_offsets,
    remove,
    run_local_retention,
    start_kept,
    start_partly_local,
    wait_repaired,
)

from harness import partitions as at
from harness.tiers import MARKS, numbered
from harness.transactions import code
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = MARKS


def assert_whole_in_bucket(cluster):
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    cluster.wait_healthy()
    assert cluster.values("t") == numbered(0, 9)


@pytest.mark.parametrize("lose", [remove, change_a_record])
@pytest.mark.parametrize(("met", "other"), [(2, 0), (0, 2), (0, 1)], ids=["earlier", "later", "next"])
def test_a_repair_includes_a_damaged_object_that_the_new_leader_has_not_heard_of(
    start_tiered, bucket_dir, lose, met, other
):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    objects = bucket_dir.files("/objects/")
    lose(objects[met])
    change_a_record(objects[other])
    find_damage(cluster, 3 * met, keeper_count=2)
    at.configure(cluster, "t", {"local.retention.ms": 200})
    at.elect(cluster, "t", 1)
    assert_whole_in_bucket(cluster)


@pytest.mark.parametrize("lose", [remove, change_a_record])
def test_a_loss_that_is_older_than_all_disks_has_the_objects_of_the_disks_checked(start_tiered, bucket_dir, lose):
    cluster = start_partly_local(start_tiered, bucket_dir.settings())
    oldest, *_, newest = bucket_dir.files("/objects/")
    content = oldest.read_bytes()
    lose(oldest)
    change_a_record(newest)
    cluster.wait_loss_recorded(1, "t", 0)
    wait_repaired(cluster.brokers[1])
    # The old loss does not stop the local retention for good.
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    cluster.wait_problem("offsets 0 to 2 cannot be read")
    oldest.write_bytes(content)
    assert_whole_in_bucket(cluster)


def test_deleting_the_reported_records_does_not_give_up_a_later_damaged_object(start_tiered, bucket_dir):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    first, _, last = bucket_dir.files("/objects/")
    change_a_record(first)
    change_a_record(last)
    manifests = bucket_dir.files("/manifests/")
    find_damage(cluster, 0, keeper_count=2)
    eventually(lambda: bucket_dir.files("/manifests/") != manifests)
    assert at.delete_records(cluster, "t", 3) == "NONE"
    cluster.wait_problem("offsets 6 to 8 cannot be read")
    run_local_retention(cluster)
    assert max(first_local_offsets(cluster)[:2]) <= 3
    at.elect(cluster, "t", 1)
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    assert cluster.values("t") == numbered(3, 9)
    cluster.wait_healthy()


def test_a_repair_begins_as_soon_as_uploads_are_enabled_again(start_tiered, bucket_dir):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    at.configure(cluster, "t", {"remote.log.copy.disable": "true"})
    remove(bucket_dir.files("/objects/")[1])
    find_damage(cluster, 3, keeper_count=2)
    at.elect(cluster, "t", 1)
    cluster.wait_problem("broker 1 has found damage of t-0 in the bucket: offsets 3 to 5")
    at.configure(cluster, "t", {"remote.log.copy.disable": "false"})
    assert_whole_in_bucket(cluster)


@pytest.mark.parametrize("are_keepers_down", [False, True], ids=["running", "down"])
def test_followers_keep_their_records_if_only_one_of_two_objects_is_put_back(
    start_tiered, bucket_dir, are_keepers_down
):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    first, _, last = bucket_dir.files("/objects/")
    content = last.read_bytes()
    change_a_record(first)
    change_a_record(last)
    find_damage(cluster, 6, keeper_count=2)
    if are_keepers_down:
        cluster.move("t", [3, 1])
        cluster.brokers[1].stop()
    last.write_bytes(content)
    cluster.wait_problem("offsets 0 to 2 cannot be read")
    if are_keepers_down:
        cluster.brokers[1].start()
        cluster.move("t", [3, 1, 2])
    run_local_retention(cluster)
    assert first_local_offsets(cluster)[0] == 0
    at.elect(cluster, "t", 1)
    assert_whole_in_bucket(cluster)


def test_replicas_keep_their_records_until_a_later_leader_has_finished_the_audit(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_kept(start_tiered, proxied)
    first, _, last = bucket.names("/objects/")
    bucket.damage(first)
    bucket.remove(last)
    find_damage(cluster, 6, keeper_count=2)
    with bucket_proxy.holding(lambda request: first in unquote(request.path)) as held:
        at.elect(cluster, "t", 1)
        eventually(lambda: held)
        cluster.wait_problem("the leader checks the objects below offset")
        run_local_retention(cluster)
        assert first_local_offsets(cluster) == [0, 0, 9]
        at.elect(cluster, "t", 2)
    assert_whole_in_bucket(cluster)


def wait_reported_by(cluster, leader, offsets):
    cluster.wait_problem(f"broker {leader} has found damage of t-0 in the bucket: offsets {offsets} cannot be read")


@pytest.mark.parametrize("held_step", ["audit", "manifest"])
def test_a_later_leader_reports_a_damaged_object_that_is_older_than_all_disks(
    start_tiered, bucket, proxied, bucket_proxy, held_step
):
    cluster = start_partly_local(start_tiered, proxied)
    oldest, *_, newest = bucket.names("/objects/")
    content = bucket.read(oldest)
    bucket.damage(oldest)

    def is_held(request):
        if held_step == "audit":
            return newest in unquote(request.path)
        return request.command == "PUT" and "/manifests/" in request.path

    with bucket_proxy.holding(is_held) as held:
        cluster.wait_loss_recorded(1, "t", 0)
        eventually(lambda: held and count_keepers(cluster, 3) == 2, 60, pause=0.3)
        at.elect(cluster, "t", 2)
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    wait_reported_by(cluster, 2, "0 to 2")
    bucket.write(oldest, content)
    assert_whole_in_bucket(cluster)


def test_a_leader_reports_a_loss_before_it_has_read_the_manifest(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    bucket.remove(bucket.names("/objects/")[1])
    find_damage(cluster, 3, keeper_count=2)
    with bucket_proxy.holding(lambda request: "manifests" in request.path):
        at.elect(cluster, "t", 1)
        cluster.wait_problem("broker 1 has found damage of t-0 in the bucket: the leader has yet to check a loss")
    assert_whole_in_bucket(cluster)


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


def test_no_other_object_is_downloaded_if_no_replica_has_kept_records(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_tiered(proxied, 3)
    cluster.topic("t", on=[1, 2, 3])
    at.write(cluster, "t", numbered(0, 9))
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9])
    first, *_, last = bucket.names("/objects/")
    content = bucket.read(first)
    bucket.remove(first)
    bucket_proxy.requests.clear()
    cluster.wait_loss_recorded(1, "t", 0)
    cluster.wait_problem("is missing")
    bucket.write(first, content)
    cluster.wait_healthy()
    assert [path for _, path in bucket_proxy.requests if last in unquote(path)] == []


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
