"""Pull secrets, the metadata of claims, and the disruption budget."""

import pytest

from conftest import SPEC
from harness.cluster import Cluster
from harness.release import Release
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long]


def test_claims_and_the_budget_follow_the_spec_without_a_restart(other_namespace, image):
    namespace, release = other_namespace, Release(other_namespace, image)
    release.image["pullSecrets"] = [{"name": "registry"}]
    release.install(crds={"install": False})
    storage = {"size": "1Gi", "labels": {"old": "1"}, "annotations": {"backup": "daily"}}
    cluster = Cluster(namespace, "mine").create(**{**SPEC, "storage": storage}, replicas=1)
    cluster.wait_settled(1)
    before = cluster.uids()
    assert cluster.pods()["mine-0"]["spec"]["imagePullSecrets"] == [{"name": "registry"}]

    def entries(item):
        found = {**item["metadata"]["labels"], **item["metadata"].get("annotations", {})}
        return found.keys() & {"old", "new", "backup", "foreign"}

    assert entries(namespace.get("pvc", "data-mine-0")) == {"old", "backup"}
    namespace.run("label", "pvc", "data-mine-0", "foreign=1")
    limits = {"maxUnavailable": 0, "unhealthyPodEvictionPolicy": "AlwaysAllow"}
    cluster.change(storage={"labels": {"old": None, "new": "1"}, "annotations": None},
                   disruptionBudget={**limits, "labels": {"new": "1"}, "annotations": {"backup": "no"}})
    eventually(lambda: entries(namespace.get("statefulset", "mine")["spec"]["volumeClaimTemplates"][0]) == {"new"})
    assert entries(namespace.get("pvc", "data-mine-0")) == {"new", "foreign"}
    budget = namespace.get("pdb", "mine")
    assert entries(budget) == {"new", "backup"} and budget["spec"].items() >= limits.items()

    cluster.change(storage={"labels": {"new": "not valid"}})
    cluster.wait_stalled("InvalidSpec", "spec.storage.labels[new]")
    cluster.change(storage={"labels": None}, disruptionBudget={"enabled": False})
    eventually(lambda: not namespace.get("pdb"))
    cluster.wait_settled(1)
    assert entries(namespace.get("pvc", "data-mine-0")) == {"foreign"}
    assert cluster.uids() == before
