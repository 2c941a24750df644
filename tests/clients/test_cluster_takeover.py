"""Clusters whose bucket has records that they lack. Only a forced takeover gives those up."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import unquote

import pytest

from harness import partitions as at
from harness import recovery
from harness.tiers import EARLIEST, EARLIEST_LOCAL, MARKS, wait_for_backups
from harness.transactions import code
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = MARKS


def go_back(cluster, bucket, folder, deleted=0):
    """Leaves a stopped broker that has the records "ab", and a bucket with "abcde" from the offset `deleted` on."""
    broker = cluster.brokers[1]
    cluster.topic("t")
    cluster.write_remote("t", "ab")
    broker.stop()
    shutil.copytree(broker.data_dirs[0], folder / "snapshot")
    broker.restart()
    cluster.write_remote("t", "cde")
    if deleted:
        first = bucket.files("/objects/")[0]
        assert at.delete_records(cluster, "t", deleted) == "NONE"
        eventually(lambda: not first.exists())
    wait_for_backups(bucket.files)
    broker.stop()
    recovery.restore(broker, folder / "snapshot")
    return broker


@pytest.mark.parametrize(("deleted", "written"), [(0, "x"), (0, "vwxyz"), (4, "x"), (4, "vwxyz"), (5, "vwxyz")])
def test_an_old_snapshot_only_reads_and_keeps_its_new_records(start_tiered, bucket_dir, tmp_path, deleted, written):
    cluster = start_tiered(bucket_dir.settings())
    broker = go_back(cluster, bucket_dir, tmp_path, deleted)
    files = bucket_dir.files()
    broker.restart()
    # The new records get the offsets and the leader epoch of those in the bucket.
    at.write(cluster, "t", written)
    cluster.wait_problem("old snapshots")
    broker.stop()
    broker.restart()
    cluster.wait_problem("old snapshots")
    assert bucket_dir.files() == files
    if deleted == 5:
        cluster.run("cluster take-over --execute")
    else:
        assert f"offsets {max(2, deleted)} to 4 of t-0" in cluster.run("cluster take-over --execute", status=1)
        cluster.run("cluster take-over --execute --force")
    cluster.wait_remote("t")
    assert at.text(cluster, "t") == ("" if deleted else "ab") + written
    cluster.wait_healthy()


def test_an_old_snapshot_that_is_recovered_continues_at_the_end_of_the_bucket(start_tiered, bucket_dir, tmp_path):
    cluster = start_tiered(bucket_dir.settings())
    broker = go_back(cluster, bucket_dir, tmp_path)
    broker.restart()
    cluster.wait_problem("old snapshots")
    broker.stop()
    recovery.recover(broker, "--execute")
    broker.restart()
    assert at.text(cluster, "t") == "abcde"
    cluster.run("cluster take-over --execute")
    cluster.write_remote("t", "f")
    assert at.text(cluster, "t") == "abcdef"


def test_a_leader_removes_no_later_upload_if_the_checkpoints_show_nothing(start_tiered, bucket_dir, tmp_path):
    cluster = start_tiered(bucket_dir.settings())
    broker = go_back(cluster, bucket_dir, tmp_path)
    for checkpoint in bucket_dir.files("/checkpoints/"):
        checkpoint.unlink()
    files = bucket_dir.files("/topics/")
    broker.restart()
    at.write(cluster, "t", "vwxyz")
    cluster.wait_problem("offsets 2 to 4 that the leader's log lacks")
    assert (bucket_dir.files("/topics/"), cluster.offset("t", EARLIEST_LOCAL)) == (files, 2)
    assert at.text(cluster, "t") == "abvwxyz"
    cluster.run("cluster take-over --execute", status=1)
    cluster.run("cluster take-over --execute --force")
    cluster.wait_remote("t")
    assert at.text(cluster, "t") == "abvwxyz"


def test_the_preview_compares_the_topics_and_the_leaders_of_all_brokers(start_tiered, bucket_dir):
    live = start_tiered(bucket_dir.settings())
    live.topic("t", partitions=3)
    live.write_remote("t", "a")
    wait_for_backups(bucket_dir.files)
    assert live.run("cluster take-over").strip() == "This cluster owns the bucket already."
    drill = start_tiered(bucket_dir.settings(), 3)
    drill.run("cluster restore --execute")
    assert [drill.values("t", partition) for partition in range(3)] == [["a"], [], []]
    assert "Warning" not in drill.run("cluster take-over")

    live.topic("new")
    live.write_remote("new", "a")
    assert "topics that this cluster lacks" in drill.run("cluster take-over")
    live.run("topic alter t --partitions 4")
    live.write_remote("t", "a", 3)
    assert "such as t-3" in drill.run("cluster take-over")
    elsewhere = next(index for index in range(3) if drill.partitions("t")[index]["LeaderId"] != 1)
    live.write_remote("t", "b", elsewhere)
    assert f"of t-{elsewhere}" in drill.run("cluster take-over")


def test_an_upload_during_a_takeover_is_kept(start_tiered, bucket, proxied, bucket_proxy):
    live = start_tiered(bucket.settings())
    live.topic("t")
    live.write_remote("t", "ab")
    wait_for_backups(bucket.names)
    drill = start_tiered(proxied | {"ottla.tier.collection.interval.ms": 500})
    drill.run("cluster restore --execute")
    drill.run("config delete brokers ottla.cleanup.paused")
    at.write(drill, "t", "x")
    live.brokers[1].stop()

    def is_claim(request):
        return request.command == "PUT" and "/owners/" in unquote(request.path)

    with ThreadPoolExecutor() as pool, bucket_proxy.holding(is_claim) as held:
        takeover = pool.submit(drill.run, "cluster take-over --execute")
        eventually(lambda: held, 60)
        live.brokers[1].restart()
        live.write_remote("t", "c")
    assert "owns the bucket" in takeover.result()
    drill.wait_problem("offsets 2 to 2 that the leader's log lacks")
    assert [at.text(live, "t"), at.text(drill, "t")] == ["abc", "abx"]


@pytest.mark.parametrize("deletion", ["records", "later records", "topic", "tiering"])
def test_a_deletion_in_a_drill_reaches_the_bucket_only_by_force(start_tiered, bucket_dir, deletion):
    live = start_tiered(bucket_dir.settings())
    live.topic("t")
    live.write_remote("t", "ab")
    wait_for_backups(bucket_dir.files)
    drill = start_tiered(bucket_dir.settings())
    drill.run("cluster restore --execute")
    at.write(drill, "t", "xy")
    if deletion == "records":
        assert at.delete_records(drill, "t", 1) == "NONE"
    elif deletion == "later records":
        assert at.delete_records(drill, "t", 4) == "NONE"
        live.write_remote("t", "c")
    elif deletion == "topic":
        at.delete_topic(drill, "t")
    else:
        drill.run("config set topic/t remote.storage.enable=false remote.log.delete.on.disable=true")
    assert "has deleted" in drill.run("cluster take-over --execute", status=1)


@pytest.mark.parametrize("loss", ["manifest", "bucket", "takeover"])
def test_a_forced_takeover_resumes_uploads_after_records_that_are_in_neither_tier(start_tiered, bucket_dir, loss):
    cluster = start_tiered(bucket_dir.settings())
    cluster.topic("t")
    cluster.write_remote("t", "a")
    if loss == "takeover":
        wait_for_backups(bucket_dir.files)
        drill = start_tiered(bucket_dir.settings())
        drill.run("cluster restore --execute")
        at.write(drill, "t", "xyz")
    cluster.write_remote("t", "b")
    cluster.brokers[1].stop()
    if loss == "takeover":
        drill.run("cluster take-over --execute --force")
        drill.wait_remote("t")
    else:
        for path in bucket_dir.files() if loss == "bucket" else bucket_dir.files("/manifests/")[-1:]:
            path.unlink()
    cluster.brokers[1].restart()
    at.write(cluster, "t", "c")
    lost = "offsets 0 to 1" if loss == "bucket" else "offsets 1 to 1"
    assert f"in neither tier, such as the {lost}" in cluster.run("cluster take-over --execute", status=1)
    cluster.run("cluster take-over --execute --force")
    cluster.wait_remote("t")
    cluster.wait_problem(f"{lost} cannot be read")
    assert cluster.offset("t", EARLIEST) == 0
    with cluster.anyone() as wire:
        eventually(lambda: code(fetch(wire, "t", 1)) == "KAFKA_STORAGE_ERROR")
    assert at.delete_records(cluster, "t", 2) == "NONE"
    assert at.text(cluster, "t") == "c"
    cluster.wait_healthy()
    wait_for_backups(bucket_dir.files)
    restored = start_tiered(bucket_dir.settings())
    restored.run("cluster restore --execute")
    assert at.text(restored, "t") == "c"


@pytest.mark.parametrize("deleted", [0, 2])
def test_two_owners_with_the_same_leader_epochs_never_serve_each_others_records(start_tiered, bucket_dir, deleted):
    live = start_tiered(bucket_dir.settings())
    live.topic("t")
    live.write_remote("t", "a")
    wait_for_backups(bucket_dir.files)
    first, second = start_tiered(bucket_dir.settings()), start_tiered(bucket_dir.settings())
    for drill, records in [(first, "bc"), (second, "xyz")]:
        drill.run("cluster restore --execute")
        at.write(drill, "t", records)
    live.brokers[1].stop()
    first.run("cluster take-over --execute")
    first.wait_remote("t")
    assert "has become the owner" in second.run("cluster take-over --execute", status=1)
    second.run("cluster take-over --execute --force")
    second.wait_remote("t")
    assert at.text(second, "t") == "axyz"
    if deleted:
        manifests = bucket_dir.files("/manifests/")
        assert at.delete_records(second, "t", deleted) == "NONE"
        eventually(lambda: bucket_dir.files("/manifests/") != manifests)

    def assert_unreadable():
        first.wait_problem("to 2 cannot be read")
        with first.anyone() as wire:
            eventually(lambda: code(fetch(wire, "t", 2)) == "KAFKA_STORAGE_ERROR")

    first.brokers[1].kill()
    first.brokers[1].restart()
    at.write(first, "t", "d")
    assert_unreadable()
    first.run("cluster take-over --execute --force")
    first.wait_remote("t")
    assert_unreadable()
    assert at.delete_records(first, "t", 3) == "NONE"
    assert at.text(first, "t") == "d"


@pytest.mark.parametrize("way", ["restore", "drill"])
def test_an_idle_cluster_keeps_its_bucket_until_it_has_stopped(start_tiered, bucket_dir, way):
    live = start_tiered(bucket_dir.settings())
    live.topic("t")
    live.write_remote("t", "ab")
    wait_for_backups(bucket_dir.files)
    new = start_tiered(bucket_dir.settings())
    if way == "drill":
        new.run("cluster restore --execute")
    command = "cluster take-over --execute" if way == "drill" else "cluster restore --execute --take-over"
    assert "is still running" in new.run(command, status=1)
    assert len(bucket_dir.files("/owners/")) == 1
    assert ("t" in at.topic_names(new)) == (way == "drill")
    live.brokers[1].kill()
    assert "owns the bucket" in new.run(command)
    new.write_remote("t", "c")
    assert at.text(new, "t") == "abc"
    eventually(lambda: not bucket_dir.files("/roll-call"))


def test_a_cluster_takes_its_bucket_back_from_a_restore_that_was_a_mistake(start_tiered, bucket_dir):
    live = start_tiered(bucket_dir.settings())
    live.topic("t")
    live.write_remote("t", "ab")
    wait_for_backups(bucket_dir.files)
    mistake = start_tiered(bucket_dir.settings())
    mistake.run("cluster restore --execute --take-over --force")
    mistake.write_remote("t", "xyz")
    at.write(live, "t", "c")
    live.run("cluster take-over --execute --force")
    live.wait_remote("t")
    assert at.text(live, "t") == "abc"
    live.wait_healthy()
