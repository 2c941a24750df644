"""A team's namespace can be deleted at any time, and its topics and settings follow."""

import pytest
from test_teams import LISTENERS, Team

from conftest import SPEC
from harness.cluster import Cluster
from harness.release import Release, helm
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.timeout(900)]

SETTING = "share.delivery.count.limit"


@pytest.fixture(params=["watchNamespaces", pytest.param("clusterWide", marks=pytest.mark.exclusive)])
def team(request, release, other_namespace, image):
    shop = Team(other_namespace, "shop")
    is_cluster_wide = request.param == "clusterWide"
    if is_cluster_wide:
        release.scale_operator(0)
    scope = is_cluster_wide or [other_namespace.name, shop.name]
    values = {"crds.install": False, "rbac.aggregate": True, f"operator.{request.param}": scope}
    Release(other_namespace, image).install(**values)
    yield shop
    other_namespace.delete("cluster", "shared")
    helm("uninstall", "ottla", "-n", other_namespace.name, "--no-hooks")
    release.scale_operator(1)


def test_a_namespace_is_deleted_while_its_cluster_hibernates(team, other_namespace):
    cluster = Cluster(other_namespace, "shared")
    entry = {**team.entry, "groupPrefixes": ["shop"]}
    cluster.create(**SPEC, replicas=1, listeners=LISTENERS, authorization={}, teams=[entry])
    team.writer("shop-app", "shop.orders")
    team.put("Topic", "shop.scratch", deletionPolicy="Delete")
    team.put("Topic", "shop.orders", deletionPolicy="Delete")
    team.put("Group", "shop.workers", config={SETTING: "3"})
    team.expect("topics", {"shop.scratch": "Ready", "shop.orders": "Ready"})
    team.expect("groups.ottla.dev", {"shop.workers": "Ready"})
    team.expect("users", {"shop-app": "Ready"})

    def has_setting():
        return "DYNAMIC_GROUP_CONFIG" in cluster.ottla("config", "get", "group/shop.workers", "-o", "json")

    eventually(has_setting)
    cluster.change(hibernate=True)
    eventually(lambda: not cluster.pods(), 120)
    team.put("Topic", "shop.orders", deletionPolicy="Retain")
    team.destroy()

    other_namespace.run("delete", "pod", "-l", "app.kubernetes.io/component=operator")
    cluster.change(hibernate=False)
    cluster.wait_settled(1)
    eventually(lambda: "-cleanup-" not in other_namespace.run("get", "configmaps"), 90)
    topics = cluster.ottla("topic", "list")
    assert "shop.orders" in topics
    assert "shop.scratch" not in topics
    eventually(lambda: not has_setting())
    eventually(lambda: "shop-app" not in cluster.ottla("user", "list"))
