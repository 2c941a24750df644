"""Metrics, the CLI and the health check agree on lag and on under-replication, and show nothing unknown as 0."""

import json
import time

import pytest
from confluent_kafka import Producer
from test_cluster_durability import create, write
from test_cluster_incidents import ottla, reported
from test_cluster_isolation import SETTINGS, isolate, key_at, roles
from test_groups_metrics import scrape, start
from test_groups_wire import code, commit, enter

from conftest import wait_for_leader
from harness.cluster import Cluster
from harness.relays import RelayedCluster
from harness.transactions import GROUP_KEY
from harness.waiting import eventually
from harness.wire import create_topic

pytestmark = [pytest.mark.ottla_only("Kafka does not measure lag"), pytest.mark.timeout(180)]

MEMBER = "m" * 22
GROUP_METRICS = ("lag", "lag_seconds", "lag_unknown_partitions")


def as_json(target, *arguments):
    status, text = ottla(target, *arguments, "-o", "json")
    assert status == 0, text
    return json.loads(text)


def an_hour_ago():
    return int(time.time() * 1000) - 3_600_000


def expect_metrics(broker, group, records, is_late, unknown):
    """Waits for the group's lag in records, whether it is an hour old, and its unknown partitions."""

    def check():
        seen = scrape(broker)
        lag, seconds, partitions = (seen.get(f'ottla_group_{name}{{group="{group}"}}') for name in GROUP_METRICS)
        assert (lag and int(lag), seconds and float(seconds) >= 3600, partitions) == (records, is_late, str(unknown))
        return seen

    return eventually(check, 30)


def add_topic(broker, topic):
    with broker.wire() as wire:
        create_topic(wire, topic, 1)
        wait_for_leader(wire, topic)


def join_with_offsets(broker, subscribed, **offsets):
    """Gives the group `live` offsets in partition 0 of some topics, and then a member."""
    with broker.wire() as wire:
        for topic, offset in offsets.items():
            assert code(commit(wire, "live", topic, offset)) == "NONE"
        enter(wire, "live", subscribed, MEMBER)


def test_a_partition_without_a_commit_is_unknown_until_new_records_wait(start_broker):
    broker = start(start_broker)
    join_with_offsets(broker, "t", t=10)
    expect_metrics(broker, "live", None, None, unknown=1)
    described = as_json(broker, "group", "describe", "live")
    assert (described["lag"], described["unknown_partitions"]) == (None, 1)
    assert [row["lag"] for row in described["partitions"]] == [0, None]
    assert "the lag of 1 group is unknown" in ottla(broker, "status", "--max-lag", "60")[1]
    assert ottla(broker, "produce", "t", "-p", "1", "new", "--timestamp", str(an_hour_ago()))[0] == 0
    expect_metrics(broker, "live", 1, True, unknown=1)
    reported(broker, 'group "live" is lagging: 1 record and 1 h .* with 1 member')


def test_a_running_group_without_any_commit_is_a_notice_while_old_records_wait(start_broker):
    def notices(*flags):
        found = as_json(broker, "status", *flags)["notices"]
        return [one["detail"] for one in found if one["code"] == "GroupsNeverCommitted"]

    broker = start(start_broker)
    add_topic(broker, "new")
    assert ottla(broker, "produce", "new", "x")[0] == 0
    with broker.wire() as wire:
        member = enter(wire, "live", "t", MEMBER)
        enter(wire, "next", "new", MEMBER)
        [detail] = eventually(notices, 30)
        assert detail.startswith('"live", although records have waited for up to 1 h ')
        assert notices("--max-lag", "86400") == []
        assert "unknown or only a lower bound for live, next" in ottla(broker, "group", "list")[1]
        assert code(commit(wire, "live", "t", 10, MEMBER, member["MemberEpoch"])) == "NONE"
    eventually(lambda: not notices(), 30)


def test_an_unknown_partition_does_not_hide_a_stuck_one(start_broker):
    broker = start(start_broker)
    join_with_offsets(broker, "t", t=4)
    expect_metrics(broker, "live", 6, True, unknown=1)
    assert "at least 6" in ottla(broker, "group", "describe", "live")[1]


def test_an_offset_beyond_the_end_has_an_unknown_lag(start_broker):
    broker = start(start_broker)
    join_with_offsets(broker, "t", t=11)
    expect_metrics(broker, "live", None, None, unknown=2)
    assert "the committed offset is beyond the end of 1 partition" in ottla(broker, "group", "describe", "live")[1]


def test_the_offset_minus_one_is_no_offset(start_broker):
    broker = start(start_broker)
    join_with_offsets(broker, "t", t=-1)
    seen = expect_metrics(broker, "live", None, None, unknown=2)
    assert [name for name in seen if name.startswith("ottla_group_partition_")] == []


def test_a_topic_that_a_running_group_has_left_is_not_part_of_its_lag(start_broker):
    broker = start(start_broker)
    add_topic(broker, "empty")
    join_with_offsets(broker, "empty", t=4)
    seen = expect_metrics(broker, "live", 0, False, unknown=0)
    assert seen['ottla_group_topic_lag{group="live",topic="t"}'] == "6"
    assert 'ottla_group_topic_lag_seconds{group="live",topic="t"}' not in seen
    described = as_json(broker, "group", "describe", "live")
    assert (described["lag"], [row["lag"] for row in described["partitions"]]) == (0, [0, 6])
    assert as_json(broker, "status", "--max-lag", "60")["problems"] == []


def test_a_long_aborted_transaction_is_no_lag_and_hides_no_record(start_broker):
    broker, batches = start(start_broker), 1_500
    add_topic(broker, "txn")
    settings = {"transactional.id": "import", "batch.num.messages": 1, "linger.ms": 0}
    producer = Producer({"bootstrap.servers": broker.bootstrap, **settings})
    producer.init_transactions(30)

    def transact(count, end):
        producer.begin_transaction()
        for _ in range(count):
            producer.produce("txn", b"x", timestamp=an_hour_ago())
        assert producer.flush(60) == 0
        end(30)

    transact(batches, producer.abort_transaction)
    with broker.wire() as wire:
        assert code(commit(wire, "done", "txn", 0)) == "NONE"
    expect_metrics(broker, "done", 0, False, unknown=0)
    described = as_json(broker, "group", "describe", "done")
    assert (described["lag"], described["partitions"][0]["end_offset"]) == (0, batches + 1)
    transact(1, producer.commit_transaction)
    expect_metrics(broker, "done", batches + 3, True, unknown=0)


@pytest.mark.parametrize("limit", ["ottla.metrics.groups.max", "ottla.metrics.group.partitions.max"])
def test_a_limit_leaves_out_groups_without_members_first(start_broker, limit):
    broker = start(start_broker, **{limit: 2, "offsets.topic.num.partitions": 1})
    with broker.wire() as wire:
        for group in ("behind", "console-consumer-1", "done"):
            assert code(commit(wire, group, "t", 10)) == "NONE"
    join_with_offsets(broker, "t", t=4)
    seen = expect_metrics(broker, "live", 6, True, unknown=1)
    assert 'ottla_group_lag{group="console-consumer-1"}' not in seen
    assert seen["ottla_groups_left_out"] == ("2" if limit == "ottla.metrics.groups.max" else "3")
    reported(broker, "does not measure the lag of all groups")
    status, text = ottla(broker, "cluster", "health", "--max-lag", "86400")
    assert status == 1 and "does not measure the lag of all groups" in text and "is lagging" not in text, text


@pytest.mark.own_security("relays a listener of its own")
def test_a_broker_that_is_cut_off_reports_no_groups_and_no_isr_totals():
    with RelayedCluster(settings=SETTINGS) as cluster:
        cluster.create("t")
        number = roles(cluster)[1]
        broker, group = cluster.brokers[number], key_at(cluster, number, GROUP_KEY)
        with broker.wire() as wire:
            eventually(lambda: code(commit(wire, group, "t", 0)) == "NONE", 30)
        assert "ottla_under_min_isr_partitions" in expect_metrics(broker, group, 0, False, unknown=0)
        isolate(cluster, number)
        stale = ("ottla_under_", "ottla_groups{")
        eventually(lambda: not [name for name in scrape(broker) if group in name or name.startswith(stale)])
        assert scrape(broker)["ottla_group_offset_commits_total"] == "1"


def test_a_replica_that_a_move_adds_is_not_missing():
    with Cluster() as cluster:
        create(cluster, [1, 2])
        write(cluster, 10)
        cluster.brokers[3].stop()
        with cluster.brokers[1].wire() as wire:
            moved = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": [1, 2, 3]}]}]
            wire.call("AlterPartitionReassignments", {"TimeoutMs": 30_000, "Topics": moved}, 0)
        leader = cluster.brokers[1]
        eventually(lambda: scrape(leader)['ottla_partition_replicas{topic="t",partition="0"}'] == "3", 30)
        seen = scrape(leader)
        assert seen['ottla_partition_under_replicated{topic="t",partition="0"}'] == "0"
        assert seen["ottla_under_replicated_partitions"] == "0"
        assert as_json(leader, "topic", "list")[0]["under_replicated"] == 0
        assert as_json(leader, "topic", "describe", "t")[0]["partitions"][0]["state"] == "ok"
        assert as_json(leader, "cluster", "info")["under_replicated_partitions"] == 0
