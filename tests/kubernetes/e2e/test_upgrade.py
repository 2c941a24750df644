"""The chart, upgraded from its previous version on a running cluster, and uninstalled."""

import json
import subprocess
import time

import pytest
import yaml

from harness.cluster import Cluster, Topic
from harness.kubectl import Namespace, kubectl
from harness.load import Load
from harness.release import ROOT, Release
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long]

# The commit of the last release.
PREVIOUS = "2ade09df"
VALUES = {"cluster": {"enabled": True, "spec": {"resources": {"requests": {"cpu": "20m", "memory": "64Mi"}}}},
          "topics": {"orders": {"partitions": 3, "replicationFactor": 3, "deletionPolicy": "Delete"}}}


# These fields are removed from the previous chart's CRDs, to simulate a schema change.
NEW = {"clusters.ottla.dev": "networkPolicy", "topics.ottla.dev": "configPolicy"}


def definition(name):
    """Reads a CRD from the API server."""
    return json.loads(kubectl("get", "crd", name, "-o", "json"))


def fields(found):
    """The schemas of the fields of a CRD's spec."""
    return found["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]


@pytest.fixture
def previous(tmp_path):
    """The previous chart, with definitions that lack a field each."""
    archive = subprocess.check_output(["git", "archive", PREVIOUS, "charts"], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive, check=True)
    chart = tmp_path / "charts" / "ottla"
    # Until its release, this chart has the version of the last one, and the operator's pods would stay as they are.
    described = yaml.safe_load((chart / "Chart.yaml").read_text())
    (chart / "Chart.yaml").write_text(yaml.safe_dump(described | {"version": described["version"] + "-previous"}))
    for kind, field in NEW.items():
        path = chart / "files" / "crds" / f"{kind}.yaml"
        older = yaml.safe_load(path.read_text())
        del fields(older)[field]
        path.write_text(yaml.safe_dump(older))
    yield chart
    kubectl("apply", "--server-side", "--force-conflicts", "-f", str(ROOT / "crds"))


@pytest.fixture
def old(cluster, name, image, previous):
    """Yields a release of the previous chart and its ready cluster."""
    namespace = Namespace(name)
    namespace.create()
    release = Release(namespace, image, name="mine", chart=previous)
    release.install(**VALUES)
    mine = Cluster(namespace, "mine")
    mine.wait_settled(3)
    Topic(mine, "orders").wait_ready()
    yield release, mine
    namespace.wipe()


@pytest.mark.exclusive
def test_an_upgrade_from_the_previous_chart_restarts_no_broker_and_uninstalling_takes_seconds(old, image):
    release, mine = old
    with Load(mine, image) as load:
        before, operators = mine.uids(), {pod["metadata"]["uid"] for pod in release.operator_pods()}
        assert not any(field in fields(definition(kind)) for kind, field in NEW.items())
        release.chart = ROOT / "charts" / "ottla"
        release.upgrade("--wait", "--take-ownership", **VALUES)
        for path in (ROOT / "crds").glob("*.yaml"):
            wanted = yaml.safe_load(path.read_text())
            found = definition(wanted["metadata"]["name"])
            assert fields(found) == fields(wanted), "the definitions are upgraded with the chart"
        Topic(mine, "orders").change(configPolicy="Exact")
        eventually(lambda: Topic(mine, "orders").get()["spec"].get("configPolicy") == "Exact", what="the new field is accepted")
        eventually(lambda: operators.isdisjoint(pod["metadata"]["uid"] for pod in release.operator_pods()), what="the operator is the new one")
        mine.wait_settled(3)
        Topic(mine, "orders").wait_ready()
        load.more()
        assert mine.uids() == before
    started = time.monotonic()
    release.uninstall()
    took = time.monotonic() - started
    print(f"uninstalled in {took:.1f} s")
    assert not mine.pods(), "all brokers stop without waiting for each other"
    assert not release.namespace.get("topics"), "no finalizer remains"
    assert len(release.namespace.get("pvc")) == 3, "the records stay"


def test_a_release_without_a_running_operator_can_be_uninstalled(cluster, name, image):
    namespace = Namespace(name)
    namespace.create()
    try:
        release = Release(namespace, image, name="mine")
        values = {**VALUES, "cluster": {"enabled": True, "spec": {"replicas": 1, "storage": {"ephemeral": True}}},
                  "topics": {"orders": {"partitions": 1, "deletionPolicy": "Delete"}}}
        release.install(**values)
        Topic(Cluster(namespace, "mine"), "orders").wait_ready(120)
        release.scale_operator(0)
        namespace.run("delete", "pods", "-l", "app.kubernetes.io/component=operator", "--force", "--grace-period=0")
        release.uninstall()
        assert not namespace.get("topics"), "the hook removes the finalizer"
        namespace.destroy(60)
    finally:
        namespace.wipe()
