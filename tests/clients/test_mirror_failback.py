"""A topic that has been writable becomes a mirror again, on purpose or through a restored backup."""

import shutil

import pytest

from harness.batches import batch
from harness.cli import Shell
from harness.mirror import Mirror, Refused, offset_range
from harness.queues import ACCEPT, SETTINGS, Member
from harness.waiting import eventually
from harness.wire import produce

pytestmark = pytest.mark.ottla_only("mirrors")


def write(cluster, count):
    with cluster.anyone() as wire:
        assert produce(wire, "t", batch([b"v"] * count))["ErrorCode"] == 0


@pytest.fixture
def mirror(start_source):
    source = start_source()
    source.create("t")
    write(source, 2)
    mirror = Mirror(start_source(settings=SETTINGS), source, {"mirror.unclean.leader.election.enable": "true"})
    mirror.create().start().wait_copied("t")
    return mirror


def test_a_queue_receives_the_records_that_replace_those_of_a_drill(mirror):
    mirror.stop("t")
    member = Member(mirror.target.bootstrap, "g", "t").start()
    write(mirror.target, 2)
    assert (member.fetch(), member.ack((2, 3, ACCEPT))) == ({2: 1, 3: 1}, 0)
    write(mirror.source, 4)
    assert "stays writable" in mirror.alter("start", topics=["t"], existing="align")["warnings"][0]
    mirror.start("t", existing="truncate").assert_equal("t")
    assert member.progress()[0] == 2
    assert sorted(eventually(Member(mirror.target.bootstrap, "g", "t").fetch)) == [2, 3, 4, 5]


def test_a_failback_that_cannot_take_a_topic_is_refused(mirror, tmp_path):
    mirror.stop("t")
    Shell(tmp_path, mirror.source.bootstrap)("ottla topic alter t --partitions 2")
    with pytest.raises(Refused, match="add the missing ones"):
        Mirror(mirror.source, mirror.target).create().start("t", existing="truncate")


def test_a_backup_from_before_a_promotion_does_not_cost_the_later_records(mirror, tmp_path):
    shell, [broker] = Shell(tmp_path, mirror.target.bootstrap), mirror.target.brokers.values()
    shell("ottla cluster backup backup")
    mirror.promote("t")
    write(mirror.target, 3)
    broker.stop()
    assert (broker.data_dirs[0] / "__cluster_metadata-0").stat().st_mode & 0o007 == 0
    shutil.rmtree(broker.data_dirs[0] / "__cluster_metadata-0")
    shell(f"ottla recover --config {broker.config_path} --from-backup backup --execute")
    broker.restart()
    assert mirror.wait_failure("t", "restored")["truncate_to"] is None
    assert b"ottla mirror stop old --topics t" in shell("! ottla status")
    mirror.stop("t")
    assert offset_range(mirror.target, "t") == (0, 5)


def test_a_stray_commit_on_a_standby_is_reported_until_its_group_is_deleted(mirror, tmp_path):
    shell = Shell(tmp_path, mirror.target.bootstrap)
    for cluster, offset in ((mirror.target, 1), (mirror.source, 2)):
        shell(f"ottla group reset-offsets g -b {cluster.bootstrap} -t t --to-offset {offset} --execute")
    assert "has committed a lower one here" in eventually(lambda: mirror.describe()["warnings"])[0]
    shell("ottla group delete g")
    eventually(lambda: not mirror.describe()["warnings"])


def test_a_switch_includes_a_topic_that_was_created_a_moment_ago(mirror):
    mirror.source.create("fresh")
    assert mirror.alter("promote", topics=[".*"], quiet_period_ms=0)["topics"] == ["fresh", "t"]


def test_a_topic_that_the_source_has_recreated_is_named_by_a_failback(mirror, tmp_path):
    mirror.stop("t")
    Shell(tmp_path, mirror.source.bootstrap)("ottla topic delete t -y && ottla topic create t")
    [warning] = mirror.alter("start", topics=["t"], existing="truncate")["warnings"]
    assert "another topic of this name" in warning


def test_an_acl_that_the_new_primary_revokes_is_deleted_or_reported(start_source, tmp_path_factory):
    settings = {"mirror.metadata.refresh.interval.ms": 200}
    east, west = (start_source(settings=settings, authorizer=True) for _ in range(2))
    in_east, in_west = (Shell(tmp_path_factory.mktemp("shell"), cluster.bootstrap) for cluster in (east, west))
    acl = "ottla acl {} --principal User:{} --operation read --topic t".format
    east.create("t")
    in_east(f"{acl('add', 'early')} && {acl('add', 'late')}")
    Mirror(west, east).create().start().stop("t")
    in_west(acl("remove", "early"))
    [warning] = Mirror(east, west).create().alter("start", topics=["t"], existing="align")["warnings"]
    assert "User:early" in warning
    in_west(acl("remove", "late"))
    eventually(lambda: b"User:late" not in in_east("ottla acl list"))
