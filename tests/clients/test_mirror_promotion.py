"""A promotion leaves nothing in the log, and still separates the producers of the two clusters."""

import pytest

from harness import batches
from harness import partitions as at
from harness.cli import Shell
from harness.mirror import Mirror, offset_range
from harness.transactions import COMMIT, Client
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

# The transactional producers of these tests get lower ids.
PRODUCER_ID = 1_000_000


def write(cluster, values, first_sequence=0):
    """By default the sequences of one producer id begin again, as those of another cluster's producer would."""
    for sequence, value in enumerate(values, first_sequence):
        at.write(cluster, "t", value, producer=(PRODUCER_ID, 0, sequence))


def assert_holds_only(cluster, text):
    """A reader that replays the topic up to its end offset sees a record at each offset."""
    assert at.text(cluster, "t") == text
    assert offset_range(cluster, "t") == (0, len(text))


def stored_markers(broker):
    stored = (batch for path in broker.segments("t") for batch in batches.parse(path.read_bytes()))
    return [batch.base_offset for batch in stored if batch.attributes & batches.CONTROL]


@pytest.fixture
def source(start_source):
    cluster = start_source()
    cluster.create("t")
    write(cluster, "abc")
    return cluster


@pytest.fixture
def mirror(source, start_mirror):
    item = start_mirror(source, "t")
    item.wait_copied("t")
    return item


@pytest.mark.parametrize("end", [Mirror.promote, Mirror.stop], ids=["promotion", "failover"])
def test_a_topic_without_transactions_ends_in_its_last_record(mirror, end):
    end(mirror, "t")
    assert mirror.partitions("t")[0]["stop_offset"] == 3
    assert_holds_only(mirror.target, "abc")
    write(mirror.target, "de")
    assert_holds_only(mirror.target, "abcde")


def test_an_empty_topic_stays_empty(start_source, start_mirror):
    source = start_source()
    source.create("t")
    mirror = start_mirror(source, "t")
    mirror.promote("t")
    assert_holds_only(mirror.target, "")


def test_a_failover_takes_one_offset_for_each_open_transaction(source, mirror):
    with Client(source.bootstrap) as old, Client(mirror.target.bootstrap) as new:
        ended, unfinished = old.producer("ended"), old.producer("open")
        ended.write("t", "d")
        ended.finish(COMMIT)
        eventually(lambda: old.is_stable("t"), 60)
        unfinished.write("t", "hidden")
        mirror.wait_copied("t")
        mirror.stop("t")
        assert stored_markers(mirror.target.brokers[1]) == [4, 6]
        assert new.is_stable("t") and new.read("t") == list("abcd")
    at.write(mirror.target, "t", "e", producer=(unfinished.id, 0, 0))
    assert max(at.records(mirror.target, "t")) == 7


def test_a_rebuild_from_the_log_keeps_the_producers_apart_after_the_mirror_is_deleted(mirror):
    broker = mirror.target.brokers[1]
    mirror.promote("t")
    mirror.alter("delete")
    write(mirror.target, "x")
    broker.stop()
    for path in broker.partition_dir("t", 0).glob("*.snapshot"):
        path.unlink()
    broker.restart()
    # The first batch is a retry, and the second has the sequence of a copied one.
    write(mirror.target, "xy")
    assert_holds_only(mirror.target, "abcxy")


def test_drills_switches_and_a_failback_take_no_offset(source, mirror, tmp_path_factory):
    east, west = source, mirror.target
    back = Mirror(east, west).create()
    for drilled in ("", "xy"):
        mirror.stop("t")
        write(west, drilled)
        assert_holds_only(west, "abc" + drilled)
        mirror.start("t", existing="truncate").wait_state("t", "MIRRORING")
    for standby, values in ((mirror, "de"), (back, "fg")):
        standby.wait_copied("t")
        shell = Shell(tmp_path_factory.mktemp("shell"), standby.target.bootstrap)
        shell("ottla mirror promote old --topics t --quiet-period 200ms --reverse")
        write(standby.target, values)
    mirror.wait_copied("t")
    mirror.fail_over("t")
    write(east, "LOST", first_sequence=len("fg"))
    assert_holds_only(east, "abcdefgLOST")
    write(west, "hi")
    back.start("t", existing="truncate").assert_equal("t")
    back.promote("t")
    write(east, "jk")
    assert_holds_only(east, "abcdefghijk")


def test_the_copy_of_a_copy_survives_a_drill_and_forgets_the_producers_of_both_sources(mirror, start_mirror):
    chained = start_mirror(mirror.target, "t")
    mirror.stop("t")
    chained.wait_copied("t")
    mirror.start("t", existing="truncate").wait_state("t", "MIRRORING")
    mirror.promote("t")
    write(mirror.target, "de")
    chained.assert_equal("t")
    chained.promote("t")
    write(chained.target, "fg")
    assert_holds_only(chained.target, "abcdefg")


@pytest.mark.parametrize("start", [2, 3], ids=["before_a_record", "at_the_end"])
def test_offsets_that_the_source_has_deleted_leave_no_marker(source, start_mirror, start):
    assert at.delete_records(source, "t", start) == "NONE"
    mirror = start_mirror(source, "t")
    mirror.promote("t")
    write(mirror.target, "d")
    assert list(at.records(mirror.target, "t")) == list(range(start, 4))
    assert stored_markers(mirror.target.brokers[1]) == []


def test_a_transaction_that_the_new_primary_never_had_does_not_block_the_former_one(source, start_mirror):
    with Client(source.bootstrap) as client:
        client.producer("open").write("t", "deleted")
    at.write(source, "t", "e")
    assert at.delete_records(source, "t", 4) == "NONE"
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    mirror.stop("t")
    write(mirror.target, "f")
    Mirror(source, mirror.target).create().start("t", existing="truncate").wait_copied("t")
    eventually(lambda: at.stable_offset(source, "t") == 6, 60)
