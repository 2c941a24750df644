"""Acknowledged records in a cluster whose settings change, whose power fails, and whose brokers miss events."""

import os
import shutil
import signal
import time

import pytest

from harness import batches
from harness.cluster import Cluster
from harness.disks import simulate_reboot, without_descriptors
from harness.waiting import eventually
from harness.wire import alter_config, describe_config, list_offset, produce
from test_cluster import cluster, code  # noqa: F401, a fixture

pytestmark = [pytest.mark.ottla_only("unclean recovery and the files of a data directory"), pytest.mark.timeout(300)]

TOPIC, BROKER, MINIMUM = 2, 4, "min.insync.replicas"


def create(cluster, replicas, configs=None, topic="t"):
    cluster.create(topic, -1, -1, configs, assignments=[{"PartitionIndex": 0, "BrokerIds": replicas}])


def on_leader(cluster, call, topic="t"):
    """Repeats a request at the partition's leader until it succeeds; returns the answer."""

    def attempt():
        with cluster.to_leaders(topic)(0) as wire:
            answer = call(wire)
        assert code(answer) == "NONE", answer
        return answer

    return eventually(attempt, 60)


def write(cluster, count=1, topic="t", **options):
    """Writes with acks=all; returns the offset after the last record."""
    batch = batches.batch([b"x" * 200], **options)
    return [on_leader(cluster, lambda wire: produce(wire, topic, batch), topic) for _ in range(count)][-1]["BaseOffset"] + 1


def end_offset(cluster, topic="t"):
    return on_leader(cluster, lambda wire: list_offset(wire, topic, -1), topic)["Offset"]


def kill(cluster, number):
    cluster.brokers[number].kill()
    cluster.wait_unlisted(number)


def kill_all(cluster):
    """No broker lives long enough to notice the death of another."""
    for broker in cluster.brokers.values():
        broker.signal(signal.SIGSTOP)
    for broker in cluster.brokers.values():
        broker.kill()


def start(cluster, *numbers):
    for broker in [cluster.brokers[number].launch() for number in numbers]:
        broker.wait_ready(60)


@pytest.mark.parametrize("resource", [(TOPIC, "t"), (BROKER, "")], ids=["topic", "cluster"])
def test_a_lower_minimum_does_not_let_a_replica_without_the_records_lead(cluster, resource):
    create(cluster, [1, 2])
    write(cluster)
    kill(cluster, 2)
    with cluster.anyone() as wire:
        assert code(alter_config(wire, *resource, {MINIMUM: 1})) == "NONE"
    end = write(cluster, 3)
    cluster.brokers[1].kill()
    start(cluster, 2)
    cluster.wait_unlisted(1)
    assert cluster.leader("t") == -1
    start(cluster, 1)
    assert end_offset(cluster) == end


def test_all_brokers_have_one_minimum_during_a_rolling_change_of_their_files(cluster):
    create(cluster, [1, 2, 3])

    def minimum(broker):
        with broker.wire() as wire:
            return describe_config(wire, TOPIC, "t", [MINIMUM])[1][MINIMUM]["Value"]

    for broker in cluster.brokers.values():
        assert set(map(minimum, cluster.brokers.values())) == {"2"}
        broker.stop()
        broker.settings[MINIMUM] = 1
        broker.restart()
    eventually(lambda: set(map(minimum, cluster.brokers.values())) == {"1"}, 30)
    with cluster.anyone() as wire:
        assert code(alter_config(wire, BROKER, "1", {MINIMUM: 3})) == "INVALID_REQUEST"


def test_replication_continues_when_flush_messages_is_removed_and_set(cluster):
    create(cluster, [1, 2, 3], {"flush.messages": 1, MINIMUM: 3})
    for value in (1000, 1, 5, None, 1000):
        with cluster.anyone() as wire:
            assert code(alter_config(wire, TOPIC, "t", {"flush.messages": value})) == "NONE"
        assert write(cluster, 3) == end_offset(cluster)


@pytest.mark.parametrize("third_returns", [True, False])
def test_after_a_power_outage_the_longest_log_leads(third_returns):
    with Cluster(3, {"ottla.unclean.recovery.timeout.ms": 600_000 if third_returns else 500}) as cluster:
        create(cluster, [1, 2, 3], {MINIMUM: 1})
        end = write(cluster, 20)
        kill_all(cluster)
        longest = 3 if third_returns else 2
        for number, broker in cluster.brokers.items():
            simulate_reboot(broker)
            if number != longest:
                broker.lose_flush_journal()
                os.truncate(broker.segments("t")[0], 1000 * number)
        start(cluster, 1, 2)
        if third_returns:
            assert cluster.leader("t") == -1
            start(cluster, 3)
        assert (end_offset(cluster), cluster.leader("t")) == (end, longest)
        assert write(cluster) == end + 1


def test_a_replica_with_an_emptied_segment_does_not_lead_and_is_replicated_again(cluster):
    create(cluster, [1, 2])
    end = write(cluster, 5)
    kill(cluster, 2)
    cluster.brokers[1].kill()
    os.truncate(cluster.brokers[2].segments("t")[0], 0)
    start(cluster, 2)
    cluster.wait_unlisted(1)
    assert cluster.leader("t") == -1
    start(cluster, 1)
    eventually(lambda: cluster.is_whole("t"), 60)
    assert end_offset(cluster) == end


@pytest.mark.parametrize("snapshot_bytes", [1024, 1 << 22], ids=["from a snapshot", "from the log"])
def test_logs_of_topics_deleted_while_a_broker_was_down_are_removed(snapshot_bytes):
    with Cluster(3, {"metadata.log.max.record.bytes.between.snapshots": snapshot_bytes, "log.segment.delete.delay.ms": 0}) as cluster:
        for topic in ("t", "t2"):
            create(cluster, [1, 2, 3], topic=topic)
            write(cluster, 3, topic)
        kill(cluster, 3)
        with cluster.anyone() as wire:
            wire.call("DeleteTopics", {"TopicNames": ["t", "t2"], "TimeoutMs": 10_000}, 5)
        for number in range(12):
            create(cluster, [1], topic=f"other{number}")
        start(cluster, 3)
        eventually(lambda: not list(cluster.brokers[3].data_dirs[0].glob("t*")), 30)


def test_a_voter_restored_from_an_old_copy_exits_and_keeps_its_logs(cluster, tmp_path):
    victim = cluster.brokers[cluster.controller() % 3 + 1]
    metadata = victim.data_dirs[0] / "__cluster_metadata-0"
    victim.kill()
    shutil.copytree(metadata, tmp_path / "old")
    victim.restart()
    create(cluster, [1, 2, 3])
    write(cluster)
    victim.kill()
    shutil.rmtree(metadata)
    shutil.copytree(tmp_path / "old", metadata)
    assert victim.launch().wait_exit(30) == 1
    assert "damaged or incomplete" in victim.output()
    assert victim.segments("t")[0].stat().st_size > 0


def test_a_new_leader_recognizes_a_retry_of_old_records_and_reports_no_earlier_end(cluster):
    create(cluster, [1, 2], {"flush.messages": 1000})
    options = {"producer": (7, 0, 0), "timestamps": [int(time.time() * 1000) - 2 * 86_400_000]}
    assert write(cluster, **options) == 1
    kill(cluster, 1)
    with cluster.brokers[2].wire() as wire:
        answer = list_offset(wire, "t", -1)
        assert (code(answer), answer["Offset"]) in [("OFFSET_NOT_AVAILABLE", -1), ("NONE", 1)]
        # A record above the high watermark and a new epoch leave no doubt that the end is unknown.
        assert code(produce(wire, "t", batches.batch([b"x"]), acks=1)) == "NONE"
        alter_config(wire, TOPIC, "t", {"flush.messages": 1})
        assert [code(list_offset(wire, "t", -1, version=version)) for version in (4, 5)] == ["LEADER_NOT_AVAILABLE", "OFFSET_NOT_AVAILABLE"]
        assert list_offset(wire, "t", -2)["Offset"] == 0
    start(cluster, 1)
    assert (write(cluster, **options), end_offset(cluster)) == (1, 2)


def test_a_follower_catches_up_when_it_has_file_descriptors_again(cluster):
    create(cluster, [1, 2], topic="connected")
    write(cluster, topic="connected")
    create(cluster, [1, 2])
    eventually(lambda: cluster.brokers[2].segments("t"))
    with without_descriptors(cluster.brokers[2]):
        on_leader(cluster, lambda wire: produce(wire, "t", batches.batch([b"x"]), acks=1))
        eventually(lambda: "out of file descriptors" in cluster.brokers[2].output(), 30)
    assert write(cluster) == 2
