"""The manual's procedures for a claim and a CA that were deleted by mistake."""

import json

import pytest
from test_recovery import RECORDS, filled

from harness.cluster import Topic
from harness.kubectl import kubectl
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.timeout(900)]


def test_the_volume_of_a_deleted_claim_is_kept(other_cluster):
    cluster = filled(other_cluster, replicas=1)
    namespace = cluster.namespace
    (claim,) = cluster.claims().values()
    metadata = {key: claim["metadata"][key] for key in ("name", "labels")}
    volume = claim["spec"]["volumeName"]
    namespace.run("label", "pvc", metadata["name"], "app.kubernetes.io/name-")
    namespace.delete("pvc", metadata["name"], wait=False)
    cluster.change(hibernate=True)
    cluster.wait_stalled("ClaimDeleted")
    Topic(cluster, cluster.name).create().wait_ready()
    Topic(cluster, cluster.name).delete()

    kubectl("patch", "pv", volume, "-p", json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}))
    cluster.change(paused=True, hibernate=False)
    cluster.wait_observed()
    namespace.run("delete", "statefulset", cluster.name, "--cascade=orphan")
    # Some test provisioners delete a released volume despite Retain. A reserved volume is never released.
    kubectl("patch", "pv", volume, "-p", json.dumps({"spec": {"claimRef": {"name": "reserved", "uid": None}}}))
    namespace.delete("pod", f"{cluster.name}-0")
    eventually(lambda: not namespace.find("pvc", metadata["name"]))
    kubectl("patch", "pv", volume, "-p", json.dumps({"spec": {"claimRef": None}}))
    namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim["spec"]})
    cluster.change(paused=False)
    cluster.wait_settled(1)
    assert cluster.read("kept") == RECORDS


def test_a_deleted_ca_is_restored_or_replaced_on_request(other_cluster):
    cluster = filled(other_cluster, listeners=[{"name": "tls", "port": 9093}])
    namespace = cluster.namespace
    secret = f"{cluster.name}-cluster-ca"

    def trusted():
        return namespace.get("configmap", f"{cluster.name}-ca")["data"]["ca.crt"]

    def lose():
        namespace.delete("secret", secret)
        eventually(lambda: cluster.condition("Stalled")[:2] == ("True", "CaLost"), 90)

    before = trusted()
    pods = cluster.uids()
    backup = namespace.run("get", "secret", secret, "-o", "yaml")
    assert "app.kubernetes.io/instance" not in backup
    lose()
    namespace.run("create", "-f", "-", stdin=backup)
    cluster.wait_settled(3)
    assert trusted() == before
    lose()
    namespace.run("delete", "pod", "-l", "app.kubernetes.io/component=operator")
    Topic(cluster, cluster.name).create().wait_ready(120)
    Topic(cluster, cluster.name).delete()
    cluster.change(tls={"clusterCa": {"generation": 1}})
    cluster.wait_settled(3, 240)
    assert trusted() != before and cluster.uids() == pods
    assert cluster.read("kept") == RECORDS
