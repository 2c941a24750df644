"""Records that have left the page cache, and log directories that hang."""

import contextlib
import re
import urllib.request

import pytest
from test_cluster_incidents import ottla, reported

from harness import batches
from harness.brokers import flavour
from harness.cluster import Cluster
from harness.disks import block_disk, evict, frozen
from harness.waiting import eventually
from harness.wire import create_topic, error_name, fetch, list_offset, produce

pytestmark = [pytest.mark.ottla_only("Kafka's threads wait for disks"), pytest.mark.root, pytest.mark.timeout(180)]

ONE_THREAD = {"ottla.worker.threads": 1}


def metric(broker, prefix):
    with urllib.request.urlopen(f"{broker.http}/metrics", timeout=15) as response:
        lines = re.findall(rf"^{re.escape(prefix)}.* (\S+)$", response.read().decode(), re.MULTILINE)
    assert lines, prefix
    return sum(map(float, lines))


def write(broker, topic, partition=0, acks=-1):
    with broker.wire() as wire:
        return error_name(produce(wire, topic, batches.batch([b"value"]), partition, acks)["ErrorCode"])


def begin_write(wire, topic, partition=0):
    data = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": batches.batch([b"late"])}]}]
    return wire.send("Produce", {"Acks": 1, "TimeoutMs": 60_000, "TopicData": data}, 9)


def first_on(*dirs):
    """Gives broker 1 of a cluster these log directories."""
    return lambda settings, node_id: flavour()(settings, node_id=node_id, data_dirs=[*dirs] if node_id == 1 else None)


def create_on(cluster, topic, *replicas):
    assignments = [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(replicas)]
    cluster.create(topic, -1, -1, assignments=assignments)


@pytest.mark.parametrize("size", [100, 40_000])
def test_evicted_records_are_returned_even_to_a_fetch_that_does_not_wait(start_broker, size):
    broker = start_broker(ONE_THREAD, data_dirs=[block_disk(128) / "data"])
    with broker.wire() as wire:
        assert create_topic(wire, "t")["ErrorCode"] == 0
        for number in range(200):
            assert produce(wire, "t", batches.batch([bytes([number]) * size]))["ErrorCode"] == 0
    broker.stop()
    broker.restart()
    stored = broker.segments("t")[0].read_bytes()
    each = len(stored) // 200
    with broker.wire() as wire:
        for offset in range(0, 190, 9):
            evict(broker.partition_dir("t"))
            answer = fetch(wire, "t", offset, max_wait_ms=0, min_bytes=0, partition_max_bytes=10 * each + 1)
            assert answer["Records"] == stored[offset * each : (offset + 10) * each]
        evict(broker.partition_dir("t"))
        assert list_offset(wire, "t", 1)["Offset"] == 0
    assert metric(broker, "ottla_fetched_bytes_total{") == 22 * 10 * each
    assert metric(broker, 'ottla_fetched_bytes_total{source="disk"') > 0
    assert "rebuilding" not in broker.output(1_000)


def test_a_recent_small_batch_is_served_from_memory(start_broker):
    broker = start_broker()
    with broker.wire() as wire:
        assert create_topic(wire, "t")["ErrorCode"] == 0
        assert produce(wire, "t", batches.batch([b"value"]))["ErrorCode"] == 0
        records = fetch(wire, "t", 0)["Records"]
    assert records == broker.segments("t")[0].read_bytes()
    assert metric(broker, 'ottla_fetched_bytes_total{source="memory"') == len(records)


def test_a_hung_directory_delays_only_its_own_partitions_and_loses_their_leadership(tmp_path):
    mount = block_disk(128)
    make = first_on(tmp_path / "data", mount / "data")
    with Cluster(3, ONE_THREAD, make) as cluster, contextlib.ExitStack() as stack:
        first, second = cluster.brokers[1], cluster.brokers[2]
        create_on(cluster, "t", [1, 2, 3], [1, 2, 3], [2, 1, 3], [2, 1, 3])
        hung_led, hung_followed = (index for index in range(4) if (mount / "data" / f"t-{index}").exists())
        led, followed = sorted({0, 1, 2, 3} - {hung_led, hung_followed})
        assert hung_led < 2 <= hung_followed
        for index in range(4):
            assert write(first if index < 2 else second, "t", index) == "NONE"
        before = cluster.partitions("t")
        # More producers than the broker has threads to spare. Their logins could outlast the detection of the hang.
        producers = [stack.enter_context(first.wire()) for _ in range(300)]
        with frozen(mount):
            for wire in producers:
                begin_write(wire, "t", hung_led)
            assert write(second, "t", hung_followed, acks=1) == "NONE"
            for _ in range(20):
                assert (write(first, "t", led), write(second, "t", followed)) == ("NONE", "NONE")
            eventually(lambda: cluster.partitions("t", 1)[hung_led]["LeaderId"] == 2, 30)
            assert metric(first, f'ottla_log_dir_stall_seconds{{dir="{mount}') >= 6
            assert (write(first, "t", led), write(second, "t", followed)) == ("NONE", "NONE")
            assert all(wire.is_closed_within(20) for wire in producers)
            create_on(cluster, "new", *[[1, 2, 3]] * 4)
            assert [write(first, "new", index) for index in range(4)] == ["NONE"] * 4
            after = cluster.partitions("t", 2)
            assert (after[led], after[followed]) == (before[led], before[followed])
            _, listing = ottla(second, "cluster", "dirs", "--broker", "1")
            assert re.search(rf"{mount}\S* +hung +- +-", listing), listing
        eventually(lambda: write(second, "t", hung_led) == "NONE", 30)
        eventually(lambda: cluster.is_whole("t"), 30)
        for index in (hung_led, hung_followed):
            eventually(lambda at=index: len({item.segments("t", at)[0].read_bytes() for item in (first, second)}) == 1)
        assert metric(first, f'ottla_log_dir_wait_seconds_total{{dir="{mount}') >= 6


def test_the_idle_replicas_of_a_hung_directory_leave_their_isrs_until_it_recovers(tmp_path):
    mount = block_disk(128)
    make = first_on(tmp_path / "data", mount / "data")
    with Cluster(3, {"replica.lag.time.max.ms": 600_000}, make) as cluster:
        second = cluster.brokers[2]
        create_on(cluster, "t", *[[2, 1, 3]] * 4, *[[1, 2, 3]] * 2)
        hung = [index for index in range(6) if (mount / "data" / f"t-{index}").exists()]
        busy, idle, led = hung
        assert idle < 4 <= led
        for index in range(6):
            assert write(second if index < 4 else cluster.brokers[1], "t", index) == "NONE"

        def without_first():
            partitions = cluster.partitions("t", 2)
            return {at: partitions[at]["LeaderEpoch"] for at in range(6) if 1 not in partitions[at]["IsrNodes"]}

        def stall_seconds():
            return metric(cluster.brokers[1], f'ottla_log_dir_stall_seconds{{dir="{mount}')

        with frozen(mount):
            assert write(second, "t", busy, acks=1) == "NONE"
            eventually(lambda: list(without_first()) == hung, 30)
            epochs = without_first()
            # A replica that rejoined would be removed by the next heartbeat, in another epoch.
            removed_at = stall_seconds()
            eventually(lambda: stall_seconds() > removed_at + 3, pause=0.5)
            assert without_first() == epochs
            assert [write(second, "t", index) for index in hung] == ["NONE"] * 3
        eventually(lambda: cluster.is_whole("t"), 30)


def test_a_broker_whose_only_directory_hangs_is_fenced_until_it_recovers():
    mount = block_disk(128)
    make = first_on(mount / "data")
    with Cluster(3, make=make) as cluster, cluster.brokers[1].wire() as wire:
        create_on(cluster, "t", [1, 2, 3])
        with frozen(mount):
            begin_write(wire, "t")
            cluster.wait_unlisted(1)
            eventually(lambda: write(cluster.brokers[2], "t") == "NONE")
            # The hung broker is the only bootstrap address, the first of several, or none of them.
            reported(cluster.brokers[1], f"the bootstrap broker .*: log directory {mount}/data of broker 1 hangs")
            reported(cluster, f"log directory {mount}/data of broker 1 hangs")
            reported(cluster.brokers[2], f"log directory {mount}/data of broker 1 is offline: a write has hung")
            status, text = ottla(cluster, "topic", "describe", "t")
            assert status == 0, text
        eventually(lambda: cluster.is_whole("t"), 40)


def test_a_broker_that_hangs_in_creating_a_replica_is_fenced_and_serves_no_old_metadata(tmp_path):
    mount = block_disk(128)
    make = first_on(tmp_path / "data", mount / "data")
    with Cluster(3, make=make) as cluster, cluster.brokers[1].wire() as hung, cluster.brokers[2].wire() as wire:
        with frozen(mount):
            topic = {"Name": "t", "NumPartitions": 4, "ReplicationFactor": 3}
            wire.send("CreateTopics", Topics=[topic], timeoutMs=60_000)
            cluster.wait_unlisted(1)
            hung.send("Metadata", {"Topics": []}, 12)
            assert hung.is_closed_within(10)
        eventually(lambda: cluster.is_whole("t"), 40)


def test_a_controller_that_hangs_in_deleting_a_replica_hands_over_and_is_named(tmp_path):
    mounts = {number: block_disk(128) for number in (1, 2, 3)}

    def make(settings, node_id):
        return flavour()(settings, node_id=node_id, data_dirs=[tmp_path / str(node_id), mounts[node_id] / "data"])

    with Cluster(3, make=make) as cluster:
        cluster.create("t", 4)
        hung = cluster.controller()
        other = cluster.brokers[hung % 3 + 1]
        with frozen(mounts[hung]), other.wire() as wire:
            wire.send("DeleteTopics", Topics=[{"Name": "t"}], TimeoutMs=60_000)
            reported(other, f"log directory {mounts[hung]}/data of broker {hung} is offline: a write has hung")
            status, text = ottla(other, "topic", "create", "later", "--replication-factor", "2")
            assert status == 0, text
        reported(other, "healthy", exit_code=0)
