"""Copied offsets never rewind a group, exceed the copy or expire."""

import pytest
from confluent_kafka import Consumer
from world import clock

from harness import partitions as at
from harness.brokers import Ottla
from harness.kafka_source import Source
from harness.mirror import Mirror
from harness.tools import run
from harness.transactions import COMMIT, GROUP_KEY, Client, code
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

EXPIRY = {
    "offsets.retention.minutes": 60,
    "offsets.retention.check.interval.ms": 100,
    "offsets.topic.num.partitions": 1,
}


@pytest.fixture
def source(start_source):
    cluster = start_source()
    cluster.create("t")
    at.write(cluster, "t", "abcdef")
    at.commit(cluster, "g", "t", 1)
    return cluster


def member(cluster, protocol="classic"):
    settings = {"group.id": "g", "group.protocol": protocol, "enable.auto.commit": False, "auto.offset.reset": "error"}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "fetch.wait.max.ms": 50, **settings})
    consumer.subscribe(["t"])
    return consumer


def take_one_and_leave(consumer):
    message = consumer.poll(60)
    consumer.commit(message, asynchronous=False)
    consumer.close()
    return message.value()


def wait_for_a_copy_of_offsets(mirror):
    at.commit(mirror.source, "witness", "t", 1)
    at.wait_committed(mirror.target, "witness", "t", 1)


@pytest.mark.parametrize("group_protocol", ["classic", "consumer"])
def test_a_moved_group_does_not_rewind_while_it_is_empty(source, start_mirror, group_protocol):
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    assert take_one_and_leave(member(mirror.target, group_protocol)) == b"b"
    mirror.target.brokers[1].kill()
    at.commit(source, "g", "t", 0)
    mirror.target.brokers[1].restart()
    wait_for_a_copy_of_offsets(mirror)
    assert take_one_and_leave(member(mirror.target, group_protocol)) == b"c"


def test_a_group_waits_for_an_offset_in_an_open_transaction(source, start_mirror):
    mirror = start_mirror(source, "t")
    at.wait_committed(mirror.target, "g", "t", 1)
    with Client(source.bootstrap) as client:
        producer = client.producer("id")
        producer.send_offset("g", "t", 4)
        consumer = member(mirror.target)
        assert consumer.poll(2) is None
        producer.finish(COMMIT)
    assert take_one_and_leave(consumer) == b"e"


def test_a_group_that_waits_for_its_members_at_the_source_is_named(source, start_mirror):
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    old = member(source)
    old.commit(old.poll(60), asynchronous=False)
    new = member(mirror.target)
    eventually(lambda: 'group "g" waits until its members have left' in str(mirror.describe()["warnings"]), 60)
    assert new.poll(1) is None
    old.close()
    assert take_one_and_leave(new) == b"c"
    eventually(lambda: "waits until" not in str(mirror.describe()["warnings"]), 60)


def test_a_group_that_reads_a_topic_in_both_clusters_is_a_problem(source, start_mirror):
    def problems():
        _, text = run([Ottla.binary(), "status", "-b", mirror.target.bootstrap], check=False)
        return [line for line in text.splitlines() if "both clusters" in line]

    source.create("other")
    mirror = start_mirror(source, "t")
    at.wait_committed(mirror.target, "g", "t", 1)
    new = member(mirror.target)
    assert new.poll(60).value() == b"b"
    old = member(source)
    assert old.poll(60).value() == b"b"
    detail = "these groups process the same records twice: g"
    assert eventually(problems, 60) == [f"mirror old has groups with members in both clusters: {detail}"]
    old.subscribe(["other"])
    eventually(lambda: not old.poll(0.1) and [row.topic for row in old.assignment()] == ["other"], 60)
    eventually(lambda: not problems(), 60)
    old.close()
    new.close()


def test_a_group_waits_for_the_members_of_a_streams_group(start_source, start_mirror, tmp_path):
    def heartbeat(**fields):
        body = {"GroupId": "g", "MemberId": "old", **fields}
        answer = client.request(lambda: client.coordinator("g", GROUP_KEY).call("StreamsGroupHeartbeat", body, 0))
        assert code(answer) == "NONE", answer
        return answer

    source = start_source("4")
    source.create("other")
    source.create("t")
    at.write(source, "t", "abc")
    at.commit(source, "g", "t", 1)
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    with Client(source.bootstrap) as client:
        topology = {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": ["t"]}]}
        tasks = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}
        heartbeat(MemberEpoch=0, RebalanceTimeoutMs=60_000, ProcessId="old", Topology=topology, **tasks)
        config = tmp_path / "source.properties"
        config.write_text(f"bootstrap.servers={source.bootstrap}")
        command = [Ottla.binary(), "mirror", "check", "--mirror-config", config, "--topics", "other"]
        assert "need group.protocol=classic" in run([*command, "-b", mirror.target.bootstrap])
        new = member(mirror.target)
        eventually(lambda: "waits until its members have left" in str(mirror.describe()["warnings"]), 30)
        assert new.poll(2) is None
        heartbeat(MemberEpoch=-1)
    assert take_one_and_leave(new) == b"b"


def test_no_group_waits_after_the_stop_of_a_promoted_topic(source, start_mirror):
    mirror = start_mirror(source, "t")
    at.wait_committed(mirror.target, "g", "t", 1)
    mirror.promote("t")
    source.brokers[1].kill()
    mirror.stop("t")
    assert take_one_and_leave(member(mirror.target)) == b"b"
    assert "a group waits" not in mirror.target.brokers[1].output(1000)


def test_an_offset_beyond_the_copy_is_lowered_until_its_records_arrive(source, start_mirror):
    mirror = start_mirror(source, "t")
    mirror.wait_copied("t")
    mirror.pause("t")
    mirror.wait_state("t", "PAUSED")
    at.write(source, "t", "gh")
    at.commit(source, "g", "t", 8)
    at.wait_committed(mirror.target, "g", "t", 6)
    mirror.resume("t")
    at.wait_committed(mirror.target, "g", "t", 8)


def test_copied_offsets_outlive_the_retention_of_offsets(source, tmp_path):
    target, wall = Source("ottla", settings=EXPIRY), clock.Clock(clock.build(tmp_path), tmp_path / "clock")
    target.brokers[1].environment |= wall.environment()
    with target:
        Mirror(target, source).create().start("t")
        at.wait_committed(target, "g", "t", 1)
        at.commit(target, "local", "t", 1)
        # An offset that expired now could not be copied again, and a failover would miss it.
        source.brokers[1].kill()
        end = at.stable_offset(target, "__consumer_offsets")
        wall.set(40 * 60)
        eventually(lambda: at.stable_offset(target, "__consumer_offsets") > end, 60)
        wall.set(80 * 60)
        at.wait_committed(target, "local", "t", -1)
        assert at.committed(target, "g", "t") == 1
