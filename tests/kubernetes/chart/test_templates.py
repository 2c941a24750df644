"""Renders the chart with various values. No Kubernetes cluster is needed."""

import itertools
import json
import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).resolve().parents[3]
CHART = ROOT / "charts" / "ottla"


def run(values, *args):
    """helm template; returns the finished process."""
    command = [os.environ["HELM"], "template", "ottla", str(CHART), "-n", "shop", "--kube-version", "1.30.0", "-f", "-", *args]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(**values):
    """Objects by kind and name."""
    done = run(values)
    assert done.returncode == 0, done.stderr
    documents = [document for document in yaml.load_all(done.stdout, yaml.CSafeLoader) if document]
    names = {(item["kind"], item["metadata"].get("namespace"), item["metadata"]["name"]) for item in documents}
    assert len(names) == len(documents), "object names must be unique"
    return {(item["kind"], item["metadata"]["name"]): item for item in documents}


def refused(**values):
    """Asserts that rendering fails, and returns Helm's error output."""
    done = run(values)
    assert done.returncode != 0
    return done.stderr


def operator_of(objects):
    return objects["Deployment", "ottla-operator"]["spec"]["template"]["spec"]["containers"][0]


def environment(container):
    """Variables with plain values."""
    return {item["name"]: item["value"] for item in container["env"] if "value" in item}


def job(objects, suffix):
    """The hook Job whose name ends in `suffix`."""
    return next(item for (kind, name), item in objects.items() if kind == "Job" and name.endswith(suffix))


def pods(objects):
    """Every pod and pod template."""
    for (kind, name), item in objects.items():
        if kind == "Pod":
            yield name, item["spec"]
        elif kind in ("Deployment", "Job"):
            yield name, item["spec"]["template"]["spec"]


EVERYTHING = {
    "cluster": {"enabled": True, "name": "prod", "spec": {"replicas": 3}},
    "topics": {"orders": {"partitions": 6}, "audit": {"partitions": 1, "config": {"cleanup.policy": "compact"}}},
    "monitoring": {name: {"enabled": True} for name in ("podMonitor", "serviceMonitor", "rules", "dashboards")},
    "networkPolicy": {"enabled": True},
    "operator": {"readNodes": True, "replicas": 2, "watchNamespaces": ["a", "b"]},
}


def test_the_default_operator_is_confined_to_its_own_namespace():
    objects = render()
    assert environment(operator_of(objects))["OTTLA_OPERATOR_WATCH_NAMESPACES"] == "shop"
    assert [key for key in objects if key[0].startswith("ClusterRole")] == [
        ("ClusterRole", "shop-ottla-operator-view"), ("ClusterRole", "shop-ottla-operator-edit")]
    assert objects["Role", "ottla-operator"]["metadata"]["namespace"] == "shop"
    kinds = {kind for kind, _ in objects}
    assert not kinds & {"PodMonitor", "ServiceMonitor", "PrometheusRule", "NetworkPolicy", "Job", "ConfigMap"}


def test_the_operator_image_is_the_default_broker_image():
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    container = operator_of(render())
    assert container["image"] == f"ottla:{version}" == environment(container)["OTTLA_OPERATOR_BROKER_IMAGE"]
    container = operator_of(render(image={"repository": "example/ottla", "tag": "x"}))
    assert container["image"] == "example/ottla:x" == environment(container)["OTTLA_OPERATOR_BROKER_IMAGE"]


def test_the_definitions_are_the_generated_ones_and_stay_at_uninstall():
    objects = render()
    for path in (ROOT / "crds").glob("*.yaml"):
        wanted = yaml.safe_load(path.read_text())
        found = objects["CustomResourceDefinition", wanted["metadata"]["name"]]
        assert found["metadata"].pop("annotations")["helm.sh/resource-policy"] == "keep"
        wanted["metadata"].pop("annotations", None)
        assert found == wanted
    assert not [name for kind, name in render(crds={"install": False}) if kind == "CustomResourceDefinition"]
    kept = render(crds={"keep": False})["CustomResourceDefinition", "clusters.ottla.dev"]
    assert "helm.sh/resource-policy" not in kept["metadata"].get("annotations", {})


def test_cluster_and_topics_are_applied_from_a_config_map_after_the_definitions():
    objects = render(**EVERYTHING)
    data = objects["ConfigMap", "ottla-resources"]["data"]
    items = [json.loads(text) for _, text in sorted(data.items())]
    assert [item["kind"] for item in items] == ["Cluster", "Topic", "Topic"]
    assert items[0]["spec"] == {"replicas": 3}
    assert {item["metadata"]["name"]: item["spec"] for item in items[1:]} == {
        "orders": {"clusterRef": {"name": "prod"}, "partitions": 6},
        "audit": {"clusterRef": {"name": "prod"}, "partitions": 1, "config": {"cleanup.policy": "compact"}},
    }
    apply = job(objects, "-apply")
    assert apply["metadata"]["annotations"]["helm.sh/hook"] == "post-install,post-upgrade,post-rollback"
    removal = job(objects, "-removal")
    assert removal["metadata"]["annotations"]["helm.sh/hook"] == "pre-delete", "the operator must still be running"
    commands = [item["spec"]["template"]["spec"]["containers"][0]["command"] for item in (apply, removal)]
    assert [command[1] for command in commands] == ["apply", "remove"] and commands[0][2:] == commands[1][2:]


def cluster_spec(**cluster):
    return json.loads(render(cluster={"enabled": True, "name": "demo", **cluster})["ConfigMap", "ottla-resources"]["data"]["cluster.json"])["spec"]


def test_one_value_secures_the_cluster():
    assert cluster_spec(secure=True) == {
        "listeners": [{"name": "tls", "port": 9093, "authentication": {"type": "scram"}}],
        "authorization": {}}
    assert "set cluster.enabled" in refused(cluster={"secure": True})


def test_the_spec_refines_a_secure_cluster():
    listeners = [{"name": "outside", "port": 9094, "type": "NodePort", "authentication": {"type": "tls"}}]
    spec = cluster_spec(secure=True, spec={"listeners": listeners, "authorization": {"superUsers": ["User:CN=ops"]}})
    assert spec == {"listeners": listeners, "authorization": {"superUsers": ["User:CN=ops"]}}
    listeners[0]["authentication"]["type"] = "kerberos"
    assert 'Unsupported value: "kerberos"' in refused(cluster={"enabled": True, "spec": {"listeners": listeners}})


def test_users_are_rendered_and_a_secure_cluster_has_an_administrator():
    users = {"shop": {"quotas": {"producerByteRate": 10_000_000, "requestPercentage": 50}}, "old": {"remove": True},
             "prod-admin": {"secretName": "root"}}
    data = render(cluster={"enabled": True, "name": "prod", "secure": True}, users=users)["ConfigMap", "ottla-resources"]["data"]
    assert sorted(data) == ["cluster.json", "remove-user-old.json", "user-prod-admin.json", "user-shop.json"]
    assert json.loads(data["user-shop.json"])["spec"] == {"clusterRef": {"name": "prod"}, **users["shop"]}
    admin = json.loads(data["user-prod-admin.json"])["spec"]
    assert (admin["secretName"], admin["authentication"], len(admin["acls"])) == ("root", {"type": "scram-sha-512"}, 4)
    assert 'Unsupported value: "Reed"' in refused(users={"u": {"acls": [{"resource": "Topic", "operations": ["Reed"]}]}})


def test_groups_and_the_queue_settings_of_topics_are_rendered():
    config = {"errors.deadletterqueue.topic.name": "dlq.jobs", "ottla.share.retry.backoff.ms": "1000"}
    topics = {"dlq.jobs": {"config": {"errors.deadletterqueue.group.enable": "true", "ottla.delivery.ttl.enable": "true"}}}
    data = render(groups={"workers": {"config": config}, "old": {"remove": True}}, topics=topics)["ConfigMap", "ottla-resources"]["data"]
    assert sorted(data) == ["group-workers.json", "remove-group-old.json", "topic-dlq.jobs.json"]
    assert json.loads(data["group-workers.json"])["spec"] == {"clusterRef": {"name": "ottla"}, "config": config}
    assert "there is no such setting" in refused(groups={"workers": {"config": {"retention.ms": "1"}}})


def test_a_mirror_precedes_its_topics_and_takes_no_credentials():
    old = {"source": {"bootstrapServers": ["old:9092"]}, "config": {"replication.factor": "2", "ottla.mirror.start": "latest"}}
    data = render(mirrors={"old": old, "done": {"remove": True}}, topics={"a": {}})["ConfigMap", "ottla-resources"]["data"]
    assert sorted(data) == ["mirror-old.json", "remove-mirror-done.json", "topic-a.json"]
    assert json.loads(data["mirror-old.json"])["spec"] == {"clusterRef": {"name": "ottla"}, **old}
    assert "spec.source: Required value" in refused(mirrors={"old": {}})
    assert "belong in a Secret" in refused(mirrors={"old": {**old, "config": {"sasl.jaas.config": "x"}}})


def test_topics_may_refer_to_a_cluster_outside_the_release():
    data = render(topics={"orders": {"clusterRef": {"name": "other"}}})["ConfigMap", "ottla-resources"]["data"]
    assert list(data) == ["topic-orders.json"]
    assert json.loads(data["topic-orders.json"])["spec"]["clusterRef"] == {"name": "other"}


def test_roles_are_in_each_watched_namespace_or_cluster_wide():
    items = yaml.safe_load_all(run({"operator": {"watchNamespaces": ["a", "b"]}}).stdout)
    places = sorted(item["metadata"]["namespace"] for item in items if item and item["kind"] == "RoleBinding")
    assert places == ["a", "b", "shop"]
    objects = render(operator={"clusterWide": True})
    assert ("ClusterRole", "shop-ottla-operator") in objects and ("Role", "ottla-operator") not in objects
    assert environment(operator_of(objects))["OTTLA_OPERATOR_WATCH_NAMESPACES"] == ""
    assert not [kind for kind, _ in render(rbac={"create": False}) if "Role" in kind]


def test_rbac_rules_match_the_documentation():
    documented = (ROOT / "docs/reference/operator.md").read_text()
    section = documented.split("### Permissions")[1].split("###")[0]
    rules = render()["Role", "ottla-operator"]["rules"]
    rows = [[set(cell.replace(",", " ").split()) for cell in line.split("|")[2:4]] for line in section.splitlines() if line.startswith("|")]
    for resource in {resource for rule in rules for resource in rule["resources"]}:
        granted = {verb for rule in rules if resource in rule["resources"] for verb in rule["verbs"]}
        assert granted == {verb for resources, verbs in rows if resource in resources for verb in verbs}, resource


@pytest.mark.parametrize("cluster,scope,create", list(itertools.product([False, True], ["own", "some", "all"], [False, True])))
def test_every_pod_runs_under_the_restricted_profile(cluster, scope, create):
    operator = {"own": {}, "some": {"watchNamespaces": ["a"]}, "all": {"clusterWide": True, "readNodes": True}}[scope]
    objects = render(cluster={"enabled": cluster}, operator=operator, serviceAccount={"create": create})
    names = [name for name, _ in pods(objects)]
    assert len(names) == (4 if cluster else 1)
    for _, spec in pods(objects):
        security = spec["securityContext"]
        assert security["runAsNonRoot"] and security["seccompProfile"] == {"type": "RuntimeDefault"}
        for container in spec["containers"]:
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}


def test_monitor_selectors_match_the_pod_labels():
    objects = render(**EVERYTHING)
    monitor = objects["PodMonitor", "ottla-brokers"]["spec"]
    assert monitor["namespaceSelector"] == {"matchNames": ["a", "b"]}
    assert monitor["selector"]["matchLabels"] == {"app.kubernetes.io/name": "ottla", "app.kubernetes.io/component": "broker"}
    service = objects["ServiceMonitor", "ottla-operator"]["spec"]["selector"]["matchLabels"]
    labels = objects["Service", "ottla-operator"]["metadata"]["labels"]
    assert service.items() <= labels.items()
    pod = objects["Deployment", "ottla-operator"]["spec"]["template"]["metadata"]["labels"]
    assert objects["Service", "ottla-operator"]["spec"]["selector"].items() <= pod.items()


def test_alerts_are_those_of_the_file_without_the_disabled():
    rules = yaml.safe_load((CHART / "files" / "rules.yaml").read_text())["groups"]
    every = [rule["alert"] for group in rules for rule in group["rules"]]
    assert len(every) == len(set(every))
    found = render(monitoring={"rules": {"enabled": True}})["PrometheusRule", "ottla"]["spec"]["groups"]
    assert found == rules
    fewer = render(monitoring={"rules": {"enabled": True, "disabled": every[:3]}})["PrometheusRule", "ottla"]["spec"]["groups"]
    assert [rule["alert"] for group in fewer for rule in group["rules"]] == every[3:]


@pytest.mark.parametrize("base", ["https://example.com/ottla", "https://example.com/ottla/"])
def test_alerts_link_to_the_manual_at_the_given_address(base):
    groups = render(monitoring={"rules": {"enabled": True, "runbookBaseUrl": base}})["PrometheusRule", "ottla"]["spec"]["groups"]
    for rule in (rule for group in groups for rule in group["rules"]):
        assert rule["annotations"]["runbook_url"] == f"https://example.com/ottla/docs/alerts.md#{rule['alert'].lower()}"
    assert "runbookBaseUrl" in run({"monitoring": {"rules": {"runbookBaseUrl": "example.com"}}}).stderr


def test_every_panel_has_a_description():
    for path in (CHART / "files" / "dashboards").glob("*.json"):
        for panel in json.loads(path.read_text())["panels"]:
            assert panel["type"] == "row" or panel["description"].endswith("."), panel["title"]


def test_every_metric_in_alerts_and_dashboards_is_documented():
    documented = (ROOT / "docs/reference/metrics.md").read_text() + (ROOT / "docs/reference/operator.md").read_text()
    text = "".join(path.read_text() for path in [CHART / "files" / "rules.yaml", *(CHART / "files" / "dashboards").glob("*.json")])
    for metric in sorted(set(re.findall(r"\b(?:ottla|process)_[a-z_]+", text))):
        assert f"`{re.sub('_bucket$', '', metric)}`" in documented, metric


@pytest.mark.parametrize("values,word", [
    ({"cluster": {"enable": True}}, "enable"),
    ({"operator": {"replicas": -1}}, "replicas"),
    ({"image": {"pullPolicy": "Sometimes"}}, "pullPolicy"),
    ({"topics": {"Orders": {}}}, "Orders"),
    ({"topics": {"orders": {"config": {"retention.ms": 1}}}}, "retention.ms"),
    ({"monitoring": {"podMonitor": {"interval": "often"}}}, "interval"),
    ({"cluster": {"name": "Prod"}}, "name"),
    ({"topics": {"orders": {"config": {"retention.sm": "1"}}}}, "spec.config[retention.sm]: there is no such setting"),
    ({"topics": {"orders": {"partition": 3}}}, 'unknown field "spec.partition"'),
])
def test_invalid_values_are_refused_by_name(values, word):
    assert word in refused(**values)


def test_the_test_pod_sends_to_the_releases_cluster():
    pod = render(cluster={"enabled": True})["Pod", "ottla-test"]
    assert pod["metadata"]["annotations"]["helm.sh/hook"] == "test"
    assert "--bootstrap=ottla-bootstrap.shop.svc:9092" in pod["spec"]["containers"][0]["args"]


def test_the_examples_pass_as_values():
    documents = [item for path in (ROOT / "examples").glob("*.yaml") for item in yaml.safe_load_all(path.read_text())]
    topics = {item["metadata"]["name"]: item["spec"] for item in documents if item["kind"] == "Topic"}
    for item in documents:
        if item["kind"] == "Cluster":
            render(cluster={"enabled": True, "spec": item["spec"]}, topics=topics)


def test_gitops_tools_have_nothing_to_prune():
    objects = render(**EVERYTHING)
    for text in objects["ConfigMap", "ottla-resources"]["data"].values():
        assert "app.kubernetes.io/instance" not in json.loads(text)["metadata"]["labels"]
    annotations = objects["CustomResourceDefinition", "clusters.ottla.dev"]["metadata"]["annotations"]
    assert "Prune=false" in annotations["argocd.argoproj.io/sync-options"]
    assert annotations["kustomize.toolkit.fluxcd.io/prune"] == "disabled"


def test_rendering_prints_no_warning_and_fixes_no_user_id():
    assert run(EVERYTHING).stderr == ""
    assert not any("runAsUser" in spec["securityContext"] for _, spec in pods(render(**EVERYTHING)))
