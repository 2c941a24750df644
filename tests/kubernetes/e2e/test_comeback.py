"""A broker stops only if it will get a node again. The operator has the chart's default rights."""

import pytest
from test_recovery import RECORDS, filled

from harness.cluster import Cluster
from harness.release import Release
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.timeout(900)]

HOSTNAME = "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


@pytest.fixture
def demo(other_namespace, image):
    Release(other_namespace, image).install(crds={"install": False})
    return Cluster(other_namespace, "demo")


def nodes_of(cluster):
    return [pod["spec"]["nodeName"] for _, pod in sorted(cluster.pods().items())]


def wait_unschedulable(cluster, words):
    eventually(lambda: cluster.condition("Stalled")[0] == "True", 120)
    cluster.wait_stalled("Unschedulable", words)


def test_a_broker_leaves_the_node_of_its_volume_only_if_it_may_get_a_new_one(demo):
    filled(demo)
    pods = demo.uids()
    claims = demo.claims().keys()
    nodes = nodes_of(demo)
    rule = {"key": HOSTNAME, "operator": "NotIn", "values": [nodes[1]]}
    elsewhere = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}}}
    demo.change(podTemplate={"affinity": elsewhere})
    wait_unschedulable(demo, "updateStrategy")
    assert demo.uids() == pods
    demo.change(storage={"updateStrategy": "Replace"})
    demo.wait_settled(3, 240)
    assert nodes[1] not in nodes_of(demo) and len(claims - demo.claims().keys()) == nodes.count(nodes[1])
    assert demo.read("kept") == RECORDS
    assert demo.namespace.get("pods", selector="ottla.dev/scheduling-check") == []


def test_brokers_with_a_node_each_get_more_memory_only_if_it_fits(demo):
    apart = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"ottla.dev/cluster": "demo"}}}
    filled(demo, podTemplate={"affinity": {"podAntiAffinity": {REQUIRED: [apart]}}})
    pods = demo.uids()
    demo.change(resources={"requests": {"memory": "9Ti"}, "limits": {"memory": "9Ti"}})
    wait_unschedulable(demo, "Insufficient memory")
    assert demo.uids() == pods
    demo.change(resources={"requests": {"memory": "65Mi"}, "limits": {"memory": "512Mi"}})
    demo.wait_settled(3, 240)
    assert demo.uids().items().isdisjoint(pods.items())


def test_no_broker_stops_for_a_template_whose_secret_is_missing(other_cluster):
    cluster = other_cluster.create(**other_cluster.spec, replicas=1)
    cluster.wait_settled(1)
    pods = cluster.uids()
    source = {"secretKeyRef": {"name": cluster.name, "key": "token"}}
    cluster.change(podTemplate={"env": [{"name": "TOKEN", "valueFrom": source}]})
    cluster.wait_stalled("Unschedulable", f"create Secret {cluster.name}")
    cluster.namespace.run("create", "secret", "generic", cluster.name, "--from-literal=other=1")
    cluster.wait_stalled("Unschedulable", "the key token")
    assert cluster.uids() == pods
    cluster.namespace.patch("secret", cluster.name, {"stringData": {"token": "1"}})
    cluster.wait_settled(1)
    assert cluster.uids() != pods


def test_no_broker_stops_for_a_pod_that_admission_would_refuse(other_cluster):
    cluster = other_cluster.create(**other_cluster.spec, replicas=1)
    cluster.wait_settled(1)
    pods = cluster.uids()
    spec = {"limits": [{"type": "Container", "max": {"memory": "2Gi"}}]}
    with cluster.namespace.having({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "a"}, "spec": spec}):
        cluster.change(resources={"limits": {"memory": "4Gi"}})
        cluster.wait_stalled("Unschedulable", "maximum memory usage")
        assert cluster.uids() == pods
    cluster.wait_settled(1)
    assert cluster.uids() != pods


def test_a_full_quota_allows_a_restart_but_no_larger_pod(demo):
    demo.create(replicas=1, resources={"requests": {"memory": "64Mi"}, "limits": {"memory": "512Mi"}})
    demo.wait_settled(1)
    spec = {"hard": {"limits.memory": "1Ti"}}
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "a"}, "spec": spec}
    with demo.namespace.having(quota):
        used = eventually(lambda: demo.namespace.get("resourcequota", "a")["status"].get("used"))
        demo.namespace.patch("resourcequota", "a", {"spec": {"hard": used}})
        eventually(lambda: demo.namespace.get("resourcequota", "a")["status"]["hard"] == used)
        pods = demo.uids()
        demo.change(resources={"limits": {"memory": "600Mi"}})
        demo.wait_stalled("Unschedulable", "raise limits.memory in the ResourceQuota")
        assert demo.uids() == pods
        demo.change(resources={"limits": {"memory": "512Mi"}}, podTemplate={"labels": {"round": "2"}})
        demo.wait_settled(1)
        assert demo.uids() != pods


def test_no_volume_is_replaced_while_its_successor_would_be_refused(demo):
    demo.create(replicas=3, storage={"size": "1Gi", "updateStrategy": "Replace"})
    demo.wait_settled(3)
    claims = demo.claims().keys()
    common = {"apiVersion": "v1", "metadata": {"name": "a"}}
    limits = [{"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}}]
    hard = {"requests.storage": "3Gi", "persistentvolumeclaims": "3"}
    with demo.namespace.having({**common, "kind": "ResourceQuota", "spec": {"hard": hard}}):
        eventually(lambda: demo.namespace.get("resourcequota", "a")["status"].get("used") == hard)
        with demo.namespace.having({**common, "kind": "LimitRange", "spec": {"limits": limits}}):
            demo.change(storage={"size": "2Gi"})
            demo.wait_stalled("Unschedulable", "the policy that refuses its new claim")
        eventually(lambda: "raise requests.storage" in str(demo.condition("Stalled")), 120)
        assert demo.claims().keys() == claims
        demo.namespace.patch("resourcequota", "a", {"spec": {"hard": {"requests.storage": "6Gi"}}})
        demo.wait_settled(3, 400)
        assert demo.claims().keys().isdisjoint(claims)


def test_no_broker_stops_for_a_spread_that_its_volume_rules_out(demo):
    node = demo.namespace.get("nodes")[0]["metadata"]["name"]
    demo.create(replicas=3, podTemplate={"nodeSelector": {HOSTNAME: node}})
    demo.wait_settled(3)
    pods = demo.uids()
    brokers = {"matchLabels": {"ottla.dev/cluster": "demo", "app.kubernetes.io/component": "broker"}}
    spread = {"topologyKey": HOSTNAME, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": brokers}
    demo.change(podTemplate={"nodeSelector": None, "topologySpreadConstraints": [spread | {"maxSkew": 2}]})
    wait_unschedulable(demo, "topology spread constraints")
    assert demo.uids() == pods
    demo.change(podTemplate={"topologySpreadConstraints": [spread | {"maxSkew": 3}]})
    demo.wait_settled(3, 240)
    assert demo.uids().items().isdisjoint(pods.items())


@pytest.mark.parametrize(
    ("template", "cause"),
    [
        ({"volumes": [{"name": "x", "persistentVolumeClaim": {"claimName": "nope"}}]}, '"nope" not found'),
        ({"initContainers": [{"name": "x", "image": "typo:1", "imagePullPolicy": "Never"}]}, "ErrImageNeverPull"),
    ],
)
def test_no_broker_stops_for_containers_that_would_not_start(other_cluster, image, template, cause):
    cluster = other_cluster.create(**other_cluster.spec, replicas=1)
    cluster.wait_settled(1)
    pods = cluster.uids()
    cluster.change(podTemplate=template)
    wait_unschedulable(cluster, cause)
    assert cluster.uids() == pods
    working = [{"name": "x", "image": image, "args": ["--version"]}]
    cluster.change(podTemplate={"volumes": None, "initContainers": working})
    cluster.wait_settled(1)
    assert cluster.uids() != pods
