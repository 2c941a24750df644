"""A deleted topic comes back from the backup."""

import contextlib
import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaException, Producer

from harness import partitions as at
from harness.backups import BACKED_UP, CLEANING, ON_REQUEST, lose, put, restore, table, upload
from harness.tiers import MARKS, numbered
from harness.transactions import Client
from harness.waiting import eventually

pytestmark = MARKS


def deleted(cluster):
    return [topic["name"] for topic in json.loads(cluster.run("topic undelete -o json"))]


@pytest.mark.parametrize("size", [1, 3])
def test_a_topic_returns_with_its_last_records_and_its_settings(start_tiered, bucket_dir, size):
    cluster = start_tiered(bucket_dir.settings() | ON_REQUEST, size)
    cluster.create("t", 2, size, {"max.message.bytes": 7777})
    cluster.create("state", 1, size, {"cleanup.policy": "compact"})
    at.write(cluster, "t", numbered(0, 5))
    put(cluster, "state", a="1", b="2")
    put(cluster, "state", a=None)
    for topic in ("t", "state"):
        at.delete_topic(cluster, topic)
    assert deleted(cluster) == ["t", "state"]
    assert "5 offsets" in cluster.run("topic undelete t")
    cluster.run("topic undelete state")
    cluster.wait_healthy()
    at.write(cluster, "t", numbered(5, 6))
    assert (cluster.values("t"), table(cluster, "state")) == (numbered(0, 6), {"b": "2"})
    assert (at.settings_of(cluster, "t")["max.message.bytes"], deleted(cluster)) == ("7777", [])

    at.delete_topic(cluster, "t")
    cluster.run("topic undelete t")
    at.configure(cluster, "t", {"ottla.backup.enable": "false"})
    for broker in cluster.brokers.values():
        broker.stop()
        broker.restart()
    assert cluster.values("t") == numbered(0, 6)


def test_a_topic_returns_beside_its_successor_also_in_a_restored_cluster(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | BACKED_UP)
    for value in "ab":
        old.create("t", 1, 1)
        at.write(old, "t", value)
        at.delete_topic(old, "t")
    old.create("t", 1, 1)
    assert "under another one" in old.run("topic undelete t", status=1)
    assert "no such topic" in old.run("topic undelete u", status=1)
    old.run("topic undelete t --as second")
    upload(old)
    lose(old)
    new = start_tiered(bucket_dir.settings() | BACKED_UP)
    assert restore(new)["warnings"] == []
    new.run("topic undelete t --as first")
    assert [new.values(topic) for topic in ("first", "second", "t")] == [["a"], ["b"], []]


def test_a_purge_the_end_of_the_wait_and_opting_out_erase_the_records(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | BACKED_UP)
    names = ["purged", "purged-later", "private", "expired"]
    for name in names:
        cluster.create(name, 1, 1)
        at.write(cluster, name, [f"<{name}>"])
    upload(cluster)

    def stored():
        content = b"".join(path.read_bytes() for path in bucket_dir.files("/objects/"))
        return [name for name in names if f"<{name}>".encode() in content]

    cluster.run("topic delete purged-later expired --yes")
    assert stored() == names
    cluster.run("topic delete purged purged-later --yes --purge")
    assert at.configure(cluster, "private", {"ottla.backup.enable": "false"}) == "NONE"
    eventually(lambda: stored() == ["expired"])
    cluster.run("config set brokers ottla.backup.deleted.retention.ms=1")
    eventually(lambda: not stored() and not deleted(cluster))
    assert cluster.values("private") == ["<private>"]


def test_no_record_that_is_acknowledged_during_the_deletion_is_lost(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | ON_REQUEST, 3)
    cluster.create("t", 6, 3)
    settings = {"bootstrap.servers": cluster.bootstrap, "message.timeout.ms": 3000, "allow.auto.create.topics": False}
    producer, acknowledged = Producer(settings), []

    def note(error, message):
        if not error:
            acknowledged.append(message.value().decode())

    with ThreadPoolExecutor() as pool:
        deletion = None
        for number in itertools.count():
            if deletion and deletion.done():
                break
            with contextlib.suppress(KafkaException):
                producer.produce("t", str(number), partition=number % 6, on_delivery=note)
            producer.poll(0.001)
            if len(acknowledged) >= 100 and not deletion:
                deletion = pool.submit(at.delete_topic, cluster, "t")
        deletion.result()
    producer.flush(10)
    cluster.run("topic undelete t --as back")
    cluster.wait_healthy()
    restored = {value for partition in range(6) for value in cluster.values("back", partition)}
    assert set(acknowledged) - restored == set()


def test_a_deletion_waits_for_the_successor_of_a_crashed_leader(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | ON_REQUEST, 3)
    victim = 2 if cluster.controller() == 3 else 3
    cluster.create("t", -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": [victim, 1, 5 - victim]}])
    upload(cluster)
    at.write(cluster, "t", "abc")
    cluster.brokers[victim].kill()
    cluster.run("topic delete t --yes")
    assert "3 offsets" in cluster.run("topic undelete t")


def test_a_topic_with_records_behind_an_open_transaction_is_deleted_only_without_its_backup(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | BACKED_UP)
    cluster.create("t", 1, 1)
    with Client(cluster.bootstrap) as client:
        client.producer("p").write("t", "open")
        at.write(cluster, "t", "a")
        assert "lacks the last records of partition 0" in cluster.run("topic delete t --yes", status=1)
        at.write(cluster, "t", "b")
        assert cluster.values("t") == ["open", "a", "b"]
        at.configure(cluster, "t", {"ottla.backup.enable": "false"})
        cluster.run("topic delete t --yes")
    assert deleted(cluster) == []


def test_the_time_in_which_a_topic_was_deleted_expires_no_records(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | BACKED_UP | CLEANING)
    cluster.create("t", 1, 1, {"retention.ms": 10_000})
    at.write(cluster, "t", "a")
    at.delete_topic(cluster, "t")
    time.sleep(2)
    cluster.run("topic undelete t")
    assert int(at.settings_of(cluster, "t")["retention.ms"]) > 11_000


def test_a_purge_is_refused_before_the_deletion_or_outlasts_a_restore(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | ON_REQUEST)
    for name in ("t", "kept"):
        old.create(name, 1, 1)
        at.write(old, name, [f"<{name}>"])
    upload(old)
    old.run("config set brokers ottla.cleanup.paused=true")
    assert "nothing was deleted" in old.run("topic delete t --yes --purge", status=1)
    old.run("config delete brokers ottla.cleanup.paused")
    old.run("topic delete t --yes --purge")
    lose(old)
    assert not any(b"<t>" in path.read_bytes() for path in bucket_dir.files())
    new = start_tiered(bucket_dir.settings() | BACKED_UP)
    plan = restore(new)
    assert ([topic["name"] for topic in plan["topics"]], plan["warnings"], deleted(new)) == (["kept"], [], [])


@pytest.mark.parametrize("first", [3, 5])
def test_records_that_were_deleted_before_their_topic_stay_deleted(start_tiered, bucket_dir, first):
    cluster = start_tiered(bucket_dir.settings() | ON_REQUEST)
    cluster.create("t", 1, 1)
    at.write(cluster, "t", numbered(0, 5))
    upload(cluster)
    at.delete_records(cluster, "t", first)
    at.delete_topic(cluster, "t")
    cluster.run("topic undelete t")
    at.write(cluster, "t", numbered(5, 6))
    assert cluster.run("consume t --from-beginning --until-end --quiet").split() == numbered(first, 6)


@pytest.mark.parametrize("lost", "abc")
def test_a_compacted_topic_with_a_damaged_object_waits_until_that_loss_is_accepted(start_tiered, bucket_dir, lost):
    cluster = start_tiered(bucket_dir.settings() | ON_REQUEST)
    cluster.create("t", 1, 1, {"cleanup.policy": "compact"})
    for key in "abc":
        put(cluster, "t", **{key: f"<{key}>"})
        upload(cluster)
    at.delete_topic(cluster, "t")
    cluster.create("other", 1, 1)
    upload(cluster)
    [damaged] = [path for path in bucket_dir.files("/objects/") if f"<{lost}>".encode() in path.read_bytes()]
    damaged.write_bytes(damaged.read_bytes().replace(f"<{lost}>".encode(), b"<x>"))
    assert "the deleted topic t" in cluster.run("cluster verify-backup", status=1, stream="stdout")

    cluster.run("topic undelete t --wait 0", status=1)
    advice = "unclean.leader.election.enable=true"
    eventually(lambda: advice in cluster.run("cluster health", status=1, stream="stdout"))
    at.configure(cluster, "t", {"unclean.leader.election.enable": "true"})
    put(cluster, "t", d="<d>")
    assert table(cluster, "t") == {key: f"<{key}>" for key in "abcd" if key != lost}
    upload(cluster)
    eventually(lambda: cluster.run("cluster verify-backup"))


def test_opting_out_erases_a_compacted_topic_from_the_bucket_only_after_its_download(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | ON_REQUEST)
    cluster.create("t", 1, 1, {"cleanup.policy": "compact"})
    put(cluster, "t", a="1")
    at.delete_topic(cluster, "t")
    [path] = bucket_dir.files("/objects/")
    content = path.read_bytes()
    path.write_bytes(bytes(len(content)))
    cluster.run("topic undelete t --wait 0", status=1)
    at.configure(cluster, "t", {"ottla.backup.enable": "false"})
    path.write_bytes(content)
    assert table(cluster, "t") == {"a": "1"}
    eventually(lambda: not bucket_dir.files("/objects/"), 30)
