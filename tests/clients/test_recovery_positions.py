"""Groups, queues and transactions keep their place in a topic that is missing for a while after a recovery."""

import shutil
import time

import pytest
from test_cluster_recovery import create, launch_first, start

from harness.cluster import Cluster
from harness.partitions import commit
from harness.queues import ACCEPT, SETTINGS, Member, configure
from harness.recovery import METADATA, expect, ottla, recover, write
from harness.transactions import COMMIT, READ_COMMITTED, Client, code
from harness.waiting import eventually
from harness.wire import create_topic

pytestmark = [pytest.mark.ottla_only("ottla recover"), pytest.mark.own_security("the CLI connects in plaintext")]

FREQUENT_CHECKS = {**SETTINGS, "offsets.retention.check.interval.ms": 100}
VALUES = ["a", "b", "c"]


def prepare(cluster):
    """Creates the internal topics, so that a backup has them."""
    broker = cluster.brokers[1]
    create(cluster, "old", [1])
    write(broker, "old", "a")
    commit(cluster, "billing", "old", 1)
    with broker.wire() as wire:
        configure(wire, "queue")
    member = Member(cluster.bootstrap, "queue", "old")
    eventually(member.fetch)
    member.close()
    with Client(cluster.bootstrap) as client:
        client.producer("writer")


def consume_two_records(cluster):
    for value in VALUES:
        write(cluster.brokers[1], "new", value)
    commit(cluster, "billing", "new", 2)
    member = Member(cluster.bootstrap, "queue", "new")
    assert eventually(lambda: member.fetch(2)) == {0: 1, 1: 1}
    assert member.ack((0, 1, ACCEPT)) == 0
    member.close()


def lose_metadata(cluster):
    for broker in cluster.brokers.values():
        broker.kill()
        shutil.rmtree(broker.data_dirs[0] / METADATA)


def wait_for_coordinators(broker):
    """Returns once the coordinators have loaded their state and checked it several times."""
    with Client(broker.bootstrap) as client:
        assert client.committed("billing", "old") == 1
        client.describe("writer")
    Member(broker.bootstrap, "queue", "old").progress()
    time.sleep(1)


def assert_place_is_kept(cluster):
    expect(cluster.brokers[1], "new", VALUES)
    with Client(cluster.bootstrap) as client:
        assert client.committed("billing", "new") == 2
    assert eventually(Member(cluster.bootstrap, "queue", "new").fetch) == {2: 1}


def waiting_member(client):
    """Returns a function that sends a heartbeat for the topic `new`, and returns the partitions that it assigns."""
    request = {"GroupId": "queue", "MemberId": "waiting", "MemberEpoch": 0, "SubscribedTopicNames": ["new"]}

    def heartbeat():
        answer = client.request(lambda: client.coordinator("queue", 0).call("ShareGroupHeartbeat", **request))
        assert code(answer) == "NONE"
        request["MemberEpoch"] = answer["MemberEpoch"]
        return [index for row in answer["Assignment"]["TopicPartitions"] for index in row["Partitions"]]

    return heartbeat


def test_a_late_broker_brings_back_a_topic_with_its_offsets_queues_and_transactions(tmp_path):
    with Cluster(settings=FREQUENT_CHECKS) as cluster, Client(cluster.bootstrap) as client:
        one, two, late = cluster.brokers.values()
        prepare(cluster)
        ottla("cluster", "backup", tmp_path / "backup", "-b", one.bootstrap)
        create(cluster, "new", [3])
        create(cluster, "pending", [3])
        consume_two_records(cluster)
        producer = client.producer("other", timeout_ms=600_000)
        producer.write("pending", "v")
        late.stop()
        assert producer.end(COMMIT) == "NONE"
        lose_metadata(cluster)
        recover(one, "--from-backup", tmp_path / "backup", "--execute")

        launch_first(one)
        start(two)
        wait_for_coordinators(one)
        heartbeat = waiting_member(client)
        assert heartbeat() == []
        start(late)

        assert eventually(heartbeat) == [0]
        assert_place_is_kept(cluster)
        eventually(lambda: client.end_offset("pending", isolation_level=READ_COMMITTED) == 2, 30)


@pytest.fixture
def single(tmp_path):
    """A broker that has recovered without the topic `new`, whose log is stray."""
    with Cluster(1, FREQUENT_CHECKS, defaults={}) as cluster:
        broker = cluster.brokers[1]
        prepare(cluster)
        ottla("cluster", "backup", tmp_path / "backup", "-b", broker.bootstrap)
        create(cluster, "new", [1])
        consume_two_records(cluster)
        lose_metadata(cluster)
        broker.partition_dir("new").rename(broker.data_dirs[0] / f"new-0.{'1' * 32}-stray")
        recover(broker, "--from-backup", tmp_path / "backup", "--execute")
        start(broker)
        wait_for_coordinators(broker)
        yield cluster


def test_an_adopted_stray_log_has_its_offsets_and_queues(single):
    broker = single.brokers[1]
    broker.stop()
    (stray,) = recover(broker)["stray_logs"]
    recover(broker, "--adopt-stray", stray, "--execute")
    start(broker)
    assert_place_is_kept(single)


def test_another_topic_of_the_same_name_inherits_nothing(single):
    broker = single.brokers[1]
    with broker.wire() as wire:
        assert code(create_topic(wire, "new")) == "NONE"
    write(broker, "new", "other")
    with Client(single.bootstrap) as client:
        assert client.committed("billing", "new") == -1
    assert eventually(Member(single.bootstrap, "queue", "new").fetch) == {0: 1}
