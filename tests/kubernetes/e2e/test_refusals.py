"""A request that Kubernetes refuses is reported on the Cluster, blocks nothing else, and is retried."""

import contextlib

import pytest

from harness.cluster import Cluster
from harness.kubectl import Refused
from harness.waiting import eventually

pytestmark = pytest.mark.operator


def manifest(version, kind, name, **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


@contextlib.contextmanager
def frozen(cluster):
    """An admission policy refuses every update of the cluster's StatefulSet."""
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["statefulsets"],
            "resourceNames": [cluster.name]}
    here = {"matchLabels": {"kubernetes.io/metadata.name": cluster.namespace.name}}
    policy = {"matchConstraints": {"resourceRules": [rule], "namespaceSelector": here},
              "validations": [{"expression": "false", "message": "change freeze"}]}
    binding = {"policyName": "freeze", "validationActions": ["Deny"]}
    version = "admissionregistration.k8s.io/v1"

    def is_enforced():
        try:
            return not cluster.namespace.run("label", "statefulset", cluster.name, "a=b", "--dry-run=server")
        except Refused:
            return True

    with cluster.namespace.having([manifest(version, "ValidatingAdmissionPolicy", "freeze", spec=policy),
                                   manifest(version, "ValidatingAdmissionPolicyBinding", "freeze", spec=binding)]):
        eventually(is_enforced)
        yield


def test_objects_of_another_application_are_named_and_left_alone(other_cluster):
    shop, namespace, name = other_cluster, other_cluster.namespace, other_cluster.name
    selector = {"matchLabels": {"app": "shop"}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    others = [manifest("policy/v1", "PodDisruptionBudget", name, spec={"minAvailable": 2, "selector": selector}),
              manifest("networking.k8s.io/v1", "NetworkPolicy", name, spec={"podSelector": selector})]
    with namespace.having(others):
        with namespace.having(manifest("v1", "PersistentVolumeClaim", f"data-{name}-0", spec=claim)):
            with namespace.having(manifest("v1", "ConfigMap", f"{name}-config", data={"price": "1"})):
                before = namespace.get("configmap", f"{name}-config")
                shop.create(**shop.spec, replicas=1)
                shop.wait_stalled("NameConflict", f"ConfigMap {name}-config", "PodDisruptionBudget", "NetworkPolicy")
                assert namespace.get("configmap", f"{name}-config") == before
            shop.wait_stalled("NameConflict", f"PersistentVolumeClaim data-{name}-0")
            assert not shop.pods()
        eventually(lambda: shop.condition("Ready")[0] == "True")
        for other in others:
            metadata = namespace.get(other["kind"], name)["metadata"]
            assert metadata["generation"] == 1 and "ownerReferences" not in metadata


@pytest.mark.parametrize("impossible", ["1demo", "demo.eu"])
def test_a_name_that_no_service_can_have_is_refused(release, impossible):
    with pytest.raises(Refused, match="must start with a letter"):
        Cluster(release.namespace, impossible).create()


@pytest.mark.exits("the broker refuses an unknown setting")
@pytest.mark.long
def test_each_obstacle_to_a_first_pod_is_reported_in_turn(other_cluster):
    new = other_cluster
    with new.namespace.having(manifest("v1", "ResourceQuota", "team", spec={"hard": {"limits.cpu": "4"}})):
        eventually(lambda: new.namespace.get("resourcequota", "team")["status"]["hard"])
        new.create(replicas=1, storage={"class": "typo"}, config={"ottla.no.such.setting": "1"},
                   podTemplate={"volumes": [{"name": "tls", "secret": {"secretName": "absent"}}],
                                "volumeMounts": [{"name": "tls", "mountPath": "/tls"}]})
        new.wait_stalled("FailedCreate", "must specify limits.cpu")
        assert new.condition("Ready")[1] == "FailedCreate"
    new.wait_stalled("StorageBlocked", '"typo" not found')
    assert [reason for reason, _ in new.namespace.events("Cluster", new.name)].count("FailedCreate") == 1
    new.change(storage={"class": None})
    eventually(lambda: 'secret "absent" not found' in new.condition("Ready")[2])
    new.change(podTemplate=None)
    eventually(lambda: 'unknown setting "ottla.no.such.setting"' in new.condition("Ready")[2])
    new.change(config=None)
    new.wait_settled(1)


@pytest.mark.long
def test_a_hibernation_that_admission_refuses_keeps_the_brokers_in_service(cluster):
    before = cluster.uids()
    with frozen(cluster):
        try:
            cluster.change(hibernate=True)
            cluster.wait_stalled("RequestRefused", "change freeze")
            assert "hibernation" not in cluster.ottla("cluster", "brokers", "-o", "json")
            assert cluster.condition("Ready")[0] == "True"
        finally:
            cluster.change(hibernate=False)
            # A reconciliation of the earlier spec must not outlast the freeze.
            cluster.wait_observed()
    cluster.wait_settled(3)
    assert cluster.uids() == before


@pytest.mark.long
def test_a_cluster_without_room_to_grow_stays_ready_and_progressing(other_cluster):
    """Kubernetes limits the rate of Events per object, which the StatefulSet of the shared cluster is close to."""
    cluster = other_cluster.create(**other_cluster.spec)
    cluster.wait_settled(3)
    with cluster.namespace.having(manifest("v1", "ResourceQuota", "pods", spec={"hard": {"pods": "1"}})):
        eventually(lambda: cluster.namespace.get("resourcequota", "pods")["status"]["hard"])
        cluster.change(replicas=4)
        cluster.wait_stalled("FailedCreate", "exceeded quota")
        assert (cluster.condition("Ready")[0], cluster.condition("Progressing")[:2]) == ("True", ("True", "ScaleUp"))
        cluster.change(replicas=3)
        cluster.wait_settled(3)
