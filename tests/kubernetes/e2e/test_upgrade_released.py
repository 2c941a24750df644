"""Upgrades from the released charts and images, and rollbacks to them, under load."""

import os
import subprocess

import pytest

from conftest import SPEC
from harness.cluster import Cluster, Topic
from harness.kubectl import Namespace, kubectl
from harness.release import CHART, ROOT, Release
from harness.waiting import eventually

# The first run builds each release.
pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.nodes, pytest.mark.timeout(3600)]


def values(partitions=3, **spec):
    return {"cluster": {"enabled": True, "spec": {**SPEC, **spec}}, "topics": {"orders": {"partitions": partitions}}}


def images(pods):
    return {pod["spec"]["containers"][0]["image"] for pod in pods}


@pytest.fixture(params=["2ade09df"])
def released(request, name, tmp_path):
    """The namespace and the image of a release whose first revision is a released chart."""
    image, namespace = f"ottla-released:{request.param}", Namespace(name)
    subprocess.run([ROOT / "tests/kubernetes/released", request.param, image], check=True)
    subprocess.run([os.environ["OTTLA_TEST_KUBE"], "load", image], check=True)
    subprocess.run(["docker", "image", "rm", image], check=True)
    archive = subprocess.check_output(["git", "archive", request.param, "charts", "crds"], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive, check=True)
    namespace.create()
    Release(namespace, image, name="mine", chart=tmp_path / "charts/ottla").install(**values(image=image))
    yield namespace, image
    kubectl("apply", "--server-side", "--force-conflicts", "-f", str(ROOT / "crds"))
    namespace.wipe()


def test_an_upgrade_can_be_rolled_back(released, image, make_load):
    namespace, old_image = released
    release, cluster = Release(namespace, image, name="mine", chart=CHART), Cluster(namespace, "mine")

    def settle(operator, brokers):
        eventually(lambda: images(release.operator_pods()) == {operator}, what="the operator's image")
        eventually(lambda: images(cluster.pods().values()) == {brokers}, 240, pause=1, what="the brokers' image")
        # Only an operator that reconciles can acknowledge a new generation.
        cluster.change(rollout={"maxMoves": cluster.get()["spec"]["rollout"]["maxMoves"] + 1})
        cluster.wait_settled(3, 240)
        Topic(cluster, "orders").wait_ready()
        load.more()

    def upgrade(**changes):
        release.upgrade("--wait", "--take-ownership", **values(**changes))

    cluster.wait_settled(3)
    with make_load(cluster, rate=100) as load:
        before = cluster.uids()
        upgrade()
        settle(image, old_image)
        assert cluster.uids() == before, "a new operator restarts no broker"
        assert cluster.status()["listeners"][0]["admits"] == ["any source"], "and shuts out no client"
        upgrade(image=image)
        settle(image, image)

        before, claims = cluster.uids(), cluster.claims().keys()
        pool = {"name": "new", "firstId": 100}
        cluster.change(pools=[{**pool, "replicas": 1}], rollout={"clientRefreshSeconds": 0})
        cluster.wait_settled(4, 240)
        assert before.items() < cluster.uids().items() and claims < cluster.claims().keys()
        cluster.change(pools=[{**pool, "replicas": 0}])
        cluster.wait_settled(3, 240)
        cluster.change(pools=None, rollout={"clientRefreshSeconds": None})

        release.rollback(1)
        settle(old_image, old_image)

        upgrade(image=image, features={"upgrade": "Automatic"})
        settle(image, image)
