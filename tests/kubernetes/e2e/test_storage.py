"""Volumes that cannot grow, are replaced, lose their claims, or are lost with their node."""

import pytest

from harness.waiting import eventually

pytestmark = pytest.mark.operator


@pytest.mark.long
def test_a_refused_expansion_blocks_nothing_and_can_be_reverted(other_cluster):
    other = other_cluster.create(**other_cluster.spec, replicas=2)
    other.wait_settled(2)
    before = other.uids()
    other.change(storage={"size": "1Ti"})
    other.wait_stalled("StorageBlocked", "must support resize", "revert spec.storage.size")
    other.change(replicas=1)
    eventually(lambda: len(other.pods()) == 1 and other.uids().items().isdisjoint(before.items()) and other.ready_pods(), 90,
               what="the scale-down, and the restart for the lower default replication factor")
    other.change(hibernate=True)
    eventually(lambda: not other.pods(), 30)
    other.change(hibernate=False, storage={"size": "1Gi"})
    other.wait_settled(1)
    assert other.condition("Stalled")[0] == "Unknown"


@pytest.mark.long
def test_volumes_are_replaced_under_load_even_after_a_mistyped_class(cluster, load, name):
    cluster.ottla("topic", "create", name, "--partitions", "3", "--replication-factor", "1")
    for partition in "012":
        cluster.ottla("produce", name, "--partition", partition, partition)
    before = cluster.claims().keys()
    cluster.change(storage={"size": "900Mi"})
    cluster.wait_stalled("StorageBlocked", "updateStrategy")
    cluster.change(storage={"class": "typo", "updateStrategy": "Replace"})
    cluster.wait_stalled("StorageBlocked", '"typo" not found')
    assert len(before - cluster.claims().keys()) == 1
    cluster.change(storage={"class": None})
    cluster.wait_settled(3, 180)
    cluster.change(storage={"updateStrategy": "InPlace"})
    replaced = [claim for uid, claim in cluster.claims().items() if uid not in before]
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in replaced] == ["900Mi"] * 3
    assert cluster.read(name) == ["0", "1", "2"]
    cluster.ottla("topic", "delete", name, "--yes")


@pytest.mark.long
def test_deleted_claims_postpone_hibernation_until_their_volumes_are_replaced(other_cluster):
    other = other_cluster.create(**other_cluster.spec)
    other.wait_settled(3)
    for topic, factor in (("single", "1"), ("kept", "3")):
        other.ottla("topic", "create", topic, "--partitions", "3", "--replication-factor", factor)
        other.ottla("produce", topic, "one", "two")
    pods, claims = other.uids(), other.claims().keys()
    other.namespace.run("delete", "pvc", "-l", f"ottla.dev/cluster={other.name}", "--wait=false")
    other.wait_stalled("ClaimDeleted", f"data-{other.name}-2", "updateStrategy")
    other.change(hibernate=True, podTemplate={"annotations": {"restart": "please"}})
    other.wait_observed()
    assert other.uids() == pods and other.condition("VolumesAtRisk")[0] == "True"
    other.change(storage={"updateStrategy": "Replace"})
    eventually(lambda: other.condition("Quiesced")[0] == "True", 300)
    assert len(other.claims().keys() - claims) == 3
    other.change(hibernate=False)
    other.wait_settled(3)
    assert other.read("single") == other.read("kept") == ["one", "two"]


@pytest.mark.nodes
@pytest.mark.long
def test_a_broker_whose_node_is_lost_gets_a_new_volume_unless_it_had_a_last_replica(release, other_cluster, nodes):
    other = other_cluster.create(**{**other_cluster.spec, "storage": {"size": "1Gi", "lostNodeTimeoutSeconds": 1}})
    other.wait_settled(3)
    other.ottla("topic", "create", "single", "--partitions", "3", "--replication-factor", "1")
    other.ottla("topic", "create", "kept", "--partitions", "3", "--replication-factor", "3")
    other.ottla("produce", "kept", "one", "two")
    placement = [pod["spec"]["nodeName"] for _, pod in sorted(other.pods().items())]
    spared = {placement[0], *(pod["spec"]["nodeName"] for pod in release.operator_pods())}
    before = other.claims().keys()
    nodes.stop(next(node for node in placement if node not in spared))
    other.wait_stalled("StorageBlocked", "last in-sync replica of single-")
    assert not any("deletionTimestamp" in claim["metadata"] for claim in other.claims().values())
    other.ottla("topic", "delete", "single", "--yes")
    other.wait_settled(3)
    assert len(before - other.claims().keys()) == 1 and other.read("kept") == ["one", "two"]
