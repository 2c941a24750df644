"""Volumes that fill up are replaced with larger ones, or grow by themselves."""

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


def test_a_volume_grows_up_to_its_limit(other_cluster, tmp_path, request):
    """The test does the work of the storage driver."""
    cluster, namespace, claim = other_cluster, other_cluster.namespace, f"data-{other_cluster.name}-0"
    expandable = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": cluster.name}}
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g", "tmpfs", tmp_path], check=True)
    request.addfinalizer(lambda: subprocess.run(["umount", "--lazy", tmp_path], check=True))
    storage = {"size": "1Gi", "autoGrow": {"limit": "1500Mi", "atPercent": 10}}

    def requested():
        return namespace.get("pvc", claim)["spec"]["resources"]["requests"]["storage"]

    with namespace.having({**expandable, "provisioner": "example.com/test", "allowVolumeExpansion": True}):
        volumes.claim(cluster, 0, cluster.name)
        volumes.provide(cluster, 0, tmp_path, cluster.name)
        cluster.create(replicas=1, storage=storage).wait_settled(1)
        before = cluster.uids()
        assert requested() == "1Gi"
        subprocess.run(["fallocate", "--length=200M", tmp_path / "ballast"], check=True)
        for size in ("1280Mi", "1500Mi"):
            eventually(lambda size=size: requested() == size, 120)
            subprocess.run(["mount", "-o", f"remount,size={size[:-1]}", tmp_path], check=True)
            namespace.patch("pvc", claim, {"status": {"capacity": {"storage": size}}}, "--subresource=status")
        eventually(lambda: cluster.condition("VolumeLimitReached")[0] == "True", 60)
        cluster.create(replicas=1, storage=storage).wait_settled(1)
        assert (requested(), cluster.uids()) == ("1500Mi", before)
