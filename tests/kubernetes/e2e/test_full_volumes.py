"""Brokers that have fallen behind on full volumes get larger ones, on a class that cannot expand."""

import subprocess

import pytest

from harness import volumes
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.nodes, pytest.mark.timeout(600)]


@pytest.fixture
def small_volumes(other_cluster, tmp_path):
    """The directories of brokers 1 and 2."""
    paths = {broker: tmp_path / str(broker) for broker in (1, 2)}
    for broker, path in paths.items():
        path.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", path], check=True)
        volumes.claim(other_cluster, broker)
        volumes.provide(other_cluster, broker, path)
    yield paths.values()
    for path in paths.values():
        subprocess.run(["umount", "--lazy", path], check=True)


def test_two_full_volumes_of_three_are_replaced(other_cluster, small_volumes):
    cluster = other_cluster.create(**other_cluster.spec)
    cluster.wait_settled(3)
    options = ["--partitions=1", "--replication-factor=3", "--config=min.insync.replicas=1"]
    cluster.ottla("topic", "create", "large", *options)
    claims = cluster.claims().keys()
    for path in small_volumes:
        subprocess.run(["dd", "if=/dev/zero", f"of={path}/ballast", "bs=1M", "count=64"], check=False)
    records = [digit * 100_000 for digit in "123"]
    cluster.ottla("produce", "large", *records)
    eventually(lambda: cluster.condition("Healthy")[2].count("its volume is full") == 2, 120)
    cluster.change(storage={"size": "2Gi", "updateStrategy": "Replace"})
    cluster.wait_settled(3, 300)
    assert claims.isdisjoint(cluster.claims()) and cluster.read("large") == records
