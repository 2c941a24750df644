"""A mirror of logs that Kafka's cleaner, its retention or DeleteRecords have changed."""

import time

import pytest

from harness import batches
from harness import partitions as at
from harness.kafka_source import Source
from harness.mirror import metric, offset_range, read_batches
from harness.standby import BY_TIMESTAMPS
from harness.transactions import COMMIT, Client
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

DAY_MS = 86_400_000
COMPACTED = {"cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": 0}


@pytest.fixture(scope="module", params=["4", pytest.param("2.8", marks=pytest.mark.long)])
def source(request):
    with Source(request.param, settings={"log.retention.hours": 30 * 24}) as cluster:
        yield cluster


def days_ago(days):
    return [int(time.time() * 1000) - days * DAY_MS]


def clean_until(source, topic, condition):
    """Rolls segments, without which the cleaner does nothing."""

    def is_cleaned():
        at.write(source, topic, [(b"filler", b"")])
        return condition(at.records(source, topic))

    eventually(is_cleaned, 60, pause=0.15)


def test_gaps_and_empty_batches_keep_their_offsets_and_the_drain_ends(source, start_mirror, name):
    def stored(offset):
        return batches.batch([(b"%d" % offset, b"v")], base_offset=offset, leader_epoch=0)

    far, broker = 2**32, source.brokers[1]
    empty = batches.batch([], base_offset=10, leader_epoch=0, last_offset_delta=4, producer=(7, 0, 0))
    empty_marker = batches.batch(
        [],
        base_offset=15,
        leader_epoch=0,
        last_offset_delta=0,
        producer=(8, 1, -1),
        attributes=batches.TRANSACTIONAL | batches.CONTROL,
    )
    segments = [{0: stored(3) + empty + empty_marker + stored(20), far: stored(far + 5), far + 100: b""}, {1000: b""}]
    source.create(name, 2, configs={"cleanup.policy": "compact", "min.compaction.lag.ms": DAY_MS})
    assert [offset_range(source, name, partition) for partition in (0, 1)] == [(0, 0)] * 2
    broker.stop()
    for partition, files in enumerate(segments):
        for path in broker.partition_dir(name, partition).glob("0*"):
            path.unlink()
        for offset, data in files.items():
            (broker.partition_dir(name, partition) / f"{offset:020}.log").write_bytes(data)
    broker.restart()
    assert [offset_range(source, name, partition) for partition in (0, 1)] == [(0, far + 100), (1000, 1000)]

    mirror = start_mirror(source, name, size=3)
    mirror.wait_state(name, "MIRRORING")
    mirror.promote(name)
    assert [row["stop_offset"] for row in mirror.partitions(name)] == [far + 100, 1000]
    at.elect_next(mirror.target, name)
    for partition in (0, 1):
        at.write(mirror.target, name, [(b"new", b"v")], partition)
    assert list(at.records(mirror.target, name)) == [3, 20, far + 5, far + 100]
    assert read_batches(mirror.target, name)[1].data[16:] == empty[16:]
    assert list(at.records(mirror.target, name, 1)) == [1000]


@pytest.mark.parametrize("retention_ms", [1000, DAY_MS], ids=["short_retention", "lowered_meanwhile"])
def test_a_missed_tombstone_fails_the_partition_until_it_is_copied_again(source, start_mirror, name, retention_ms):
    # Kafka 2.8 dates a tombstone by its segment, which must therefore not be merged with later ones.
    size = {"segment.bytes": 100} if source.version == "2.8" else {}
    source.create(name, configs={**COMPACTED, **size, "delete.retention.ms": retention_ms})
    mirror = start_mirror(source, name)
    for record in [(b"deleted", b"1"), (b"kept", b"2")]:
        at.write(source, name, [record])
        mirror.wait_copied(name)
    mirror.pause()
    mirror.wait_state(name, "PAUSED")
    assert at.configure(source, name, {"delete.retention.ms": 1000}) == "NONE"
    at.write(source, name, [(b"deleted", None), (b"kept", b"2")])
    clean_until(source, name, lambda found: b"deleted" not in dict(found.values()))
    mirror.resume()
    assert mirror.wait_failure(name, "missed_tombstone")["truncate_to"] == 0
    assert dict(at.records(mirror.target, name).values()) == {b"deleted": b"1", b"kept": b"2", b"filler": b""}
    mirror.recover(name)
    mirror.wait_failure(name, "missed_tombstone")
    mirror.recover(name, truncate=True)
    mirror.wait_copied(name)
    assert dict(at.records(mirror.target, name).values()) == {b"kept": b"2", b"filler": b""}


@pytest.mark.parametrize("replaced", [[b"a"], [b"a", b"b"]], ids=["shrunk", "removed"])
def test_the_cleaner_may_change_the_last_copied_batch(source, start_mirror, name, replaced):
    source.create(name, configs=COMPACTED)
    at.send(source, name, batches.batch([(b"a", b"old"), (b"b", b"old")]))
    mirror = start_mirror(source, name)
    mirror.wait_copied(name)
    mirror.target.brokers[1].stop()
    at.write(source, name, [(key, b"new") for key in replaced * 2])
    clean_until(source, name, lambda found: not found.keys() & {0, len(replaced) - 1, 2})
    mirror.target.brokers[1].restart()
    mirror.wait_copied(name)
    assert dict(at.records(mirror.target, name).values()) == dict(at.records(source, name).values())


def test_the_start_offset_of_an_idle_partition_follows_into_a_batch(source, start_mirror, name):
    source.create(name)
    at.send(source, name, batches.batch([b"v"] * 10))
    assert at.delete_records(source, name, 3) == "NONE"
    mirror = start_mirror(source, name)
    for start in (3, 7, 10):
        assert at.delete_records(source, name, start) == "NONE"
        eventually(lambda start=start: offset_range(mirror.target, name) == (start, 10), 60)
        mirror.assert_equal(name)
    assert mirror.partitions(name)[0]["skipped_offsets"] == 0


@pytest.mark.parametrize("start", [7, 13], ids=["within_a_batch", "at_the_end"])
def test_deleted_offsets_are_counted_and_leave_no_open_transaction(source, start_mirror, name, start):
    source.create(name)
    mirror = start_mirror(source, name)
    with Client(source.bootstrap) as client:
        producer = client.producer(name, at.OLD_PROTOCOL)
        producer.write(name, "copied")
        mirror.wait_copied(name)
        mirror.pause(name)
        mirror.wait_state(name, "PAUSED")
        producer.write(name, "skipped")
        assert producer.end(COMMIT) == "NONE"
        eventually(lambda: client.is_stable(name), 60)
    at.send(source, name, batches.batch([b"v"] * 10))
    assert at.delete_records(source, name, start) == "NONE"
    mirror.resume(name)
    eventually(lambda: offset_range(mirror.target, name) == (start, 13), 60)
    at.write(source, name, "z")
    mirror.assert_equal(name)
    assert at.stable_offset(mirror.target, name) == 14
    assert mirror.partitions(name)[0]["skipped_offsets"] == start - 1
    eventually(lambda: metric(mirror.target, "ottla_mirror_skipped_offsets_total") == start - 1)
    assert any("WARN" in line and name in line for line in mirror.target.brokers[1].output(500).splitlines())


@pytest.mark.parametrize(("configs", "days"), [({}, 20), ({"cleanup.policy": ""}, 40)], ids=["default", "no_policy"])
def test_records_that_the_source_keeps_survive_retention_here(source, start_mirror, name, configs, days):
    source.create(name, configs=configs)
    at.write(source, name, "old", timestamps=days_ago(days))
    mirror = start_mirror(source, name, target_settings={"log.retention.hours": 7 * 24, **BY_TIMESTAMPS})
    target = mirror.target
    mirror.wait_copied(name)
    mirror.promote(name)
    target.create("witness")
    for passes in (1, 2):
        at.write(target, "witness", "w", timestamps=days_ago(20))
        eventually(lambda passes=passes: offset_range(target, "witness") == (passes, passes), 60)
    assert at.text(target, name) == "old"


@pytest.mark.parametrize(("days", "expected"), [(5, [2, 3, 4]), (None, [4])], ids=["time", "latest"])
def test_a_copy_can_leave_out_old_records(source, start_mirror, name, days, expected):
    source.create(name)
    at.write(source, name, "ab", timestamps=days_ago(9))
    at.write(source, name, "cd", timestamps=days_ago(1))
    mirror = start_mirror(source, name, settings={"ottla.mirror.start": days_ago(days)[0] if days else "latest"})
    mirror.wait_copied(name)
    at.write(source, name, "e")
    mirror.wait_copied(name)
    assert list(at.records(mirror.target, name)) == expected
