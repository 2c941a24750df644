"""Clusters that are restored from a bucket, or recovered beside one."""

import json
import shutil
import time

import pytest

from harness import acls, queues, recovery
from harness import partitions as at
from harness.brokers import CLUSTER_ID, Ottla
from harness.tiers import (
    EARLIEST,
    EARLIEST_LOCAL,
    EARLIEST_PENDING,
    MARKS,
    numbered,
    wait_for_backups,
)
from harness.transactions import ABORT, COMMIT, Client, code
from harness.waiting import eventually
from harness.wire import create_topic

pytestmark = MARKS
PENDING = {"ottla.tier.restore.pending": "true"}
DEFAULT_ROUND = {"remote.log.manager.task.interval.ms": 30_000}
COLLECTING = {"ottla.tier.collection.interval.ms": 500}
NO_MANIFESTS = "The bucket has lost records: t-0: the manifests are missing."
SET_BACK = "The bucket has lost the latest manifests of t-0. Put them back before the restore."


def test_a_destroyed_cluster_returns_with_its_topics_acls_and_groups(start_tiered, bucket):
    settings = bucket.settings() | acls.AUTHORIZER | {"super.users": "User:ANONYMOUS"}
    old = start_tiered(settings, 3)
    old.topic("t", {"max.message.bytes": 7777}, partitions=2)
    old.create("plain")
    at.write(old, "plain", "xy")
    began_ms = time.time() * 1000
    old.write_remote("t", numbered(0, 9))
    # The leader of an idle partition would vouch for it only up to its first report.
    old.write_remote("t", "z", 1)
    at.configure(old, "t", {"local.retention.ms": -2})
    acl = acls.Acl(acls.READ, acls.TOPIC, "t")
    with old.anyone() as wire:
        assert acls.create(wire, [acl]) == [0]
        queues.configure(wire, "jobs")
    worker = queues.Member(old.bootstrap, "jobs", "t")
    assert worker.fetch(1) == {0: 1}
    assert worker.ack((0, 0, queues.ACCEPT)) == 0
    lost_ms = time.time() * 1000
    at.write(old, "t", "lost")
    for group, topic, offset in [("behind", "t", 4), ("ahead", "t", 13), ("behind", "plain", 2)]:
        at.commit(old, group, topic, offset, leader_epoch=0)
    with Client(old.bootstrap) as client:
        aborting = client.producer("p")
        aborting.send_offset("behind", "t", 8)
        aborting.finish(ABORT)
    wait_for_backups(bucket.names)
    for broker in old.brokers.values():
        broker.kill()

    new = start_tiered(settings | PENDING, 3)
    with new.anyone() as wire:
        assert code(create_topic(wire, "t")) == "LEADER_NOT_AVAILABLE"
    plan = json.loads(new.run("cluster restore -o json"))["plan"]
    plain, tiered = plan["topics"]
    assert (plan["acls"], plan["groups"], plain["is_tiered"], tiered["offsets"], tiered["lost_offsets"]) == (
        1,
        3,
        False,
        10,
        4,
    )
    assert began_ms < tiered["complete_until"] < lost_ms + 5000
    assert at.topic_names(new) == set()

    assert "owns the bucket" in new.run("cluster restore --execute --take-over")
    new.wait_healthy()
    assert new.values("t") == numbered(0, 9)
    assert at.settings_of(new, "t")["max.message.bytes"] == "7777"
    assert [at.committed(new, *key) for key in [("behind", "t"), ("ahead", "t"), ("behind", "plain")]] == [4, 9, 0]
    assert min(queues.Member(new.bootstrap, "jobs", "t").fetch()) == 1
    with new.anyone() as wire:
        assert acls.describe(wire) == {acl}
    new.run("config delete brokers ottla.cleanup.paused")
    at.configure(new, "t", {"local.retention.ms": 200})
    at.elect_next(new, "t")
    new.write_remote("t", numbered(9, 12))
    at.commit(new, "ahead", "t", 11)
    wait_for_backups(bucket.names)

    third = start_tiered(settings)
    assert "fewer replicas" in third.run("cluster restore --execute")
    assert third.values("t") == numbered(0, 12)
    assert [at.committed(third, group, "t") for group in ("behind", "ahead")] == [4, 11]


def test_a_topic_keeps_the_retention_of_the_lost_brokers(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | {"log.retention.hours": 8760})
    old.topic("inherited")
    old.topic("own", {"retention.ms": -1, "retention.bytes": 10**9})
    old.write_remote("inherited", "ab")
    wait_for_backups(bucket_dir.files)
    new = start_tiered(bucket_dir.settings() | {"log.retention.minutes": 1, "log.retention.bytes": 1})
    plan = new.run("cluster restore --execute")
    for text in ("365 days", "1.0 GB per partition", "as settings of their own: inherited."):
        assert text in plan
    settings = at.settings_of(new, "inherited")
    assert (settings["retention.ms"], settings["retention.bytes"]) == (str(8760 * 3_600_000), "-1")


def test_transactions_that_are_open_at_the_end_of_the_bucket_keep_their_outcomes(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings())
    old.topic("t", {"local.retention.ms": -2})
    with Client(old.bootstrap) as client:
        aborting, committing = client.producer("a"), client.producer("c")
        for value in numbered(0, 2):
            aborting.write("t", "x" * 1000)
            committing.write("t", value)
        committing.finish(COMMIT)
        aborting.finish(ABORT)
    eventually(lambda: old.offset("t", EARLIEST_PENDING) == 3)
    wait_for_backups(bucket_dir.files)
    new = start_tiered(bucket_dir.settings())
    new.run("cluster restore --execute")
    with Client(new.bootstrap) as client:
        producer = client.producer("a")
        producer.write("t", "new")
        producer.finish(COMMIT)
        assert client.read("t") == [*numbered(0, 1), "new"]
        assert [result for result, _ in client.markers("t")] == [ABORT, COMMIT, COMMIT]


def test_a_drill_writes_nothing_until_it_takes_over(start_tiered, bucket, proxied, bucket_proxy):
    live = start_tiered(bucket.settings() | COLLECTING)
    for topic in ("t", "other"):
        live.topic(topic)
        live.write_remote(topic, "ab")
    wait_for_backups(bucket.names)
    assert "Only a new cluster" in live.run("cluster restore --execute", status=1)
    drill = start_tiered(proxied | PENDING | COLLECTING)
    drill.run("cluster restore --execute")
    drill.run("config delete brokers ottla.cleanup.paused")
    at.write(drill, "t", "xyz")
    assert at.delete_records(drill, "t", 1) == "NONE"
    at.delete_topic(drill, "other")
    live.write_remote("t", "cd")
    drill.wait_problem("only reads its bucket")
    assert bucket_proxy.count("PUT POST DELETE") == 0
    assert [at.text(live, "t"), at.text(live, "other"), at.text(drill, "t")] == ["abcd", "ab", "bxyz"]

    assert "offsets 2 to 3 of t-0" in drill.run("cluster take-over --execute", status=1)
    drill.run("cluster take-over --execute --force")
    assert "has become the owner" in live.run("cluster take-over --execute", status=1)
    at.delete_topic(live, "t")
    live.wait_problem("another cluster owns")
    drill.wait_remote("t")
    drill.brokers[1].kill()
    drill.brokers[1].restart()
    assert at.text(drill, "t") == "bxyz"
    drill.wait_healthy()


def test_a_drill_sends_no_consumer_to_records_that_its_original_has_deleted(start_tiered, bucket_dir):
    live = start_tiered(bucket_dir.settings())
    live.topic("t")
    live.write_remote("t", "ab")
    [first_object] = bucket_dir.files("/objects/")
    live.write_remote("t", "c")
    wait_for_backups(bucket_dir.files)
    drill = start_tiered(bucket_dir.settings() | PENDING | DEFAULT_ROUND)
    drill.run("cluster restore --execute")
    drill.wait_problem("only reads its bucket")
    assert drill.offset("t", EARLIEST) == 0
    assert at.delete_records(live, "t", 2) == "NONE"
    eventually(lambda: not first_object.exists())
    assert drill.offset("t", EARLIEST) == 2
    assert at.text(drill, "t") == "c"


def test_a_drill_asks_a_silent_bucket_only_once_for_the_log_start(start_tiered, bucket, proxied, bucket_proxy):
    live = start_tiered(bucket.settings())
    live.topic("t")
    live.write_remote("t", "ab")
    wait_for_backups(bucket.names)
    drill = start_tiered(proxied | PENDING | DEFAULT_ROUND)
    drill.run("cluster restore --execute")
    assert at.text(drill, "t") == "ab"
    with bucket_proxy.holding(lambda request: "manifests" in request.path) as held:
        assert [drill.offset("t", EARLIEST) for _ in range(5)] == [0] * 5
        assert len(held) == 1


def test_an_empty_cluster_with_the_same_id_leaves_the_backups_alone(start_tiered, bucket_dir):
    settings = bucket_dir.settings() | {"ottla.cluster.id": CLUSTER_ID}
    old = start_tiered(settings)
    old.topic("t")
    old.write_remote("t", "ab")
    wait_for_backups(bucket_dir.files)
    old.brokers[1].kill()
    files = bucket_dir.files(CLUSTER_ID)
    careless = start_tiered(settings)
    careless.topic("t")
    at.write(careless, "t", numbered(0, 9))
    careless.wait_problem("another cluster owns")
    assert "has become the owner" in careless.run("cluster take-over --execute", status=1)
    assert bucket_dir.files(CLUSTER_ID) == files
    new = start_tiered(settings)
    new.run("cluster restore --execute --take-over")
    assert at.text(new, "t") == "ab"


def test_a_recovered_copy_does_not_fence_its_original(start_tiered, bucket_dir, tmp_path):
    live = start_tiered(bucket_dir.settings() | COLLECTING)
    live.topic("t")
    live.write_remote("t", "ab")
    recovery.snapshot(live.brokers[1], tmp_path / "copy")
    live.write_remote("t", "c")

    def recovered(settings, node_id):
        broker = Ottla(settings, data_dirs=[tmp_path / "copy"], node_id=node_id)
        broker.write_config()
        recovery.recover(broker, "--execute")
        return broker

    copy = start_tiered(bucket_dir.settings() | COLLECTING, make=recovered)
    at.write(copy, "t", "x")
    copy.wait_problem("only reads its bucket")
    live.write_remote("t", "d")
    assert [at.text(live, "t"), at.text(copy, "t")] == ["abcd", "abcx"]
    assert copy.offset("t", EARLIEST_LOCAL) == 3
    assert "offsets 3 to 3 of t-0" in copy.run("cluster take-over --execute", status=1)
    live.write_remote("t", "e")


def test_a_recovery_from_a_backup_that_is_older_than_the_topic_keeps_its_start(start_tiered, bucket_dir, tmp_path):
    cluster = start_tiered(bucket_dir.settings() | COLLECTING)
    broker = cluster.brokers[1]
    cluster.run(f"cluster backup {tmp_path}/backup")
    cluster.topic("t")
    cluster.write_remote("t", "ab")
    broker.stop()
    shutil.rmtree(broker.data_dirs[0] / recovery.METADATA)
    recovery.recover(broker, "--from-backup", tmp_path / "backup", "--execute")
    broker.restart()
    assert (cluster.offset("t", EARLIEST), at.text(cluster, "t")) == (0, "ab")
    # The backup has no proof that the folder ever belonged to this cluster.
    cluster.run("cluster take-over --execute --force")
    at.configure(cluster, "t", {"local.retention.ms": 200})
    cluster.write_remote("t", "c")
    assert at.text(cluster, "t") == "abc"


def test_a_restore_names_a_damaged_manifest_and_does_not_vouch_for_the_one_before(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings())
    old.topic("t")
    for record in "ab":
        old.write_remote("t", record)
    wait_for_backups(bucket_dir.files)
    old.brokers[1].kill()
    latest = bucket_dir.files("/manifests/")[-1]
    latest.write_bytes(latest.read_bytes()[:-1])
    new = start_tiered(bucket_dir.settings())
    error = new.run("cluster restore --execute", status=1)
    assert "t-0: " in error
    assert f"{latest.name} has a wrong checksum; put it back, or delete it" in error
    latest.unlink()
    [topic] = json.loads(new.run("cluster restore --execute -o json"))["plan"]["topics"]
    assert (topic["complete_until"], topic["lost_offsets"]) == (None, 1)
    new.run("cluster take-over --execute")
    new.write_remote("t", "c")
    assert at.text(new, "t") == "ac"


def test_a_restore_names_a_missing_object_and_does_not_vouch_for_its_topic(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings())
    old.topic("damaged")
    old.write_remote("damaged", "a")
    [first_object] = bucket_dir.files("/objects/")
    old.write_remote("damaged", "b")
    old.topic("whole")
    old.write_remote("whole", "c")
    wait_for_backups(bucket_dir.files)
    old.brokers[1].kill()
    first_object.unlink()
    plan = json.loads(start_tiered(bucket_dir.settings()).run("cluster restore -o json"))["plan"]
    claims = [(topic["name"], topic["complete_until"] is not None, topic["lost_offsets"]) for topic in plan["topics"]]
    assert claims == [("damaged", False, None), ("whole", True, 0)]
    [warning] = plan["warnings"]
    assert "The bucket has lost records: damaged-0: offsets 0 to 0 cannot be read" in warning
    assert first_object.name in warning


def test_a_restore_names_a_damaged_object_that_the_lost_cluster_had_found(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings())
    old.topic("t")
    old.write_remote("t", "a")
    wait_for_backups(bucket_dir.files)
    [damaged] = bucket_dir.files("/objects/")
    damaged.write_bytes(damaged.read_bytes()[:-1])
    manifests = bucket_dir.files("/manifests/")
    old.wait_loss_recorded(1, "t", 0)
    eventually(lambda: bucket_dir.files("/manifests/") != manifests)
    old.brokers[1].kill()
    plan = json.loads(start_tiered(bucket_dir.settings()).run("cluster restore -o json"))["plan"]
    assert [(topic["complete_until"], topic["lost_offsets"]) for topic in plan["topics"]] == [(None, None)]
    [warning] = plan["warnings"]
    assert "The bucket has lost records: t-0: offsets 0 to 0 cannot be read" in warning


def lose_cluster_and_files(start_tiered, bucket_dir, part, selected=slice(None)):
    """Returns an empty cluster, and the contents of the lost files, which have `part` in their paths."""
    old = start_tiered(bucket_dir.settings())
    old.topic("t")
    for record in "ab":
        old.write_remote("t", record)
    wait_for_backups(bucket_dir.files)
    old.brokers[1].kill()
    contents = {path: path.read_bytes() for path in bucket_dir.files(part)[selected]}
    for path in contents:
        path.unlink()
    return start_tiered(bucket_dir.settings()), contents


def restore_with_unknown_loss(cluster, flags, warning):
    plan = json.loads(cluster.run(f"cluster restore --execute {flags} -o json"))["plan"]
    [topic] = plan["topics"]
    assert (topic["complete_until"], topic["lost_offsets"]) == (None, None)
    assert plan["warnings"] == [warning]


@pytest.mark.parametrize("lost", [("/topics/",), ("/manifests/", slice(-1, None))])
def test_a_restore_does_not_take_over_a_partition_that_is_behind_its_last_upload(start_tiered, bucket_dir, lost):
    new, contents = lose_cluster_and_files(start_tiered, bucket_dir, *lost)
    assert SET_BACK in new.run("cluster restore --execute --take-over", status=1)
    for path, content in contents.items():
        path.write_bytes(content)
    new.run("cluster restore --execute --take-over")
    assert at.text(new, "t") == "ab"


def test_a_lost_folder_is_given_up_by_way_of_a_drill(start_tiered, bucket_dir):
    new, _ = lose_cluster_and_files(start_tiered, bucket_dir, "/topics/")
    restore_with_unknown_loss(new, "", SET_BACK)
    new.run("cluster take-over --execute")
    new.write_remote("t", "c")
    assert at.text(new, "t") == "c"


@pytest.mark.parametrize("flags", ["", "--take-over"])
def test_a_restored_partition_waits_for_its_lost_manifests(start_tiered, bucket_dir, tmp_path, flags):
    new, manifests = lose_cluster_and_files(start_tiered, bucket_dir, "/manifests/")
    restore_with_unknown_loss(new, flags, NO_MANIFESTS)
    new.wait_problem("has lost its manifests")
    latest = max(manifests)
    (tmp_path / "manifest").write_bytes(manifests[latest])
    (tmp_path / "manifest").rename(latest)
    at.write(new, "t", "c")
    assert at.text(new, "t") == "abc"


def test_a_restored_partition_without_manifests_starts_anew_in_an_emptied_folder(start_tiered, bucket_dir):
    new, _ = lose_cluster_and_files(start_tiered, bucket_dir, "/manifests/")
    restore_with_unknown_loss(new, "--take-over", NO_MANIFESTS)
    new.wait_problem("has lost its manifests")
    orphans = bucket_dir.files("/objects/")
    assert len(orphans) == 2
    for path in orphans:
        path.unlink()
    new.write_remote("t", "c")
    assert at.text(new, "t") == "c"


def test_partitions_that_the_backup_lacks_are_restored_and_never_mistaken_for_new_ones(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | {"ottla.tier.backup.interval.ms": 600_000})
    old.topic("t")
    wait_for_backups(bucket_dir.files)
    old.run("topic alter t --partitions 2")
    old.write_remote("t", "ab", 1)
    new = start_tiered(bucket_dir.settings())
    assert "grew after the backup" in new.run("cluster restore --execute")
    assert new.values("t", 1) == ["a", "b"]

    for cluster in (old, new):
        cluster.run("topic alter t --partitions 3")
    old.write_remote("t", "old", 2)
    at.write(new, "t", "new", 2)
    new.run("cluster take-over --execute --force")
    new.wait_remote("t", 2)
    assert new.values("t", 2) == list("new")
