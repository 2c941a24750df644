"""Tiered partitions under elections, moves and mirrors."""

import json
import shutil
import signal
import time

import pytest
from confluent_kafka import Producer

from harness import batches, disks, queues, recovery
from harness import partitions as at
from harness.brokers import Ottla
from harness.mirror import Mirror
from harness.recovery import new_producer
from harness.tiers import EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING, LATEST, MARKS, TIERED, numbered
from harness.transactions import ABORT, COMMIT, Client
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = MARKS
COLLECTING = {"ottla.tier.collection.interval.ms": 500}
SHORT_SESSIONS = {"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 300}
# All records are uploaded at once, and also stay on the disks.
EAGER = {"ottla.tier.upload.interval.ms": 100}
KEPT = {"local.retention.ms": -2, "min.insync.replicas": 1}


def is_manifest_write(request):
    return request.command == "PUT" and "/manifests/" in request.path


def test_a_new_replica_copies_nothing_from_the_bucket_and_knows_its_producers(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | EAGER, 3)
    cluster.topic("t", KEPT, on=[1])
    with Client(cluster.bootstrap) as client:
        producer = client.producer("p")
        for result in (ABORT, COMMIT):
            for value in numbered(0, 9):
                producer.write("t", value)
            producer.finish(result)
        retried = batches.batch([b"once"], producer=new_producer(cluster.brokers[1]))
        assert at.send(cluster, "t", retried)["BaseOffset"] == 20
        eventually(lambda: cluster.offset("t", EARLIEST_PENDING) == 21)

        cluster.move("t", [2, 3])
        assert [cluster.local_bytes(number, "t") for number in (2, 3)] == [0, 0]
        assert at.send(cluster, "t", retried)["BaseOffset"] == 20
        at.write(cluster, "t", "z")
        assert client.read("t") == [*numbered(0, 9), "once", "z"]


def test_followers_free_their_disks_and_a_restart_of_all_keeps_the_start(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings(), 3)
    cluster.topic("t", on=[1, 2, 3])
    cluster.write_remote("t", numbered(0, 5))
    cluster.brokers[3].stop()
    cluster.write_remote("t", numbered(5, 10))
    cluster.brokers[3].restart()
    eventually(lambda: cluster.is_whole("t"), 60)
    assert at.delete_records(cluster, "t", 2) == "NONE"
    eventually(lambda: all(cluster.local_bytes(number, "t") == 0 for number in cluster.brokers))
    # A consumer in another rack reads from a follower.
    with cluster.brokers[3].wire() as wire:
        assert batches.parse(eventually(lambda: fetch(wire, "t", 2)["Records"]))[0].base_offset == 2
    for broker in cluster.brokers.values():
        broker.kill()
    cluster.start()
    for number in cluster.brokers:
        at.elect(cluster, "t", number)
        assert cluster.values("t") == numbered(2, 10)


def test_a_new_leader_does_not_count_records_twice(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | EAGER | {"log.retention.check.interval.ms": 100}, 3)
    cluster.topic("t", KEPT | {"retention.bytes": 22_000})
    at.write(cluster, "t", numbered(0, 20))
    for _ in range(3):
        eventually(lambda: cluster.offset("t", EARLIEST_PENDING) == 20)
        at.elect_next(cluster, "t")
        time.sleep(0.3)
    assert cluster.values("t") == numbered(0, 20)


@pytest.mark.parametrize("fault", [signal.SIGSTOP, signal.SIGKILL], ids=["paused", "killed"])
def test_a_leader_that_is_deposed_during_an_upload_leaves_nothing(start_tiered, proxied, bucket, bucket_proxy, fault):
    cluster = start_tiered(proxied | COLLECTING | SHORT_SESSIONS, 3)
    cluster.topic("t", on=[3, 1, 2])
    sent = numbered(0, 6, 3000)
    cluster.write_remote("t", sent[:2])
    uploads = bucket_proxy.count("PUT", "/objects/")
    with bucket_proxy.holding(
        lambda request: is_manifest_write(request) and not held and bucket_proxy.count("PUT", "/objects/") > uploads
    ) as held:
        at.write(cluster, "t", sent[2:4])
        eventually(lambda: held)
        cluster.brokers[3].signal(fault)
        cluster.wait_unlisted(3)
        cluster.write_remote("t", sent[4:])
        contested = held[0].removeprefix(f"/{bucket.name}/")
        claim = bucket.read(contested)
    if fault == signal.SIGSTOP:
        cluster.brokers[3].signal(signal.SIGCONT)
    else:
        cluster.brokers[3].restart()
    eventually(lambda: cluster.is_whole("t") and len(bucket.names("/objects/")) == 6, 60)
    assert bucket.read(contested) == claim
    at.elect(cluster, "t", 3)
    assert cluster.values("t") == sent


def test_a_topic_that_is_deleted_while_its_leader_is_down_leaves_no_object(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings(), 3)
    cluster.topic("t", on=[1])
    cluster.write_remote("t", numbered(0, 9))
    cluster.brokers[1].kill()
    cluster.wait_unlisted(1)
    at.delete_topic(cluster, "t")
    eventually(lambda: not bucket_dir.files("/topics/"), 60)


def test_another_replica_uploads_what_is_damaged_at_the_leader(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | {"ottla.scrub.enable": "false"}, 3)
    cluster.create("t")
    at.write(cluster, "t", numbered(0, 9))
    [segment] = cluster.brokers[cluster.leader("t")].partition_dir("t").glob("*.log")
    with segment.open("r+b") as file:
        file.seek(5000)
        file.write(b"!")
    at.configure(cluster, "t", TIERED)
    cluster.wait_remote("t")
    assert cluster.values("t") == numbered(0, 9)


def test_brokers_with_different_buckets_keep_their_records(start_tiered, tmp_path):
    def make(settings, node_id):
        return Ottla(settings | {"ottla.tier.url": f"file://{tmp_path}/{node_id}"}, node_id=node_id)

    cluster = start_tiered({}, 3, make=make)
    cluster.topic("t", on=[1, 2, 3])
    cluster.write_remote("t", numbered(0, 9))
    cluster.wait_problem("broker 2 cannot use the bucket")
    at.elect(cluster, "t", 2)
    assert cluster.offset("t", EARLIEST_LOCAL) == 0


@pytest.mark.parametrize("loses_disk", [False, True], ids=["behind", "empty"])
def test_an_unclean_leader_continues_at_the_end_of_the_bucket(start_tiered, bucket_dir, loses_disk):
    cluster = start_tiered(bucket_dir.settings() | COLLECTING, 3)
    cluster.topic("t", {"min.insync.replicas": 1}, on=[2, 3])
    cluster.write_remote("t", "ab")
    cluster.brokers[3].stop()
    cluster.write_remote("t", "cde")
    cluster.brokers[2].kill()
    if loses_disk:
        shutil.rmtree(cluster.brokers[3].partition_dir("t"))
    cluster.brokers[3].restart()
    at.elect(cluster, "t", 3, at.UNCLEAN)
    cluster.write_remote("t", "f")
    assert at.text(cluster, "t") == "abcdef"
    cluster.brokers[2].restart()
    at.elect(cluster, "t", 2)
    assert at.text(cluster, "t") == "abcdef"


def test_delayed_records_do_not_depend_on_the_bucket(start_tiered, proxied, bucket_proxy):
    cluster = start_tiered(proxied | EAGER, 3)
    cluster.topic("t", KEPT | {"ottla.delivery.max.delay.ms": 600_000, "local.retention.bytes": 1}, on=[1])
    at.write(cluster, "t", [(None, b"later", [(b"ottla-deliver-after", b"3000")])])
    eventually(lambda: cluster.offset("t", EARLIEST_PENDING) == 1)
    cluster.move("t", [2])
    with bucket_proxy.failing(), cluster.anyone() as wire:
        queues.configure(wire, "g")
        assert queues.Member(cluster.bootstrap, "g", "t").fetch() == {0: 1}


def test_a_move_between_directories_keeps_the_remote_records_and_their_producers(start_tiered, bucket_dir, tmp_path):
    dirs = [tmp_path / "a", tmp_path / "b"]
    cluster = start_tiered(bucket_dir.settings(), make=lambda own, node_id: Ottla(own, data_dirs=dirs, node_id=node_id))
    cluster.topic("t")
    retried = batches.batch([b"a"], producer=new_producer(cluster.brokers[1]))
    at.send(cluster, "t", retried)
    cluster.write_remote("t", "b")
    [other] = [folder for folder in dirs if not (folder / "t-0").exists()]
    with cluster.anyone() as wire:
        wire.call("AlterReplicaLogDirs", Dirs=[{"Path": str(other), "Topics": [{"Name": "t", "Partitions": [0]}]}])
    eventually((other / "t-0").exists)
    cluster.write_remote("t", "c")
    cluster.brokers[1].kill()
    cluster.brokers[1].restart()
    assert at.send(cluster, "t", retried)["BaseOffset"] == 0
    assert at.text(cluster, "t") == "abc"


def test_a_mirror_copies_remote_records_and_never_turns_its_tiering_off(start_tiered, start_mirror, bucket_dir):
    source = start_tiered(bucket_dir.settings())
    target = start_tiered(bucket_dir.settings() | {"mirror.metadata.refresh.interval.ms": 200})
    source.topic("t")
    source.write_remote("t", numbered(0, 9))
    mirror = Mirror(target, source).create().start("t")
    mirror.assert_equal("t")
    target.wait_remote("t")
    without_bucket = start_mirror(source, "t")
    without_bucket.assert_equal("t")
    assert at.settings_of(without_bucket.target, "t")["remote.storage.enable"] == "false"

    at.configure(
        source,
        "t",
        {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true", "max.message.bytes": 5000},
    )
    eventually(lambda: at.settings_of(target, "t")["max.message.bytes"] == "5000")
    assert at.settings_of(target, "t")["remote.storage.enable"] == "true"


def test_a_mirror_compares_a_last_batch_that_is_only_in_the_bucket(start_tiered, bucket_dir, tmp_path):
    source = start_tiered({})
    broker = source.brokers[1]
    for topic in ("same", "other"):
        source.create(topic, 1, 1)
        at.write(source, topic, "a")
    broker.stop()
    shutil.copytree(broker.data_dirs[0], tmp_path / "snapshot")
    broker.restart()
    at.write(source, "other", "b")
    target = start_tiered(bucket_dir.settings())
    mirror = Mirror(target, source).create().start("same", "other")
    for topic in ("same", "other"):
        mirror.wait_copied(topic)
        assert at.configure(target, topic, TIERED) == "NONE"
        target.wait_remote(topic)
    target.brokers[1].stop()

    broker.stop()
    recovery.restore(broker, tmp_path / "snapshot")
    broker.restart()
    for topic in ("same", "other"):
        at.write(source, topic, "xy")
    target.brokers[1].restart()
    mirror.wait_copied("same")
    eventually(lambda: "other records than the copy at offset 1" in str(mirror.partitions("other")))
    assert [at.text(target, "same"), at.text(target, "other")] == ["axy", "ab"]


def test_a_mirror_truncates_within_an_uploaded_object(start_tiered, start_source, bucket_dir):
    source = start_source(size=3)
    source.create("t", -1, configs={"min.insync.replicas": 1}, assignments=[{"PartitionIndex": 0, "BrokerIds": [2, 3]}])
    at.write(source, "t", "ab")
    source.brokers[3].stop()
    at.write(source, "t", "cde")
    target = start_tiered(bucket_dir.settings() | COLLECTING, 3)
    mirror = Mirror(target, source, {"mirror.unclean.leader.election.enable": "true"}).create().start("t")
    mirror.wait_copied("t")
    assert at.configure(target, "t", TIERED) == "NONE"
    target.wait_remote("t")
    assert at.text(target, "t") == "abcde"

    source.brokers[2].kill()
    source.brokers[3].restart()
    at.elect(source, "t", 3, at.UNCLEAN)
    at.write(source, "t", "vwxyz")
    mirror.wait_copied("t")
    for _ in range(3):
        target.wait_remote("t")
        assert (target.offset("t", EARLIEST), at.text(target, "t")) == (0, "abvwxyz")
        at.elect_next(target, "t")


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timeout(600)
def test_a_mirror_copies_ten_times_its_disk_and_is_promoted(start_tiered, bucket_dir):
    settings = bucket_dir.settings() | {"ottla.tier.object.bytes": 2 << 20}
    source = start_tiered(settings)
    source.topic("t", {"local.retention.ms": -2})
    batch = batches.batch([b"v" * 500_000])
    for _ in range(1000):
        at.send(source, "t", batch)
    with disks.small_disk(48) as folder:
        target = start_tiered(settings, make=lambda own, node_id: Ottla(own, data_dirs=[folder], node_id=node_id))
        mirror = Mirror(target, source).create().start("t")
        eventually(lambda: target.offset("t", LATEST) == 1000, 400, pause=1)
        mirror.promote("t")
        assert list(at.records(target, "t")) == list(range(1000))


@pytest.mark.long
@pytest.mark.root
def test_a_follower_with_a_small_disk_blocks_no_producer_for_long(start_tiered, bucket_dir):
    with disks.small_disk(48) as folder:

        def make(settings, node_id):
            return Ottla(settings, data_dirs=[folder] if node_id == 3 else None, node_id=node_id)

        settings = {"ottla.tier.object.bytes": 30 << 20, "replica.lag.time.max.ms": 3000}
        cluster = start_tiered(bucket_dir.settings() | settings, 3, make=make)
        cluster.topic("t", {"local.retention.ms": -2}, on=[1, 3])
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
        for _ in range(200):
            producer.produce("t", b"v" * 500_000)
            assert producer.flush(60) == 0
        assert list(at.records(cluster, "t")) == list(range(200))


def test_a_new_leader_describes_its_tiers_at_once(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | {"remote.log.manager.task.interval.ms": 30_000}, 3)
    cluster.topic("t")
    for written in range(1, 5):
        at.elect_next(cluster, "t")
        at.write(cluster, "t", "a")
        described = json.loads(cluster.run("cluster tiers -o json"))
        assert [partition["high_watermark"] for partition in described] == [written]
