"""Rollbacks between revisions of this chart. The Clusters are paused, because only their specs matter."""

import pytest

from harness.cluster import Cluster, Topic
from harness.release import Release
from harness.waiting import eventually

pytestmark = pytest.mark.operator

PLAINTEXT = [{"name": "plaintext", "port": 9092, "tls": False}, {"name": "second", "port": 9094, "tls": False}]


def values(guard, partitions=1, secure=False, size="1Gi", **spec):
    return {
        "crds.install": False,
        "rollbackGuard.enabled": guard,
        "cluster": {"enabled": True, "secure": secure, "spec": {"paused": True, "storage": {"size": size}, **spec}},
        "topics": {"orders": {"partitions": partitions, "config": {"max.message.bytes": f"{partitions}000"}}},
    }


@pytest.fixture
def mine(other_namespace, image):
    release = Release(other_namespace, image, name="mine")
    yield release, Cluster(other_namespace, "mine")
    other_namespace.delete("validatingwebhookconfiguration", f"mine-ottla-rollback-guard.{other_namespace.name}")


def test_a_rollback_keeps_what_cannot_shrink_and_is_refused_if_it_opens_the_cluster(mine):
    release, cluster = mine
    release.install("--wait", **values(True))
    release.upgrade(**values(True, partitions=2, size="2Gi", listeners=PLAINTEXT))
    assert "spec.partitions stays 2" in release.rollback(1)
    spec, topic = cluster.get()["spec"], Topic(cluster, "orders").get()["spec"]
    assert ([listener["port"] for listener in spec["listeners"]], spec["storage"]["size"]) == ([9092], "2Gi")
    assert (topic["partitions"], topic["config"]) == (2, {"max.message.bytes": "1000"})

    cluster.change(listeners=[{"name": "tls", "port": 9093}])
    assert "spec.listeners could widen access" in release.refused_rollback(2)


@pytest.mark.long
def test_without_the_guard_a_rollback_neither_opens_the_cluster_nor_locks_the_release(mine):
    release, cluster = mine
    release.install(**values(False))
    release.upgrade(**values(False, partitions=2, secure=True))
    secured = cluster.get()["spec"]
    printed = release.rollback(1)
    assert "not rolled back: Cluster mine" in printed and "spec.authorization could widen access" in printed
    assert cluster.get()["spec"] == secured
    assert Topic(cluster, "orders").get()["spec"]["config"] == {"max.message.bytes": "1000"}
    release.upgrade(**values(False, partitions=2, secure=True))


@pytest.mark.long
def test_immutable_fields_revoked_access_and_failed_revisions_refuse_a_rollback(mine):
    release, cluster = mine
    reader = {"acls": [{"resource": "Topic", "name": "orders", "operations": ["Read"]}], "deletionPolicy": "Retain"}
    first = values(True)
    first["topics"]["orders"]["topicName"] = "first"
    release.install("--wait", **first, users={"a": reader, "b": reader})
    Topic(cluster, "orders").delete()
    release.upgrade(**values(True, partitions=2), users={"a": {"deletionPolicy": "Retain"}, "b": {"remove": True}})
    refusal = release.refused_rollback(1)
    for reason in ("topicName cannot be changed", "User a: the revision's spec.acls", "User b: it was deleted"):
        assert reason in refusal
    with pytest.raises(AssertionError, match="has been rolled back"):
        release.upgrade("--atomic", **values(True, partitions=1))
    assert "never deployed" in release.refused_rollback(3)


@pytest.mark.long
def test_an_operator_that_is_not_ready_still_refuses_a_rollback(mine):
    release, cluster = mine
    release.install(**values(True))
    never_ready = {"spec": {"readinessGates": [{"conditionType": "example.com/never"}]}}
    change = {"strategy": {"type": "Recreate", "rollingUpdate": None}, "template": never_ready}
    release.namespace.patch("deployment", release.deployment, {"spec": change})
    release.namespace.delete("cluster", cluster.name)

    def is_only_running():
        (pod,) = release.operator_pods()
        return pod["spec"]["readinessGates"] and pod["status"]["containerStatuses"][0]["ready"]

    eventually(is_only_running)
    assert "Cluster mine: it was deleted" in release.refused_rollback(1)


@pytest.mark.long
def test_a_rollback_whose_job_cannot_start_does_not_lock_the_release(mine):
    release, cluster = mine
    release.install("--wait", **values(False))
    release.upgrade(**values(False, size="2Gi"))
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "full"}, "spec": {"hard": {"pods": "1"}}}
    with release.namespace.having(quota):
        release.rollback(1, "--timeout=45s")
    assert "RollbackSkipped" in release.namespace.run("get", "events")
    release.upgrade(**values(False, size="3Gi"))
    assert cluster.get()["spec"]["storage"]["size"] == "3Gi"
