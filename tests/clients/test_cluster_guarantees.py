"""Cells of the durability table in docs/concepts/guarantees.md that need replicas in a known state."""

import shutil

import pytest
from test_cluster import code
from test_cluster_durability import create, end_offset, kill, kill_all, start, write

from harness import batches
from harness.cluster import Cluster
from harness.disks import simulate_reboot
from harness.transactions import Client
from harness.wire import produce

pytestmark = [pytest.mark.ottla_only("unclean recovery and the files of a data directory"), pytest.mark.timeout(180)]


@pytest.mark.parametrize(
    ("event", "is_kept"),
    [
        ("kill", True),
        pytest.param("power", True, marks=pytest.mark.long),
        pytest.param("disk", False, marks=pytest.mark.long),
    ],
)
def test_a_record_with_acks_1_needs_only_the_leader_and_lasts_as_long_as_its_log(event, is_kept):
    with Cluster() as cluster:
        create(cluster, [1, 2])
        write(cluster)
        kill(cluster, 2)
        with cluster.brokers[1].wire() as wire:
            assert code(produce(wire, "t", batches.batch([b"weak"]), acks=1)) == "NONE"
        kill_all(cluster)
        for broker in cluster.brokers.values() if event == "power" else ():
            simulate_reboot(broker)
        if event == "disk":
            shutil.rmtree(cluster.brokers[1].partition_dir("t"))
        start(cluster, 1, 3)
        start(cluster, 2)
        write(cluster)
        with Client(cluster.bootstrap) as client:
            values = client.read("t")
        assert len(values) >= 2 and ("weak" in values) == is_kept


@pytest.mark.long
def test_a_record_with_acks_all_survives_the_loss_of_all_logs_but_one():
    with Cluster() as cluster:
        create(cluster, [1, 2, 3], {"min.insync.replicas": 3})
        end = write(cluster, 5)
        kill_all(cluster)
        for number in (1, 2):
            shutil.rmtree(cluster.brokers[number].partition_dir("t"))
        start(cluster, 1, 2, 3)
        assert end_offset(cluster) == end
