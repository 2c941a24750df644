"""What a cluster without any setting keeps: acknowledged records on disk, and on as many brokers as it has."""

import pytest
from test_cluster import code
from test_cluster_durability import MINIMUM, TOPIC, end_offset, kill_all, start, write
from test_cluster_incidents import ottla, reported
from test_groups_metrics import scrape

from harness import batches
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.disks import block_disk, simulate_reboot, stalled
from harness.waiting import eventually
from harness.wire import create_topic, describe_config, fetch, produce

pytestmark = [pytest.mark.ottla_only("Kafka's defaults are not safe"), pytest.mark.timeout(180)]

BROKER, DEFAULT_CONFIG = 4, 5
UNCLEAN_ELECTIONS = "ottla_unclean_leader_elections_total"


def layout(broker, topic):
    """The numbers of replicas that the partitions have in sync, and the minimum ISR."""
    with broker.wire() as wire:
        rows = wire.call("Metadata", Topics=[{"Name": topic}])["Topics"][0]["Partitions"]
        minimum = describe_config(wire, TOPIC, topic, [MINIMUM])[1][MINIMUM]["Value"]
    return {len(row["IsrNodes"]) for row in rows}, int(minimum)


def test_a_topic_that_is_created_before_the_last_broker_starts_gets_three_replicas():
    cluster = Cluster(3, {"offsets.topic.num.partitions": 2}, defaults={})
    try:
        start(cluster, 1, 2)
        first = cluster.brokers[1]
        eventually(lambda: cluster.sees(1) == {1, 2})
        cluster.create("t", 3, -1)
        with first.wire() as wire:
            wire.call("FindCoordinator", CoordinatorKeys=["group"], KeyType=0)
        end = write(cluster, 3)
        assert layout(first, "t") == ({2}, 1)
        start(cluster, 3)
        for topic in ("t", "__consumer_offsets", "created-by-a-lookup"):
            eventually(lambda topic=topic: layout(first, topic) == ({3}, 2), 60)
        assert end_offset(cluster) == end
        with first.wire() as wire:
            settings = describe_config(wire, TOPIC, "t")[1]
        assert {entry["ConfigSource"] for entry in settings.values()} == {DEFAULT_CONFIG}
    finally:
        cluster.destroy()


@pytest.mark.parametrize(
    ("size", "settings", "factor", "minimum"), [(1, {}, 1, 1), (3, {}, 3, 2), (3, {MINIMUM: 1}, 3, 1)]
)
def test_a_broker_reports_the_defaults_that_a_new_topic_gets(size, settings, factor, minimum):
    with Cluster(size, settings, defaults={}) as cluster:
        cluster.create("t", 1, -1)
        with cluster.brokers[1].wire() as wire:
            defaults = describe_config(wire, BROKER, "1")[1]
        assert layout(cluster.brokers[1], "t") == ({factor}, minimum)
        assert [int(defaults[key]["Value"]) for key in ("default.replication.factor", MINIMUM)] == [factor, minimum]


@pytest.mark.root
def test_consumers_and_acks_all_wait_for_the_disk_and_acks_1_only_on_request():
    mount = block_disk(64)
    with Ottla(data_dirs=[mount / "data"]) as broker, broker.wire() as wire:
        record = batches.batch([b"x"])
        topics = {"default": {}, "explicit": {"flush.messages": 1}, "cached": {"flush.messages": 99}}
        for topic, configs in topics.items():
            create_topic(wire, topic, configs=configs)
            eventually(lambda topic=topic: code(produce(wire, topic, record)) == "NONE")
        with stalled(mount, broker, "write"):
            assert code(produce(wire, "cached", record)) == "NONE"
            assert code(produce(wire, "default", record, acks=1)) == "NONE"
            assert code(produce(wire, "default", record, timeout_ms=200)) == "REQUEST_TIMED_OUT"
            assert code(produce(wire, "explicit", record, acks=1, timeout_ms=200)) == "REQUEST_TIMED_OUT"
            assert fetch(wire, "default", 0)["HighWatermark"] == 1
        eventually(lambda: fetch(wire, "default", 0)["HighWatermark"] == 3)


@pytest.mark.parametrize("size", [1, 3])
def test_a_power_loss_is_reported_only_for_topics_that_do_not_sync(size):
    with Cluster(size, defaults={}) as cluster:
        for topic, configs in {"synced": {}, "cached": {"flush.messages": 1000}}.items():
            cluster.create(topic, 1, -1, configs)
            write(cluster, topic=topic)
        assert ottla(cluster, "cluster", "health")[0] == 0
        kill_all(cluster)
        for broker in cluster.brokers.values():
            simulate_reboot(broker)
        start(cluster, *cluster.brokers)
        eventually(lambda: cluster.is_whole("synced") and cluster.is_whole("cached"), 60)
        reported(cluster, "may have lost acknowledged records: flush.messages is not 1 for cached-0, and")
        assert sum(int(scrape(broker).get(UNCLEAN_ELECTIONS, 0)) for broker in cluster.brokers.values()) == 1
