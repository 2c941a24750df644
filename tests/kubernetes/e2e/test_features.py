"""Feature levels, and the check of a changed image."""

import pytest

from harness.waiting import eventually

pytestmark = pytest.mark.operator

METADATA = "ottla.metadata.version"


def levels(cluster):
    return {item["name"]: item["level"] for item in cluster.status()["features"]["levels"]}


def test_a_level_is_raised_on_request_and_a_missing_image_stops_no_broker(cluster):
    assert levels(cluster)["share.version"] == 4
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
