"""No acknowledged record is discarded without a consent, and no deleted key or credential comes back."""

import shutil

import pytest

from harness import partitions as at
from harness import schema
from harness.batches import batch
from harness.brokers import Ottla
from harness.cli import Shell
from harness.kafka_source import PASSWORD, Source
from harness.mirror import Mirror, login_settings, offset_range, token
from harness.source_proxy import framed
from harness.standby import COMPACTED, PROMOTE, SWITCH
from harness.transactions import COMMIT, Client
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("mirrors")

PARTITIONS = 300
TRUNCATE = "ottla mirror start old --topics '.*' --truncate"
STOP = "ottla mirror stop old --topics t"


def copied(sides, configs=None):
    east, west = sides()
    east.cluster.create("t", configs=configs)
    east("ottla produce t --key-separator : a:1 b:2")
    west.mirror.start().wait_copied("t")
    return east, west


def table(side):
    return {key: value for key, value in dict(at.records(side.cluster, "t").values()).items() if value}


def clean_until(side, condition):
    """Rolls segments, without which the cleaner does nothing."""

    def is_cleaned():
        at.write(side.cluster, "t", [(b"filler", b"")])
        return condition(at.records(side.cluster, "t"))

    eventually(is_cleaned, 60, pause=0.15)


@pytest.mark.parametrize("takeover", [PROMOTE, f"{STOP} --failover", f"{STOP} --drill && {PROMOTE} --accept-stopped"])
def test_only_the_printed_records_of_a_cluster_in_use_are_discarded(sides, takeover):
    _, west = copied(sides)
    west(f"{takeover} && ottla produce t 3")
    refusal = west(TRUNCATE, status=1)
    assert "offsets 2 to 2 of t-0" in refusal
    assert token(west("ottla mirror check old --intent failback", status=1)) == token(refusal)
    west("ottla produce t 4")
    refusal = west(f"{TRUNCATE} --discard {token(refusal)}", status=1)
    assert at.text(west.cluster, "t") == "1234"
    assert "discarding offsets 2 to 3 of t-0" in west(f"{TRUNCATE} --discard {token(refusal)}")
    west.mirror.assert_equal("t")


@pytest.mark.parametrize(("flag", "refusal"), [("", "add --discard"), ("--drill", "is in a drill")])
def test_the_end_of_a_drill_at_the_wrong_address_discards_nothing(sides, flag, refusal):
    east, west = copied(sides)
    west(f"{STOP} {flag} && ottla produce t x y")
    east("ottla produce t 3")
    assert refusal in east(TRUNCATE, status=1)
    assert "discarding offsets 2 to 3 of t-0" in west(TRUNCATE)
    west.mirror.assert_equal("t")
    assert at.text(east.cluster, "t") == "123"


def test_a_drill_that_is_kept_does_not_give_up_the_source(sides):
    east, west = copied(sides)
    west(f"{STOP} --drill && ottla mirror delete old")
    assert "add --discard" in east(f"ottla produce t 3 && {TRUNCATE}", status=1)


def test_the_source_is_protected_again_once_the_applications_have_returned(sides):
    east, west = copied(sides)
    west(f"{STOP} --failover && ottla produce t 3 && ottla mirror copy-back old")
    east(f"{TRUNCATE} --discard {token(west(TRUNCATE, status=1))}", status=1)
    assert at.text(east.cluster, "t") == "123"


def test_a_drill_that_overwrites_keys_leaves_a_compacted_copy_whole(sides):
    east, west = copied(sides, COMPACTED)
    west(f"{STOP} && ottla produce t -k a x && ottla produce t -k b --tombstone && ottla produce t -k c y")
    west.wait_cleanup()
    before = west.mirror.describe()["copied_bytes"]
    assert "copied again" not in west(TRUNCATE)
    west.mirror.assert_equal("t")
    assert (table(west), west.mirror.describe()["copied_bytes"]) == (table(east), before)
    west(f"{STOP} && ottla produce t -k a x && {STOP} --failover")
    clean_until(west, lambda found: 0 not in found)
    assert "compacted partition is copied again" in west(TRUNCATE, status=1)


def test_a_failback_keeps_the_shared_records_of_a_partition_that_was_never_compacted(sides):
    east, west = copied(sides, {"cleanup.policy": "compact"})
    west(f"{STOP} --failover && ottla produce t -k a x")
    refusal = west(TRUNCATE, status=1)
    assert "offsets 2 to 2 of t-0" in refusal
    before = west.mirror.describe()["copied_bytes"]
    west(f"{TRUNCATE} --discard {token(refusal)}")
    west.mirror.assert_equal("t")
    assert (table(west), west.mirror.describe()["copied_bytes"]) == (table(east), before)


def test_a_copy_that_outlasts_the_tombstones_arrives_unless_a_key_was_deleted(sides):
    east, west = copied(sides, {**COMPACTED, "delete.retention.ms": 1})
    west.mirror.pause("t")
    west.mirror.wait_state("t", "PAUSED")
    east("ottla produce t --key-separator : a:3 a:4 never-copied:5 && ottla produce t -k never-copied --tombstone")
    clean_until(east, lambda found: not found.keys() & {0, 2, 4, 5})
    west.mirror.resume("t")
    west(f"{PROMOTE} --fence-source")
    assert table(west) == {b"a": b"4", b"b": b"2"}


@pytest.mark.parametrize("size", [None, 3], ids=["standalone", "cluster"])
def test_a_first_copy_that_outlasts_the_tombstones_is_promoted(sides, size):
    east, _ = copied(sides, {**COMPACTED, "delete.retention.ms": 0})
    east("seq 4000 | awk '{printf \"%d:%02000d\\n\", $1 / 2, $1}' | ottla produce t --key-separator :")
    clean_until(east, lambda found: 3999 not in found)
    with Source("ottla", size) if size else Ottla() as target:
        mirror = Mirror(target, east.cluster).create().start("t")
        mirror.promote("t")
        assert dict(at.records(target, "t").values()) == dict(at.records(east.cluster, "t").values())


def test_the_way_back_deletes_a_key_whose_tombstone_was_removed(sides):
    east, west = copied(sides, {**COMPACTED, "delete.retention.ms": 1})
    east("ottla produce t -k kept 3 && ottla topic alter t -c delete.retention.ms=86400000")
    west(f"{PROMOTE} && ottla topic alter t -c delete.retention.ms=1")
    west("ottla produce t -k a --tombstone && ottla produce t -k b 4")
    clean_until(west, lambda found: not found.keys() & {0, 1, 3})
    west("ottla config set brokers ottla.cleanup.paused=true")
    for _ in range(2):
        west("ottla mirror copy-back old")
        assert table(east) == {b"b": b"4", b"kept": b"3"}


def test_a_backup_has_the_login_of_a_source_only_on_request(start_source, start_mirror, tmp_path):
    source = start_source(secure=True)
    source.create("t")
    login = {"bootstrap.servers": source.address("SCRAM"), **login_settings(source.profile("SCRAM"))}
    mirror = start_mirror(source, "t", settings=login)
    shell, broker = Shell(tmp_path, mirror.target.bootstrap), mirror.target.brokers[1]
    shell("ottla cluster backup plain && ottla cluster backup full --with-mirror-credentials")
    assert [PASSWORD.encode() in (tmp_path / name).read_bytes() for name in ("plain", "full")] == [False, True]
    broker.stop()
    shutil.rmtree(broker.data_dirs[0] / "__cluster_metadata-0")
    shell(f"ottla recover --config {broker.config_path} --from-backup plain --execute")
    broker.restart()
    assert "ottla mirror update" in mirror.describe()["source_error"]
    mirror.update({})
    mirror.recover("t")
    at.write(source, "t", "a")
    mirror.assert_equal("t")


def test_a_failback_names_a_committed_transaction_that_the_failover_has_aborted(sides):
    east, west = copied(sides)
    with Client(east.cluster.bootstrap) as client:
        producer = client.producer("open")
        producer.write("t", "x")
        eventually(lambda: offset_range(west.cluster, "t")[1] == 3)
        west(f"{STOP} --failover")
        producer.finish(COMMIT)
    eventually(lambda: at.stable_offset(east.cluster, "t") == 4)
    assert "offsets 3 to 3 of t-0, and the transactions from offset 2" in east(TRUNCATE)


def test_a_forgotten_producer_is_refused_at_every_moment_of_a_switch(sides):
    east, west = sides()
    east.cluster.create("t", PARTITIONS)
    west.mirror.start()
    east("ottla topic alter t -c ottla.read.only=true")
    # The broker changes the last partitions last, and must be busy with writes to them meanwhile.
    writes = [{"Index": index, "Records": batch([(None, b"x")])} for index in range(PARTITIONS - 50, PARTITIONS)]
    body = {"Acks": 1, "TimeoutMs": 10_000, "TopicData": [{"Name": "t", "PartitionData": writes}]}
    request = framed(schema.encode_request(schema.key_of("Produce"), 9, body, 1, "forgotten"))
    with east.cluster.anyone() as wire, west.shell.start(SWITCH) as switch:
        wire.send_raw(request * 8)
        while switch.poll() is None:
            wire.send_raw(request)
            assert b"read" in wire.read_frame(), "the refusals name the read-only topic"
        assert switch.returncode == 0
    assert east.shell("ottla consume t --from-beginning -e") == b""


def test_the_way_back_needs_consent_for_the_keys_that_it_cannot_compare(sides):
    east, west = copied(sides, {"cleanup.policy": "compact,delete"})
    west(f"{PROMOTE} --fence-source && ottla produce t -k a --tombstone")
    assert at.delete_records(west.cluster, "t", 3) == "NONE"
    assert "may be back in t-0" in west("ottla mirror copy-back old", status=1)
    west("ottla produce t -k c 3")
    east("ottla produce t -k c 4", status=1)
    assert "may be back in t-0" in west("ottla mirror copy-back old --accept-differences")
    assert table(east)[b"c"] == b"3"


def test_older_keys_at_the_source_need_no_consent_while_all_tombstones_remain(sides):
    east, west = copied(sides, {"cleanup.policy": "compact,delete"})
    west(f"{PROMOTE} && ottla produce t -k a --tombstone")
    assert at.delete_records(west.cluster, "t", 2) == "NONE"
    assert "may be back" not in west("ottla mirror copy-back old")
    assert table(east) == {b"b": b"2"}


def test_a_group_returns_within_the_log_of_the_source(sides):
    east, west = copied(sides)
    west(f"{PROMOTE} && ottla produce t 3")
    at.commit(west.cluster, "g", "t", 1)
    assert at.delete_records(east.cluster, "t", 2) == "NONE"
    assert "has deleted offsets 1 to 1 of t-0" in west("ottla mirror copy-back old", status=1)
    assert "has deleted offsets 1 to 1 of t-0" in west("ottla mirror copy-back old --accept-differences")
    assert at.committed(east.cluster, "g", "t") == 2


def test_the_way_back_names_an_acl_that_was_revoked_only_here(sides):
    east, west = sides(authorizer=True)
    grant = "--principal User:former --topic t --operation read"
    east(f"ottla topic create t && ottla acl add {grant}")
    west.mirror.start()
    west(f"{PROMOTE} && ottla acl remove {grant}")
    assert "User:former" in west("ottla mirror copy-back old")
