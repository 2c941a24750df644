"""Buckets that lose what a leader still has."""

import shutil
import time

import pytest

from harness import partitions as at
from harness.tiers import EARLIEST_LOCAL, EARLIEST_PENDING, KEEPING, MARKS, UPLOADING, numbered, wait_for_backups
from harness.transactions import ABORT, COMMIT, Client
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = MARKS
COLLECTING = UPLOADING | {"ottla.tier.collection.interval.ms": 500}


def wait_repairs(cluster, count):
    eventually(lambda: cluster.brokers[1].output(10_000).count("were uploaded again") == count, 60)


def offload(cluster):
    at.configure(cluster, "t", {"local.retention.ms": 200})
    cluster.wait_remote("t")


def restart(cluster):
    cluster.brokers[1].stop()
    cluster.brokers[1].restart()


@pytest.mark.parametrize("start_offset", [0, 1])
def test_missing_objects_are_uploaded_again_and_survive_a_move(start_tiered, bucket_dir, start_offset):
    cluster = start_tiered(bucket_dir.settings() | COLLECTING, 3)
    cluster.topic("t", KEEPING | {"min.insync.replicas": 1, "remote.storage.enable": "false"}, on=[1])
    at.write(cluster, "t", numbered(0, 9))
    at.configure(cluster, "t", {"remote.storage.enable": "true"})
    cluster.wait_uploaded("t")
    assert at.delete_records(cluster, "t", start_offset) == "NONE"
    for path in bucket_dir.files("/objects/"):
        path.unlink()
    wait_repairs(cluster, 3)
    cluster.wait_healthy()
    cluster.move("t", [2])
    assert cluster.offset("t", EARLIEST_LOCAL) == 9
    assert cluster.values("t") == numbered(start_offset, 9)


def test_an_object_that_is_lost_for_good_does_not_keep_later_ones_from_their_repair(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | COLLECTING)
    cluster.topic("t")
    cluster.write_remote("t", "a")
    at.configure(cluster, "t", KEEPING)
    with Client(cluster.bootstrap) as client:
        producer = client.producer("p")
        for value, outcome in [("aborted", ABORT), ("committed", COMMIT)]:
            producer.write("t", value)
            producer.finish(outcome)
        eventually(lambda: cluster.offset("t", EARLIEST_PENDING) == 5)
        lost = bucket_dir.files("/objects/")
        first_content = lost[0].read_bytes()
        for path in lost:
            path.unlink()
        wait_repairs(cluster, len(lost) - 1)
        cluster.wait_problem("offsets 0 to 0 cannot be read")
        lost[0].write_bytes(first_content)
        offload(cluster)
        assert client.read("t") == ["a", "committed"]
    cluster.wait_healthy()


def test_a_new_leader_replaces_a_damaged_object_by_objects_of_its_own_size(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | UPLOADING)
    cluster.topic("t", KEEPING | {"remote.storage.enable": "false"})
    at.write(cluster, "t", numbered(0, 3))
    at.configure(cluster, "t", {"remote.storage.enable": "true"})
    cluster.wait_uploaded("t")
    [damaged] = bucket_dir.files("/objects/")
    damaged.write_bytes(damaged.read_bytes()[:-1])
    cluster.brokers[1].settings["ottla.tier.object.bytes"] = 1024
    restart(cluster)
    wait_repairs(cluster, 1)
    assert len(set(bucket_dir.files("/objects/")) - {damaged}) == 3
    offload(cluster)
    assert cluster.values("t") == numbered(0, 3)
    cluster.wait_healthy()


def test_the_next_leader_reports_an_object_that_a_reader_has_missed(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings())
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 9))
    manifests = bucket_dir.files("/manifests/")
    bucket_dir.files("/objects/")[0].unlink()
    with cluster.anyone() as wire:
        fetch(wire, "t", 0)
    eventually(lambda: bucket_dir.files("/manifests/") != manifests)
    restart(cluster)
    cluster.wait_problem("is missing")


def test_an_idle_leader_writes_its_lost_manifest_again(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_tiered(proxied | COLLECTING)
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 9))
    with bucket_proxy.holding(lambda request: "list-type" in request.path and "manifests" in request.path) as held:
        eventually(lambda: held)
        for name in bucket.names("/manifests/"):
            bucket.remove(name)
    eventually(lambda: bucket.names("/manifests/"))
    restart(cluster)
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()


def test_the_part_of_a_lost_object_that_is_still_on_the_disk_is_saved(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | COLLECTING)
    cluster.topic("t", KEEPING | {"remote.storage.enable": "false", "segment.ms": 1})
    first_timestamp = int(time.time() * 1000) - 1000
    # Each record gets a segment of its own, however fast the writes are.
    for index, record in enumerate(numbered(0, 9)):
        at.write(cluster, "t", [record], timestamps=[first_timestamp + 10 * index])
    at.configure(cluster, "t", {"remote.storage.enable": "true", "local.retention.bytes": 1500})
    eventually(lambda: cluster.offset("t", EARLIEST_LOCAL) == 7)
    cluster.wait_uploaded("t")
    lost = bucket_dir.files("/objects/")[2]
    content = lost.read_bytes()
    lost.unlink()
    cluster.wait_problem("offsets 6 to 6 cannot be read")
    offload(cluster)
    with cluster.anyone() as wire:
        eventually(lambda: numbered(7, 8)[0].encode() in (fetch(wire, "t", 7)["Records"] or b""))
    lost.write_bytes(content)
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()


@pytest.mark.parametrize("remembers_page", [True, False])
def test_a_long_partition_is_uploaded_again_without_the_page_of_its_manifest(start_tiered, bucket_dir, remembers_page):
    cluster = start_tiered(bucket_dir.settings() | COLLECTING | {"ottla.tier.object.bytes": 1024})
    cluster.topic("t", KEEPING)
    at.write(cluster, "t", numbered(0, 130))
    cluster.wait_uploaded("t")
    lost = bucket_dir.files("/objects/")
    assert len(lost) == 130 + 1
    if not remembers_page:
        cluster.brokers[1].stop()
    for path in lost:
        path.unlink()
    if not remembers_page:
        cluster.brokers[1].restart()
    eventually(lambda: len(bucket_dir.files("/objects/")) >= 130, 60)
    offload(cluster)
    assert cluster.values("t") == numbered(0, 130)
    cluster.wait_healthy()


def test_manifests_that_come_back_after_a_repair_hide_no_later_record(start_tiered, bucket_dir, tmp_path):
    cluster = start_tiered(bucket_dir.settings() | UPLOADING)
    cluster.topic("t", KEEPING)
    for record in numbered(0, 9):
        at.write(cluster, "t", [record])
        cluster.wait_uploaded("t")
    cluster.brokers[1].stop()
    folder = bucket_dir.files("/manifests/")[0].parents[1]
    folder.rename(tmp_path / "lost")
    cluster.brokers[1].restart()
    cluster.wait_uploaded("t")
    at.write(cluster, "t", numbered(9, 10))
    offload(cluster)
    assert len(bucket_dir.files("/manifests/")) < len(list(tmp_path.glob("lost/manifests/*")))
    shutil.copytree(tmp_path / "lost", folder, dirs_exist_ok=True)
    cluster.write_remote("t", numbered(10, 11))
    restart(cluster)
    assert cluster.values("t") == numbered(0, 11)
    cluster.wait_healthy()


def test_lost_backups_are_written_again(start_tiered, bucket_dir):
    def subjects():
        return {path.parent.name for path in bucket_dir.files("/backups/")}

    cluster = start_tiered(bucket_dir.settings() | COLLECTING)
    cluster.topic("t")
    cluster.write_remote("t", "a")
    at.commit(cluster, "g", "t", 1)
    eventually(lambda: any(name.startswith("__consumer_offsets") for name in subjects()))
    wait_for_backups(bucket_dir.files)
    before = subjects()
    for path in bucket_dir.files("/backups/metadata/") + bucket_dir.files("/backups/__consumer_offsets"):
        path.unlink()
    eventually(lambda: subjects() == before)


def test_a_forced_takeover_does_not_give_up_a_folder_that_is_lost_later(start_tiered, bucket_dir, tmp_path):
    cluster = start_tiered(bucket_dir.settings())
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 3))
    folder = bucket_dir.files("/manifests/")[0].parents[1]
    for attempt in ("first", "second"):
        cluster.brokers[1].stop()
        folder.rename(tmp_path / attempt)
        cluster.brokers[1].restart()
        cluster.wait_problem("offsets 0 to 2 cannot be read: no manifest in the bucket lists them")
        assert not bucket_dir.files("/manifests/")
        cluster.run("cluster take-over --execute --force")
        cluster.wait_problem("is missing")
