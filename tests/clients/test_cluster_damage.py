"""A damaged replica gives way and is copied again, and a stale one never wins."""

import contextlib
import os
import shutil
import time

import pytest
from test_cluster_durability import create, end_offset, kill, kill_all, on_leader, write
from test_storage_faults import VALUE, delete_records, flip

from harness import batches
from harness.cluster import Cluster
from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import fetch, list_offset, produce

pytestmark = [pytest.mark.ottla_only("Kafka does not repair a damaged replica"), pytest.mark.timeout(300)]

DAMAGES = {
    "first": lambda segments: segments[0].unlink(),
    "middle": lambda segments: segments[1].unlink(),
    "last": lambda segments: segments[-1].unlink(),
    "cut": lambda segments: os.truncate(segments[1], segments[1].stat().st_size // 3),
    "changed": lambda segments: flip(segments[1]),
}


def with_records(cluster, topic, replicas):
    create(cluster, replicas, {"segment.bytes": 1 << 20}, topic)
    for _ in range(7):
        on_leader(cluster, lambda wire: produce(wire, topic, batches.batch([VALUE])), topic)


def stored(broker, topic):
    return b"".join(path.read_bytes() for path in broker.segments(topic))


def assert_healed(cluster, topic):
    """Broker 1 has set one log aside, and has the same bytes as broker 2 again."""
    victim = cluster.brokers[1]
    eventually(lambda: list(victim.data_dirs[0].glob(f"{topic}-0.*-stray/*.log")), 60)
    eventually(lambda: stored(victim, topic) == stored(cluster.brokers[2], topic) and cluster.is_whole(topic), 60)
    assert len(list(victim.data_dirs[0].glob(f"{topic}-0.*-stray"))) == 1
    with Client(cluster.brokers[2].bootstrap) as client:
        assert client.records(topic) == [(None, VALUE)] * 7


@pytest.mark.parametrize("is_running", [True, False])
def test_damaged_leaders_and_followers_are_copied_again(is_running):
    roles = {"leader": [1, 2], "follower": [2, 1]}
    topics = {f"{name}.{role}": (DAMAGES[name], roles[role]) for name in DAMAGES for role in roles}
    with Cluster(3, {"ottla.scrub.interval.ms": 300, "ottla.scrub.bytes.per.second": 1 << 30}) as cluster:
        for topic, (_, replicas) in topics.items():
            with_records(cluster, topic, replicas)
        if not is_running:
            kill_all(cluster)
        for topic, (damage, _) in topics.items():
            damage(cluster.brokers[1].segments(topic))
        if not is_running:
            cluster.start()
        for topic in topics:
            assert_healed(cluster, topic)
        assert not list(cluster.brokers[2].data_dirs[0].glob("*-stray"))


def test_readers_reveal_damage_without_the_scrub():
    with Cluster(3, {"ottla.scrub.enable": "false"}) as cluster:
        with_records(cluster, "cut", [1, 2])
        with_records(cluster, "changed", [1, 2, 3])
        for topic in ("cut", "changed"):
            DAMAGES[topic](cluster.brokers[1].segments(topic))
        with contextlib.suppress(ConnectionError), cluster.brokers[1].wire() as wire:
            fetch(wire, "cut", 3)
        cluster.brokers[3].kill()
        shutil.rmtree(cluster.brokers[3].partition_dir("changed"))
        cluster.brokers[3].restart()
        for topic in ("cut", "changed"):
            assert_healed(cluster, topic)


def test_a_consumer_gets_changed_records_from_another_replica():
    with Cluster(3, {"ottla.scrub.enable": "false"}) as cluster:
        with_records(cluster, "t", [1, 2, 3])
        # The followers have just read the records, which are sent unverified for half a second.
        time.sleep(0.6)
        flip(cluster.brokers[1].segments("t")[1])
        with Client(cluster.bootstrap) as client:
            assert client.records("t") == [(None, VALUE)] * 7
        assert_healed(cluster, "t")


def test_a_follower_confirms_a_deletion_only_when_it_has_stored_it(tmp_path):
    with Cluster(3, {"replica.lag.time.max.ms": 60_000}) as cluster:
        create(cluster, [1, 2])
        write(cluster, 10)
        follower = cluster.brokers[2]
        follower.partition_dir("t").rename(tmp_path / "moved")
        with cluster.brokers[1].wire() as wire:
            assert delete_records(wire, 7) == "NONE"
        assert follower.segments("t"), "the log was created again before the deletion was confirmed"
        eventually(lambda: cluster.is_whole("t") and stored(follower, "t"))
        with cluster.brokers[1].wire() as wire:
            assert delete_records(wire, 9) == "NONE"
        kill_all(cluster)
        shutil.rmtree(cluster.brokers[1].partition_dir("t"))
        cluster.start()
        assert on_leader(cluster, lambda wire: list_offset(wire, "t", -2))["Offset"] == 9


def test_a_disk_that_is_put_back_does_not_replace_the_current_logs(tmp_path):
    cluster, topics = Cluster(3, {"min.insync.replicas": 1}), ["a", "b", "c"]
    broker, disks = cluster.brokers[1], [tmp_path / name for name in "123"]
    broker.data_dirs = disks
    with cluster:
        for topic in topics:
            create(cluster, [1, 2], topic=topic)
            write(cluster, topic=topic)
        broker.stop()
        broker.data_dirs = disks[:1]
        broker.start()
        eventually(lambda: len(list(disks[0].glob("?-0"))) == 3 and all(map(cluster.is_whole, topics)), 60)
        kill(cluster, 2)
        for topic in topics:
            write(cluster, topic=topic)
        broker.kill()
        broker.data_dirs = disks[::-1]
        broker.start()
        assert [end_offset(cluster, topic) for topic in topics] == [2, 2, 2]
        assert sorted(path.parent for path in tmp_path.glob("*/*-stray")) == disks[1:]
