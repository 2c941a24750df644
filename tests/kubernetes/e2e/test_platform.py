"""Customization of pods and Services, and signal handling as PID 1."""

import pytest

from harness.waiting import eventually

pytestmark = pytest.mark.operator


@pytest.mark.long
def test_pods_and_services_take_additions_that_leave_the_broker_alone(other_cluster, image):
    mine = other_cluster.create(**other_cluster.spec, replicas=1, podTemplate={"env": [{"name": "OTTLA_NODE_ID", "value": "7"}]})
    mine.wait_stalled("InvalidSpec", "spec.podTemplate.env[0]")
    sidecar = {"name": "agent", "image": image,
               "args": ["broker", "--listen", "127.0.0.1:19092", "--http", "none", "--data-dir", "/scratch/data"],
               "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}, {"name": "data", "mountPath": "/data", "readOnly": True}]}
    mine.change(clusterDomain="cluster.local",
                services={"ipFamilyPolicy": "PreferDualStack", "bootstrap": {"annotations": {"team": "a"}}},
                podTemplate={"env": [{"name": "TZ", "value": "UTC"}], "volumes": [{"name": "scratch", "emptyDir": {}}],
                             "sidecars": [sidecar], "initContainers": [{"name": "init", "image": image, "args": ["--version"]}],
                             "securityContext": {"runAsUser": 1000680000, "fsGroup": 1000680000}})
    mine.wait_settled(1)
    (pod,) = mine.pods().values()
    assert [container["name"] for container in pod["spec"]["containers"]] == ["broker", "agent"]
    assert {"name": "TZ", "value": "UTC"} in pod["spec"]["containers"][0]["env"]
    assert pod["spec"]["securityContext"]["runAsUser"] == 1000680000
    service = mine.namespace.get("service", f"{mine.name}-bootstrap")
    assert (service["metadata"]["annotations"], service["spec"]["ipFamilyPolicy"]) == ({"team": "a"}, "PreferDualStack")
    assert ".svc.cluster.local:9092" in mine.ottla("cluster", "info", "--bootstrap", "[::1]:9092")


@pytest.mark.long
def test_every_program_handles_sigterm_during_startup(release, image, name):
    """Each waits for a peer that never answers. A program that ignored SIGTERM would stay for the grace period."""
    commands = {
        "broker": ["/ottla", "broker", "--data-dir", "/data", "--set", "controller.quorum.bootstrap.servers=a.invalid:1,b.invalid:1"],
        "operator": ["/ottla-operator", "--broker-image", image],
        "hook": ["/ottla-operator", "apply", "--namespace", "default", "--configmap", "absent"],
    }
    containers = [{"name": key, "image": image, "command": command, "volumeMounts": [{"name": "data", "mountPath": "/data"}],
                   "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
                  for key, command in commands.items()]
    release.namespace.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
        "containers": containers, "volumes": [{"name": "data", "emptyDir": {}}], "enableServiceLinks": False,
        "terminationGracePeriodSeconds": 180, "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}}})
    eventually(lambda: all(one["ready"] for one in release.namespace.get("pod", name)["status"]["containerStatuses"]))
    release.namespace.delete("pod", name, timeout=30)


@pytest.mark.exclusive
@pytest.mark.long
def test_the_documented_names_work_beside_other_kinds_called_cluster(cluster, tmp_path):
    def definition(group):
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        return {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": f"clusters.{group}"},
                "spec": {"group": group, "names": {"kind": "Cluster", "plural": "clusters"}, "scope": "Namespaced", "versions": [version]}}

    def run(*args, **options):
        return cluster.namespace.run(f"--cache-dir={tmp_path}", *args, **options)

    others = [definition("cluster.example.com"), definition("postgresql.example.com")]
    run("apply", "-f", "-", stdin=others)
    try:
        eventually(lambda: run("api-resources").count(".example.com") == 2)
        for kind in ("clusters.ottla.dev", "ottlacluster"):
            assert run("get", kind, cluster.name, "-o", "name").strip() == f"cluster.ottla.dev/{cluster.name}"
        assert all(run("get", other["metadata"]["name"], "-o", "name") == "" for other in others)
        assert all("TOPIC" in run("get", kind, "-o", "wide") for kind in ("ottlatopic", "ot"))
        assert {f"cluster.ottla.dev/{cluster.name}", "topic.ottla.dev/orders"} <= set(run("get", "ottla", "-o", "name").split())
        assert run("get", f"ottla/{cluster.name}", "-o", "name").strip() == f"cluster.ottla.dev/{cluster.name}"
    finally:
        run("delete", "-f", "-", stdin=others)
