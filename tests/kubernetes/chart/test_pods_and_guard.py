"""The values that must reach every pod, and the objects that protect a rollback."""

import json

from test_templates import environment, job, operator_of, render

GUARDED = {"cluster": {"enabled": True}, "crds": {"install": False}, "rollbackGuard": {"enabled": True}}


def test_every_pod_gets_the_pull_secrets_labels_annotations_and_tolerations():
    secrets, tolerations = [{"name": "a"}, {"name": "b"}], [{"operator": "Exists"}]
    operator = {"podLabels": {"team": "data"}, "podAnnotations": {"mesh": "on", "x": "y"}, "tolerations": tolerations}
    jobs = {"podAnnotations": {"mesh": "off"}}
    objects = render(**GUARDED, image={"pullSecrets": secrets}, operator=operator, jobs=jobs)
    workloads = [item for item in objects.values() if item["kind"] in ("Deployment", "Job", "Pod")]
    assert len(workloads) == 5
    for item in workloads:
        pod = item["spec"].get("template", item)
        mesh = "on" if item["kind"] == "Deployment" else "off"
        assert pod["metadata"]["labels"]["team"] == "data"
        assert pod["metadata"]["annotations"].items() >= {"mesh": mesh, "x": "y"}.items()
        assert (pod["spec"]["imagePullSecrets"], pod["spec"]["tolerations"]) == (secrets, tolerations)
    assert environment(operator_of(objects))["OTTLA_OPERATOR_BROKER_PULL_SECRETS"] == "a,b"


def test_the_guard_sees_only_the_rollbacks_of_its_release():
    objects = render(**GUARDED)
    labels = {"owner": "helm", "name": "ottla", "status": "pending-rollback"}
    for webhook in objects["ValidatingWebhookConfiguration", "ottla-rollback-guard.shop"]["webhooks"]:
        assert webhook["objectSelector"]["matchLabels"] == labels
        assert webhook["namespaceSelector"]["matchLabels"] == {"kubernetes.io/metadata.name": "shop"}
        assert ("Service", webhook["clientConfig"]["service"]["name"]) in objects
    assert "rollback" not in job(objects, "-apply")["metadata"]["annotations"]["helm.sh/hook"]


def test_rendered_manifests_are_reproducible():
    assert render(cluster={"enabled": True}) == render(cluster={"enabled": True})


def test_the_default_acls_of_the_administrator_are_marked():
    for users, is_marked in (({}, True), ({"ottla-admin": {"acls": []}}, False)):
        data = render(cluster={"enabled": True, "secure": True}, users=users)["ConfigMap", "ottla-resources"]["data"]
        admin = json.loads(data["user-ottla-admin.json"])
        assert ("annotations" in admin["metadata"]) == bool(admin["spec"]["acls"]) == is_marked


def test_the_operator_leaves_a_failed_node_early_and_its_replicas_prefer_different_zones():
    objects = render(operator={"replicas": 2})
    (deployment,) = (item for item in objects.values() if item["kind"] == "Deployment")
    pod = deployment["spec"]["template"]["spec"]
    seconds = {item["key"]: item["tolerationSeconds"] for item in pod["tolerations"]}
    assert seconds == {"node.kubernetes.io/unreachable": 10, "node.kubernetes.io/not-ready": 10}
    (spread,) = pod["topologySpreadConstraints"]
    assert (spread["topologyKey"], spread["whenUnsatisfiable"]) == ("topology.kubernetes.io/zone", "ScheduleAnyway")
    assert spread["labelSelector"] == deployment["spec"]["selector"]
