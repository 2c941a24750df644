"""A Group resource manages the settings of a group, and nothing else of it."""

import json

import pytest

from harness.cluster import Topic
from harness.kubectl import Refused, condition
from harness.waiting import eventually

pytestmark = pytest.mark.operator

KIND = "groups.ottla.dev"
LIMIT = "share.delivery.count.limit"


def test_settings_follow_the_resource_and_the_group_outlives_it(other_cluster, name):
    cluster = other_cluster.create(**other_cluster.spec, replicas=1)
    cluster.wait_settled(1)
    namespace, topic = cluster.namespace, Topic(cluster, name)

    def settings():
        entries = json.loads(cluster.ottla("config", "get", f"group/{name}", "-o", "json"))
        return {entry["key"]: entry["value"] for entry in entries if entry["source"] == "DYNAMIC_GROUP_CONFIG"}

    def expect(reason, group=name):
        eventually(lambda: condition(namespace.get(KIND, group), "Ready")[1] == reason, what=f"{group} is {reason}")

    def work(job):
        cluster.ottla("produce", topic.name, job)
        return cluster.ottla("consume", topic.name, "--queue", name, "--count", "1").strip()

    # This Group is in the values of the release.
    expect("Ready", "workers")
    topic.create(config={"ottla.delivery.max.delay.ms": "60000"}).wait_ready()
    topic.delete()  # Only the resource is deleted.
    config, by_hand = {"share.auto.offset.reset": "earliest", LIMIT: "3"}, {"ottla.share.retry.backoff.ms": "5"}
    cluster.ottla("config", "set", f"group/{name}", f"{LIMIT}=9", "ottla.share.retry.backoff.ms=5")
    spec = {"clusterRef": {"name": cluster.name}, "config": config}
    with namespace.having({"apiVersion": "ottla.dev/v1", "kind": "Group", "metadata": {"name": name}, "spec": spec}):
        expect("Ready")
        eventually(lambda: settings() == config | by_hand)
        assert work("first") == "first"
        for value, reason in (("many", "InvalidConfig"), ("1000", "Refused")):
            namespace.patch(KIND, name, {"spec": {"config": {LIMIT: value}}})
            expect(reason)
        eventually(lambda: {"ConfigChanged", "Refused"} <= dict(namespace.events("Group", name)).keys())
        with pytest.raises(Refused, match="groupId cannot be changed"):
            namespace.patch(KIND, name, {"spec": {"groupId": "other"}})
    eventually(lambda: settings() == by_hand)
    # A group that had lost its offsets would start after this record.
    assert work("second") == "second"
