"""A declared queue keeps its jobs and dead letters from retention, and is refused before it fills a volume."""

import contextlib
import json
import os

import pytest

from harness import batches
from harness import partitions as at
from harness.cli import Shell
from harness.cluster import Cluster
from harness.disks import fill as fill_disk
from harness.disks import small_disk
from harness.mirror import metric, offset_range
from harness.queues import ACCEPT, REJECT, SETTINGS, Queue
from harness.tiers import EARLIEST
from harness.transactions import code
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("job queues"), pytest.mark.own_security("the commands use plaintext")]

# Each record gets its own segment, which expires at once.
EXPIRING = {"log.retention.ms": 1, "log.roll.ms": 1, "log.retention.check.interval.ms": 100}


def declare(cluster, tmp_path, name="q"):
    return Queue(Shell(tmp_path, cluster.bootstrap), cluster.bootstrap, name).create()


def wait_for_start(cluster, topic, offset):
    eventually(lambda: offset_range(cluster, topic)[0] == offset, 60)


def take(queue, count, command="true"):
    queue.shell(f"ottla consume {queue.name} --queue {queue.name} --count {count} --exec '{command}'")


@pytest.mark.parametrize("configs", [{}, {"retention.bytes": 1, "ottla.retention.unfinished.bytes": 1 << 30}])
def test_jobs_stay_until_they_are_finished_and_letters_until_they_are_redriven(tmp_path, configs):
    with Cluster(3, SETTINGS | EXPIRING | {"default.replication.factor": 3}) as cluster:
        cluster.create("q", configs=configs)
        queue = declare(cluster, tmp_path)
        at.write(cluster, "q", "abc")
        take(queue, 1, "exit 65")
        wait_for_start(cluster, "q", 1)
        at.elect_next(cluster, "q")
        take(queue, 1)
        wait_for_start(cluster, "q", 2)
        assert (at.text(cluster, "q"), at.text(cluster, "dlq.q")) == ("c", "a")
        queue.shell("ottla queue redrive q")
        at.elect_next(cluster, "dlq.q")
        assert queue.shell("ottla consume q --queue q --count 1") == b"a\n"
        wait_for_start(cluster, "dlq.q", 1)
        assert at.text(cluster, "q") == "c"
        eventually(lambda: queue.shell("ottla queue delete q"), 60)
        wait_for_start(cluster, "q", 3)


def test_the_bucket_keeps_unfinished_jobs(start_tiered, bucket_dir, tmp_path):
    cluster = start_tiered(bucket_dir.settings() | {"ottla.tier.collection.interval.ms": 500})
    cluster.topic("q", {"retention.ms": 500})
    queue = declare(cluster, tmp_path)
    for job in "ab":
        cluster.write_remote("q", job)
    take(queue, 1)
    eventually(lambda: cluster.offset("q", EARLIEST) == 1, 60)
    assert cluster.values("q") == ["b"]


def fill(cluster, topic):
    """Returns the number of records that were accepted."""
    for count in range(2000):
        answer = at.send(cluster, topic, batches.batch([os.urandom(200_000)]), retry=False)
        if code(answer) != "NONE":
            assert code(answer) == "KAFKA_STORAGE_ERROR" and "a queue keeps many records" in answer["ErrorMessage"]
            return count
    raise AssertionError("no record was refused")


def problems(queue):
    return [row["summary"] for row in json.loads(queue.shell("ottla cluster health -o json || true"))["problems"]]


@pytest.mark.root
def test_a_nearly_full_volume_refuses_only_the_queue_that_keeps_much(start_broker, tmp_path):
    with small_disk(96) as folder:
        broker = start_broker(SETTINGS, data_dirs=[folder / "data"])
        large = declare(broker, tmp_path, "large")
        small = Queue(large.shell, broker.bootstrap, "small").create()
        accepted = fill(broker, "large")
        small.write([b"job"])
        expected = 'topic large refuses records, because queue "large" keeps much of a nearly full volume'
        eventually(lambda: problems(large) == [expected], 60)
        assert offset_range(broker, "large") == (0, accepted)
        take(large, 1, "exit 65")
        member = large.member()
        for offset in range(1, accepted):
            assert (eventually(member.fetch), member.ack((offset, offset, ACCEPT))) == ({offset: 1}, 0)
        eventually(lambda: code(at.send(broker, "large", batches.batch([b"job"]), retry=False)) == "NONE", 60)
        broker.kill()


@pytest.mark.root
def test_a_leader_refuses_jobs_for_a_follower_whose_volume_is_nearly_full(tmp_path):
    with small_disk(256) as folder:
        cluster = Cluster(3, SETTINGS)
        cluster.brokers[2].data_dirs = [folder / "data"]
        with cluster:
            cluster.create("q", -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": [1, 2]}])
            queue = declare(cluster, tmp_path)
            for _ in range(4):
                queue.write([os.urandom(500_000)])
            space = os.statvfs(folder)
            with (folder / "other").open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - (16 << 20))

            def answer():
                return code(at.send(cluster, "q", batches.batch([b"job"]), retry=False))

            eventually(lambda: answer() == "KAFKA_STORAGE_ERROR", 60, pause=0.2)
            assert metric(cluster, "ottla_share_large_backlog_bytes") >= 2_000_000
            (folder / "other").unlink()
            eventually(lambda: answer() == "NONE", 60, pause=0.2)


@pytest.mark.root
def test_jobs_are_finished_while_the_volumes_of_all_replicas_are_full(tmp_path):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(3, SETTINGS | {"share.coordinator.state.topic.replication.factor": 3})
        for broker in cluster.brokers.values():
            broker.data_dirs = [stack.enter_context(small_disk(64)) / "data"]
        queue = declare(stack.enter_context(cluster), tmp_path)
        at.write(cluster, "q", "ab")
        member = queue.member()
        assert (eventually(member.fetch), member.ack((0, 0, ACCEPT))) == ({0: 1}, 0)
        for number, broker in cluster.brokers.items():
            topic = f"filler-{number}"
            cluster.create(topic, -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": [number]}])
            fill_disk(broker.data_dirs[0].parent)
            answer = at.send(cluster, topic, batches.batch([os.urandom(200_000)]), retry=False)
            assert code(answer) == "KAFKA_STORAGE_ERROR"

        def finish_at_leader():
            # Each volume that filled up has handed the leadership to one that still had room.
            moved = member.at_leader_of(0)
            return list(moved.fetch(wait_ms=1_000)) == [1] and moved.ack((1, 1, ACCEPT)) == 0

        eventually(finish_at_leader, 60)


@pytest.mark.root
def test_dead_letters_wait_instead_of_filling_the_volume(start_broker, tmp_path):
    with small_disk(96) as folder:
        broker = start_broker(SETTINGS, data_dirs=[folder / "data"])
        queue = declare(broker, tmp_path)
        fill(broker, "q")
        member = queue.member()
        for _ in range(100):
            (offset,) = eventually(member.fetch)
            assert member.ack((offset, offset, REJECT)) == 0
        eventually(lambda: any("dead letters" in summary for summary in problems(queue)), 60)
        queue.shell("ottla produce other 'there is room'")
        assert 0 < offset_range(broker, "dlq.q")[1] < 10
        broker.kill()
