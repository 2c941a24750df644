"""Feature levels, and the check of a changed image."""

import os
import subprocess

import pytest

from harness.release import ROOT
from harness.waiting import eventually

pytestmark = pytest.mark.operator

METADATA = "ottla.metadata.version"


def levels(cluster):
    return {item["name"]: item["level"] for item in cluster.status()["features"]["levels"]}


def test_a_level_is_raised_on_request_and_a_missing_image_stops_no_broker(cluster):
    assert levels(cluster)["share.version"] == 3
    before = cluster.uids()
    try:
        cluster.ottla("cluster", "features", "--set", "transaction.version=0", "--downgrade")
        cluster.change(features={"minLevels": {METADATA: 999}})
        cluster.wait_stalled("FeatureUnsupported", METADATA)
        eventually(lambda: "transaction.version is at 0 of 2" in cluster.condition("FeaturesHeldBack")[2])
        cluster.change(features={"minLevels": {METADATA: 1, "transaction.version": 2}})
        eventually(lambda: levels(cluster)["transaction.version"] == 2)
        cluster.change(image="NOT-AN-IMAGE")
        cluster.wait_stalled("ImageUnchecked", "InvalidImageName", "checkImage")
    finally:
        cluster.change(features=None, image=None)
    cluster.wait_settled(3)
    assert cluster.uids() == before and not cluster.namespace.find("pod", f"{cluster.name}-image-check")


@pytest.mark.long
@pytest.mark.nodes
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("commit,level", [("ed53f8b", 2), ("4633718", 3), ("b5b65aa7", 5)])
def test_the_only_broker_returns_to_a_released_image_until_the_level_is_raised(other_cluster, image, commit, level):
    cluster, old = other_cluster, f"ottla-released:{commit}"
    subprocess.run([ROOT / "tests/kubernetes/released", commit, old], check=True)
    subprocess.run([os.environ["OTTLA_TEST_KUBE"], "load", old], check=True)
    subprocess.run(["docker", "image", "rm", old], check=True)
    cluster.create(**cluster.spec, replicas=1, image=old).wait_settled(1)
    for target, previous in ((image, old), (old, image)):
        cluster.change(image=target)
        cluster.wait_settled(1)
        assert (levels(cluster)[METADATA], cluster.status()["features"]["rollbackTo"]) == (level, [previous])
    cluster.change(image=image, features={"upgrade": "Automatic"})
    cluster.wait_settled(1)
    assert levels(cluster)[METADATA] > level and cluster.condition("RollbackPossible")[0] == "False"
    assert levels(cluster)["share.version"] == 3
    before = cluster.uids()
    cluster.change(image=old)
    cluster.wait_stalled("ImageIncompatible", f"{METADATA} up to {level}")
    assert cluster.uids() == before and cluster.condition("Ready")[0] == "True"
    cluster.namespace.delete("pod", f"{cluster.name}-0", wait=False)
    eventually(lambda: cluster.uids() != before and cluster.ready_pods(), what="a new pod has the working image")
