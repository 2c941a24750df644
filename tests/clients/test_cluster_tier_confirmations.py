"""No replica gives up records before it has seen that the bucket still has them, even if nobody has reported a loss."""

import re
from urllib.parse import unquote

import pytest
from test_cluster_tier_last_copies import (
    first_local_offsets,
    leave_behind,
    read_segments,
    remove,
    run_local_retention,
    start_kept,
    wait_deleted,
    wait_set_aside,
)

from harness import partitions as at
from harness.tiers import KEEPING, LATEST, MARKS, UPLOADING, numbered
from harness.waiting import eventually

pytestmark = MARKS


def write_uploaded(cluster, start, end):
    at.write(cluster, "t", numbered(start, end))
    cluster.wait_uploaded("t")


@pytest.mark.parametrize("later", [0, 3], ids=["idle", "busy"])
def test_a_rollback_that_no_checkpoint_shows_is_repaired(start_tiered, bucket_dir, later):
    cluster = start_tiered(bucket_dir.settings() | UPLOADING, 3)
    cluster.topic("t", KEEPING)
    write_uploaded(cluster, 0, 3)
    folder = bucket_dir.files("/manifests/")[0].parents[1]
    older = set(bucket_dir.files(str(folder)))
    write_uploaded(cluster, 3, 9)
    for path in set(bucket_dir.files(str(folder))) - older:
        path.unlink()
    if later:
        # The next manifest lists the lost objects again.
        write_uploaded(cluster, 9, 9 + later)
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9 + later] * 3, 60)
    at.elect_next(cluster, "t")
    eventually(lambda: cluster.values("t") == numbered(0, 9 + later), 60)
    cluster.wait_healthy()


def test_followers_find_a_loss_that_nobody_reads(start_tiered, bucket_dir):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    remove(bucket_dir.files("/objects/")[1])
    run_local_retention(cluster)
    cluster.wait_problem("broker 3 has found damage")
    assert first_local_offsets(cluster) == [0, 0, 9]
    at.elect(cluster, "t", 1)
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    assert cluster.values("t") == numbered(0, 9)


def test_objects_that_cannot_be_confirmed_stay_on_the_disks(start_tiered, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    with bucket_proxy.intercepting(lambda request: "/objects/" in unquote(request.path) and 403):
        at.configure(cluster, "t", {"local.retention.ms": 200})
        cluster.wait_problem("tiered storage is blocked on broker 1")
        assert first_local_offsets(cluster) == [0, 0, 9]
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    cluster.wait_healthy()


def test_a_returning_follower_finds_a_loss_that_nobody_has_reported(start_tiered, bucket_dir):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    folder = cluster.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    leave_behind(cluster, 1)
    eventually(lambda: first_local_offsets(cluster) == [0, 18, 18])
    remove(bucket_dir.files("/objects/")[1])
    cluster.brokers[1].start()
    eventually(lambda: cluster.is_whole("t"), 60)
    cluster.wait_problem("broker 3 has found damage")
    # If the report reaches the leader first, the follower keeps its log and catches up.
    strays = list(folder.parent.glob("t-0.*-stray"))
    assert any(read_segments(path).startswith(kept_bytes) for path in [folder, *strays])


@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "intact"])
def test_a_moved_log_finds_a_loss_that_nobody_has_reported(start_tiered, bucket_dir, is_lost):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    folder = cluster.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    if is_lost:
        remove(bucket_dir.files("/objects/")[1])
    cluster.move("t", [3])
    if is_lost:
        assert wait_set_aside(folder) == kept_bytes
    else:
        wait_deleted(folder)


@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "intact"])
def test_an_unclean_leader_finds_a_loss_that_nobody_has_reported(start_tiered, bucket_dir, is_lost):
    cluster = start_kept(start_tiered, bucket_dir.settings())
    keeper = cluster.brokers[1]
    folder = keeper.partition_dir("t")
    kept_bytes = read_segments(folder)
    cluster.move("t", [3, 1])
    keeper.stop()
    write_uploaded(cluster, 9, 12)
    cluster.brokers[3].kill()
    if is_lost:
        remove(bucket_dir.files("/objects/")[0])
    keeper.start()
    at.elect(cluster, "t", 1, at.UNCLEAN)
    eventually(lambda: cluster.offset("t", LATEST) == 12, 60)
    strays = [read_segments(path) for path in folder.parent.glob("t-0.*-stray")]
    assert strays == ([kept_bytes] if is_lost else [])


def test_a_segment_without_remaining_records_needs_no_confirmation(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | UPLOADING | {"log.retention.check.interval.ms": 3_600_000}, 3)
    cluster.topic("t", KEEPING)
    write_uploaded(cluster, 0, 9)
    assert at.delete_records(cluster, "t", 9) == "NONE"
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9])


def asks_for_one_byte(request):
    return re.fullmatch(r"bytes=(\d+)-\1", request.headers.get("Range", ""))


def test_a_moved_log_is_kept_for_damage_that_is_reported_during_its_confirmation(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_kept(start_tiered, proxied)
    folder = cluster.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    bucket.damage(bucket.names("/objects/")[0])
    with bucket_proxy.holding(asks_for_one_byte) as held:
        cluster.move("t", [2, 3])
        eventually(lambda: held)
        cluster.wait_loss_recorded(3, "t", 0)
    assert wait_set_aside(folder) == kept_bytes


@pytest.mark.parametrize("kept_share", [0, 0.5], ids=["empty", "half"])
@pytest.mark.parametrize("store", ["directory", "s3"])
def test_an_object_that_was_cut_short_is_repaired(start_tiered, bucket, bucket_dir, store, kept_share):
    cluster = start_tiered((bucket if store == "s3" else bucket_dir).settings() | UPLOADING, 1)
    cluster.topic("t", KEEPING)
    write_uploaded(cluster, 0, 9)

    def cut(content):
        return content[: int(len(content) * kept_share)]

    if store == "s3":
        name = bucket.names("/objects/")[0]
        bucket.write(name, cut(bucket.read(name)))
    else:
        path = bucket_dir.files("/objects/")[0]
        path.write_bytes(cut(path.read_bytes()))
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9], 60)
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()
