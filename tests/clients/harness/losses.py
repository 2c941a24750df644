"""Tiered clusters whose replicas have the last copies of what the bucket has lost."""

from . import partitions as at
from .tiers import KEEPING, UPLOADING, numbered
from .waiting import eventually


def first_local_offsets(cluster, topic="t"):
    return [int(broker.segments(topic)[0].stem) for broker in cluster.brokers.values()]


def run_local_retention(cluster):
    """Ends when every broker has emptied another topic, after it has applied the same limit to `t`."""
    at.configure(cluster, "t", {"local.retention.ms": 200})
    cluster.topic("witness")
    for end in (1, 2):
        at.write(cluster, "witness", "a")
        eventually(lambda end=end: first_local_offsets(cluster, "witness") == [end] * 3)


def start_partly_local(start_tiered, settings):
    """The bucket has nine records in three objects, and every broker keeps the last six on its disk."""
    cluster = start_tiered(settings | UPLOADING, 3)
    # An upload between two slow writes would make a smaller object.
    cluster.topic("t", {"remote.storage.enable": "false"}, on=list(cluster.brokers))
    at.write(cluster, "t", numbered(0, 3))
    assert at.configure(cluster, "t", {"remote.storage.enable": "true"}) == "NONE"
    eventually(lambda: first_local_offsets(cluster) == [3, 3, 3])
    assert at.configure(cluster, "t", KEEPING | {"remote.log.copy.disable": "true"}) == "NONE"
    at.write(cluster, "t", numbered(3, 9))
    assert at.configure(cluster, "t", {"remote.log.copy.disable": "false"}) == "NONE"
    cluster.wait_uploaded("t")
    return cluster


def start_kept(start_tiered, settings):
    """Brokers 1 and 2 have all nine records on their disks. Broker 3 has none, and leads."""
    cluster = start_tiered(settings | UPLOADING, 3)
    cluster.topic("t", KEEPING | {"min.insync.replicas": 1, "remote.storage.enable": "false"}, on=[1, 2])
    at.write(cluster, "t", numbered(0, 9))
    at.configure(cluster, "t", {"remote.storage.enable": "true"})
    cluster.wait_uploaded("t")
    cluster.move("t", [1, 2, 3])
    at.elect(cluster, "t", 3)
    assert first_local_offsets(cluster) == [0, 0, 9]
    return cluster


def leave_behind(cluster, number):
    """Stops a follower, and writes the records 9 to 17, which leave the disk of the leader."""
    cluster.brokers[number].stop()
    at.configure(cluster, "t", {"local.retention.ms": 200})
    cluster.write_remote("t", numbered(9, 18))


def remove(path):
    path.unlink()


def change_a_record(path):
    path.write_bytes(path.read_bytes().replace(b"...", b"!!!", 1))


def read_segments(folder):
    return b"".join(path.read_bytes() for path in sorted(folder.glob("*.log")))


def wait_set_aside(folder):
    [stray] = eventually(lambda: list(folder.parent.glob("t-0.*-stray")))
    return read_segments(stray)


def wait_deleted(folder):
    eventually(lambda: not folder.exists() and not list(folder.parent.glob("t-0.*-moved")))
    assert list(folder.parent.glob("*-stray")) == []


def elect_and_wait_for_round(cluster, leader, names):
    manifests = set(names("/manifests/"))
    at.elect(cluster, "t", leader)
    eventually(lambda: set(names("/manifests/")) - manifests)


def assert_whole_in_bucket(cluster):
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    cluster.wait_healthy()
    assert cluster.values("t") == numbered(0, 9)
