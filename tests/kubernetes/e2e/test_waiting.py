"""Flux and Helm see success only when a change is applied, and failure when it needs an administrator."""

import json

import pytest

from conftest import SPEC
from harness import kstatus
from harness.cluster import Cluster, Topic
from harness.kubectl import is_ready
from harness.release import Release
from harness.waiting import eventually

pytestmark = pytest.mark.operator


def resource(kind, name, **spec):
    return {"apiVersion": "ottla.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def test_no_kind_is_current_before_an_operator_has_seen_it(release):
    reference = {"clusterRef": {"name": "new"}}
    resources = [resource(kind, "new", **reference) for kind in ("Topic", "User", "Group")]
    resources.append(resource("Cluster", "new"))
    resources.append(resource("Mirror", "new", source={"bootstrapServers": ["source.invalid:9092"]}, **reference))
    created = json.loads(release.namespace.apply(resources, "--dry-run=server", "-o", "json"))["items"]
    assert kstatus.verdicts(*created) == ["InProgress"] * 5


def test_a_topic_is_current_only_with_its_new_partitions_and_replicas(topic):
    before = topic.create(partitions=1, replicationFactor=2, deletionPolicy="Delete").wait_ready()
    topic.change(partitions=2, replicationFactor=3)
    topic.wait_ready()
    wanted = {"count": 2, "replicationFactor": 3, "moving": 0}
    kstatus.assert_current_only_when(before, lambda status: wanted.items() <= status["partitions"].items())


@pytest.mark.parametrize("kind", ["Topic", "Group"])
def test_an_invalid_setting_is_a_failure_until_it_is_corrected(cluster, name, kind):
    namespace = cluster.namespace
    plural = f"{kind.lower()}s.ottla.dev"
    with namespace.having(resource(kind, name, clusterRef={"name": cluster.name}, config={"no.such.setting": "1"})):
        eventually(lambda: kstatus.verdicts(namespace.get(plural, name)) == ["Failed"])
        namespace.patch(plural, name, {"spec": {"config": None}})
        eventually(lambda: kstatus.verdicts(namespace.get(plural, name)) == ["Current"])


@pytest.mark.long
@pytest.mark.exits("the Job fails")
def test_helm_waits_for_a_usable_cluster(other_namespace, image):
    release = Release(other_namespace, image)

    def values(**storage):
        spec = {**SPEC, "replicas": 1, "storage": {"size": "1Gi", **storage}}
        cluster = {"enabled": True, "name": "demo", "spec": spec}
        topics = {"orders": {"partitions": 1}}
        return {"crds.install": False, "jobs.waitSeconds": 150, "cluster": cluster, "topics": topics}

    with pytest.raises(AssertionError, match=r'Cluster demo is not ready.*"typo" not found'):
        release.install(**values(**{"class": "typo"}))
    cluster = Cluster(other_namespace, "demo")
    cluster.change(storage={"class": None})
    release.upgrade(**values())
    assert is_ready(cluster.get()) and is_ready(Topic(cluster, "orders").get())
