"""Each way in which a replica gives up records asks the bucket first.

The tests of `ottla_bucket::confirmation` have all kinds of loss, and the simulation crosses them with other faults.
"""

import shutil
import signal
from urllib.parse import unquote

import pytest

from harness import partitions as at
from harness.losses import (
    assert_whole_in_bucket,
    change_a_record,
    first_local_offsets,
    leave_behind,
    read_segments,
    remove,
    run_local_retention,
    start_kept,
    start_partly_local,
    wait_deleted,
    wait_set_aside,
)
from harness.tiers import KEEPING, LATEST, MARKS, UPLOADING, numbered
from harness.waiting import eventually

pytestmark = MARKS


@pytest.fixture
def kept(start_tiered, bucket_dir):
    return start_kept(start_tiered, bucket_dir.settings())


def write_uploaded(cluster, start, end):
    at.write(cluster, "t", numbered(start, end))
    cluster.wait_uploaded("t")


def test_followers_keep_records_whose_objects_have_changed_until_one_of_them_leads(kept, bucket_dir):
    for path in bucket_dir.files("/objects/")[:2]:
        change_a_record(path)
    run_local_retention(kept)
    kept.wait_problem("broker 1 has records that the bucket lacks, so make it the leader")
    kept.wait_problem("this replica keeps its records from offset 0 on")
    assert first_local_offsets(kept) == [0, 0, 9]
    at.elect(kept, "t", 1)
    assert_whole_in_bucket(kept)


def test_deleting_the_lost_records_ends_the_keeping(kept, bucket_dir):
    remove(bucket_dir.files("/objects/")[1])
    at.configure(kept, "t", {"local.retention.ms": 200})
    kept.wait_problem("broker 3 has found damage")
    assert at.delete_records(kept, "t", 6) == "NONE"
    eventually(lambda: first_local_offsets(kept) == [9, 9, 9])
    assert kept.values("t") == numbered(6, 9)
    kept.wait_healthy()


def test_no_replica_deletes_records_while_the_bucket_has_no_manifest(start_tiered, bucket_dir, tmp_path):
    cluster = start_partly_local(start_tiered, bucket_dir.settings())
    folder = bucket_dir.files("/manifests/")[0].parents[1]
    shutil.move(folder / "manifests", tmp_path / "saved")
    at.elect(cluster, "t", 2)
    cluster.wait_problem("broker 2 has found damage")
    run_local_retention(cluster)
    assert first_local_offsets(cluster) == [3, 3, 3]
    shutil.copytree(tmp_path / "saved", folder / "manifests", dirs_exist_ok=True)
    assert_whole_in_bucket(cluster)


def test_objects_that_cannot_be_confirmed_stay_on_the_disks(start_tiered, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    with bucket_proxy.intercepting(lambda request: "/objects/" in unquote(request.path) and 403):
        at.configure(cluster, "t", {"local.retention.ms": 200})
        cluster.wait_problem("tiered storage is blocked on broker 1")
        assert first_local_offsets(cluster) == [0, 0, 9]
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    cluster.wait_healthy()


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


def test_a_segment_without_remaining_records_needs_no_confirmation(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | UPLOADING | {"log.retention.check.interval.ms": 3_600_000}, 3)
    cluster.topic("t", KEEPING)
    write_uploaded(cluster, 0, 9)
    assert at.delete_records(cluster, "t", 9) == "NONE"
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9])


@pytest.mark.parametrize("lost", [1, 3], ids=["own", "later"])
def test_a_follower_that_skips_records_sets_its_log_aside_only_if_the_bucket_lacks_its_own(kept, bucket_dir, lost):
    folder = kept.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    leave_behind(kept, 1)
    change_a_record(bucket_dir.files("/objects/")[lost])
    kept.brokers[1].start()
    eventually(lambda: kept.is_whole("t"), 60)
    assert first_local_offsets(kept)[0] == 18
    strays = [read_segments(path) for path in folder.parent.glob("t-0.*-stray")]
    assert strays == ([kept_bytes] if lost == 1 else [])


@pytest.mark.parametrize("lost", [1, 3], ids=["own", "later"])
def test_a_moved_log_is_set_aside_only_if_the_bucket_lacks_its_own_records(kept, bucket_dir, lost):
    folder = kept.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    kept.move("t", [3, 1])
    leave_behind(kept, 1)
    change_a_record(bucket_dir.files("/objects/")[lost])
    kept.move("t", [3])
    kept.brokers[1].start()
    if lost == 1:
        assert wait_set_aside(folder) == kept_bytes
        kept.wait_problem("offsets 3 to 5 cannot be read")
    else:
        wait_deleted(folder)


def test_a_broker_that_has_missed_the_start_of_the_tiering_sets_its_log_aside(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | UPLOADING, 3)
    cluster.topic("t", {"remote.storage.enable": "false"}, on=[3, 2, 1])
    at.write(cluster, "t", numbered(0, 9))
    absent = cluster.brokers[1]
    folder = absent.partition_dir("t")
    kept_bytes = read_segments(folder)
    absent.stop()
    at.configure(cluster, "t", {"remote.storage.enable": "true"})
    eventually(lambda: first_local_offsets(cluster) == [0, 9, 9])
    remove(bucket_dir.files("/objects/")[1])
    cluster.move("t", [3, 2])
    absent.start()
    assert wait_set_aside(folder) == kept_bytes


@pytest.mark.parametrize("ending", ["confirmation", "deletion"])
def test_a_moved_log_outlasts_an_outage_of_the_bucket_and_a_restart(start_tiered, proxied, bucket_proxy, ending):
    cluster = start_tiered(proxied | UPLOADING, 3)
    cluster.topic("t", KEEPING | {"min.insync.replicas": 1}, on=[1])
    at.write(cluster, "t", numbered(0, 9))
    cluster.wait_uploaded("t")
    cluster.move("t", [1, 2])
    keeper = cluster.brokers[1]
    folder = keeper.partition_dir("t")
    kept_bytes = read_segments(folder)
    with bucket_proxy.holding(lambda request: "/topics/" in unquote(request.path)):
        cluster.move("t", [2])
        eventually(lambda: not folder.exists())
        keeper.kill()
        keeper.start()
        eventually(lambda: "cannot be deleted yet" in keeper.output(10_000), 60)
        [moved] = folder.parent.glob("t-0.*-moved")
        assert read_segments(moved) == kept_bytes
        if ending == "deletion":
            cluster.run("topic delete t --yes")
            wait_deleted(folder)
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
        change_a_record(bucket_dir.files("/objects/")[0])
    keeper.start()
    at.elect(cluster, "t", 1, at.UNCLEAN)
    eventually(lambda: cluster.offset("t", LATEST) == 12, 60)
    strays = [read_segments(path) for path in folder.parent.glob("t-0.*-stray")]
    assert strays == ([kept_bytes] if is_lost else [])


@pytest.mark.parametrize("killed", [3, 1], ids=["leader", "follower"])
def test_a_follower_that_is_interrupted_sets_its_log_aside_once(start_tiered, bucket, proxied, bucket_proxy, killed):
    cluster = start_kept(start_tiered, proxied)
    folder = cluster.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    cluster.move("t", [3, 1])
    leave_behind(cluster, 1)
    bucket.remove(bucket.names("/objects/")[1])
    leader = cluster.brokers[3]
    with bucket_proxy.holding(lambda request: request.command == "GET" and "/manifests/" in request.path) as held:
        cluster.brokers[1].start()
        eventually(lambda: held)
        leader.signal(signal.SIGSTOP)
    # The follower has copied its log, and waits for the leader's next answer.
    eventually(lambda: list(folder.parent.glob("t-0.*/*.log")))
    cluster.brokers[killed].kill()
    if killed == 1:
        leader.signal(signal.SIGCONT)
    cluster.brokers[killed].start()
    eventually(lambda: cluster.is_whole("t"), 60)
    assert wait_set_aside(folder) == kept_bytes


def test_a_follower_keeps_no_deleted_records_that_the_manifest_still_lists(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    bucket.remove(bucket.names("/objects/")[1])
    leave_behind(cluster, 1)
    follower = cluster.brokers[1]
    with bucket_proxy.holding(lambda request: request.command == "PUT" and "/manifests/" in request.path):
        assert at.delete_records(cluster, "t", 6) == "NONE"
        follower.start()
        eventually(lambda: cluster.is_whole("t"), 60)
    assert list(follower.partition_dir("t").parent.glob("*-stray")) == []
    assert cluster.values("t") == numbered(6, 18)


def test_no_replica_deletes_records_before_a_new_leader_has_read_the_manifest(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_tiered(proxied | UPLOADING, 3)
    cluster.topic("t", KEEPING, on=[1, 2, 3])
    at.write(cluster, "t", numbered(0, 9))
    cluster.wait_uploaded("t")
    latest = max(bucket.names("/manifests/"))
    folder = latest.split("/manifests/")[0]
    bucket.remove(latest)
    with bucket_proxy.holding(lambda request: folder in unquote(request.path)):
        at.elect(cluster, "t", 2)
        run_local_retention(cluster)
        assert first_local_offsets(cluster) == [0, 0, 0]
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()


def test_a_takeover_of_an_emptied_bucket_deletes_nothing_before_it_is_uploaded_again(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_tiered(proxied | UPLOADING, 3)
    cluster.topic("t", KEEPING)
    at.write(cluster, "t", numbered(0, 9))
    cluster.wait_uploaded("t")
    [folder] = {name.split("/objects/")[0] for name in bucket.names("/objects/")}
    for name in bucket.names():
        bucket.remove(name)
    cluster.wait_problem("the bucket lacks this cluster's objects")
    at.configure(cluster, "t", {"local.retention.ms": 200})
    with bucket_proxy.holding(lambda request: request.command == "PUT" and f"{folder}/manifests" in request.path):
        cluster.run("cluster take-over --execute --force")
        run_local_retention(cluster)
        assert first_local_offsets(cluster) == [0, 0, 0]
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()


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
