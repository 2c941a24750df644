"""No way of deploying the chart deletes a cluster that the values merely omit."""

import json

import pytest

from harness.cluster import Cluster, Topic
from harness.kubectl import Refused
from harness.release import Release
from harness.waiting import eventually

pytestmark = pytest.mark.operator

BASE = {"crds.install": False}
ORDERS = {"partitions": 2, "deletionPolicy": "Delete", "config": {"retention.ms": "-1"}}
VALUES = {**BASE, "cluster": {"enabled": True, "spec": {"replicas": 1, "storage": {"size": "20Gi"}}}, "topics": {"orders": ORDERS}}


@pytest.mark.long
def test_upgrades_with_fewer_values_keep_everything_until_the_release_is_uninstalled(other_namespace, image):
    release, mine = Release(other_namespace, image, name="mine"), Cluster(other_namespace, "mine")
    release.install(**VALUES)
    by_hand = Topic(mine, "by-hand").create(deletionPolicy="Delete")
    by_hand.wait_ready()
    mine.ottla("produce", "orders", "kept")
    before = mine.uids(), mine.get()["spec"]

    with pytest.raises(AssertionError, match="partitions can only grow"):
        release.upgrade(**{**VALUES, "cluster.spec.replicas": 2, "topics": {"orders": {"partitions": 1}}})
    release.upgrade(**BASE, topics={"orders": {"remove": True}, "renamed": {**ORDERS, "topicName": "orders"}})
    release.upgrade(**BASE, cluster={"enabled": True}, topics={"renamed": {}})
    release.upgrade(**BASE)
    assert (mine.uids(), mine.get()["spec"]) == before
    assert Topic(mine, "renamed").wait_ready()["spec"]["config"] == ORDERS["config"]
    assert mine.read("orders") == ["kept"]

    release.uninstall()
    assert not other_namespace.get("clusters") and not mine.pods() and mine.claims()
    assert not by_hand.get()["metadata"].get("finalizers")


@pytest.mark.long
def test_rendered_manifests_can_be_applied_repeatedly_and_pruned(other_namespace, image, tmp_path):
    release, mine = Release(other_namespace, image, name="mine"), Cluster(other_namespace, "mine")
    (tmp_path / "kustomization.yaml").write_text("resources: [rendered.yaml]")
    kinds = ("core/v1/ConfigMap", "ottla.dev/v1/Cluster", "ottla.dev/v1/Topic")
    prune = ["--prune", "-l", "app.kubernetes.io/part-of=ottla", *(f"--prune-allowlist={kind}" for kind in kinds)]

    def deploy(values, *args):
        (tmp_path / "rendered.yaml").write_text(release.template(**values))
        other_namespace.run("apply", "-k", str(tmp_path), *args)
        eventually(lambda: all(job["status"].get("succeeded") for job in other_namespace.get("jobs")))

    deploy(VALUES)
    Topic(mine, "orders").wait_ready()
    mine.ottla("produce", "orders", "kept")
    before = mine.uids()
    for values, moves in (({**VALUES, "cluster.spec.rollout.maxMoves": 7}, 7), (VALUES, 20), (BASE, 20)):
        deploy(values, *prune)
        assert mine.get()["spec"]["rollout"]["maxMoves"] == moves
    assert not other_namespace.find("configmap", "mine-ottla-resources")
    assert mine.uids() == before and mine.read("orders") == ["kept"]

    deploy({**BASE, "cluster.remove": True})
    assert not other_namespace.get("clusters")
    orders = Topic(mine, "orders")
    eventually(lambda: orders.condition()[1] == "ClusterMissing" and not orders.get()["metadata"].get("finalizers"), 20)


@pytest.mark.parametrize("spec,sentence", [
    ({"replica": 5}, 'unknown field "spec.replica"'),
    ({"podTemplate": {"env": [{"name": "A", "valeu": "b"}]}}, 'unknown field "spec.podTemplate.env[0].valeu"'),
    ({"podTemplate": {"env": [{"value": "b"}]}}, "spec.podTemplate.env[0].name: Required value"),
    ({"replicas": 0}, "spec.replicas should be greater than or equal to 1, unless a pool has brokers"),
    ({"replicas": -1}, "spec.replicas in body should be greater than or equal to 0"),
    ({"replicas": "3"}, 'spec.replicas in body must be of type integer: "string"'),
    ({"storage": {"retention": {"whenDeleted": "Keep"}}}, 'Unsupported value: "Keep": supported values: "Retain", "Delete"'),
    ({"storage": {"size": "10GB"}}, "must be a quantity above zero"),
    ({"config": {"listeners": "x"}}, "are set by the operator"),
])
def test_the_chart_refuses_a_typo_in_the_words_of_the_api_server(release, spec, sentence):
    with pytest.raises(Refused) as by_server:
        # kubectl validates a List by itself, so this is sent as a single document.
        release.namespace.apply(json.dumps({"apiVersion": "ottla.dev/v1", "kind": "Cluster", "metadata": {"name": "typo"}, "spec": spec}))
    with pytest.raises(AssertionError) as by_chart:
        release.template(cluster={"enabled": True, "spec": spec})
    assert sentence in str(by_server.value) and sentence in str(by_chart.value)
