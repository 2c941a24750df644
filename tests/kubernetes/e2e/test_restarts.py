"""Rolling restarts under load, during which no send may fail and no record may be lost."""

import threading
import time

import pytest

from harness import kstatus
from harness.nodes import Nodes
from harness.waiting import eventually

pytestmark = pytest.mark.operator


def replaced(before, after):
    """The names of the pods that were recreated."""
    return {name for name in before if after.get(name) not in (None, before[name])}


def test_a_dynamic_setting_restarts_no_broker(cluster, load):
    before = cluster.uids()
    cluster.change(config={"log.retention.ms": "86400000"})
    eventually(lambda: cluster.condition("ConfigurationApplied")[0] == "True")
    shown = cluster.ottla("config", "get", "broker/0", "log.retention.ms")
    assert "86400000" in shown
    load.more()
    assert cluster.uids() == before


def test_a_pod_template_change_causes_a_rolling_restart(cluster, load):
    before, started = cluster.uids(), time.monotonic()
    cluster.change(podTemplate={"annotations": {"ottla-test/at": str(time.time())}})
    eventually(lambda: len(replaced(before, cluster.uids())) == 3, 120)
    cluster.wait_settled(3)
    print(f"three brokers restarted in {time.monotonic() - started:.1f} s")
    load.more()


@pytest.mark.long
def test_kubectl_rollout_restart_causes_a_rolling_restart(cluster, load):
    before = cluster.uids()
    cluster.namespace.run("rollout", "restart", f"statefulset/{cluster.name}")
    eventually(lambda: len(replaced(before, cluster.uids())) == 3, 120)
    cluster.wait_settled(3)
    load.more()


@pytest.mark.long
def test_a_roll_halts_at_a_broken_broker_and_resumes_when_the_spec_is_fixed(cluster, load, image):
    before = cluster.uids()
    good = cluster.status()["image"]
    cluster.change(image="does-not-exist:0", features={"checkImage": False})
    try:
        eventually(lambda: len(replaced(before, cluster.uids())) == 1, 60, what="one broker got the image")
        def reported():
            status, reason, message = cluster.condition("Progressing")
            broken = [broker for broker in cluster.status()["brokers"] if broker.get("problem")]
            return status == "True" and broken and (reason, message)
        print("Progressing:", eventually(reported, 90, what="the status reports the problem"))
        load.more()
        assert len(replaced(before, cluster.uids())) == 1, "no other broker may restart"
    finally:
        cluster.change(image=good, features=None)
    cluster.wait_settled(3)
    load.more()


def test_a_new_image_is_rolled_out_broker_by_broker(cluster, load, image):
    before = cluster.uids()
    repository, _, tag = image.rpartition(":")
    other = f"{repository}:{tag}-next"
    images = " ".join(name for node in cluster.namespace.get("nodes") for entry in node["status"].get("images", []) for name in entry.get("names") or [])
    if other not in images and not Nodes.available():
        pytest.skip(f"the nodes have no image {other}")
    resource = cluster.get()
    cluster.change(image=other)
    eventually(lambda: len(replaced(before, cluster.uids())) == 3, 120)
    cluster.wait_settled(3)

    def is_rolled_out(status):
        is_due = any("restartReason" in broker for broker in status["brokers"])
        return status["image"] == other and status["readyBrokers"] == "3/3" and not is_due

    kstatus.assert_current_only_when(resource, is_rolled_out)
    cluster.change(image=None)
    cluster.wait_settled(3, 180)
    load.more()


def test_pod_annotations_are_added_and_removed_without_a_restart(cluster):
    before = cluster.uids()
    key = "karpenter.sh/do-not-disrupt"
    for value in ("true", None):
        cluster.change(podAnnotations={key: value})
        cluster.wait_settled(3)
        assert [pod["metadata"]["annotations"].get(key) for pod in cluster.pods().values()] == [value] * 3
    assert cluster.uids() == before


@pytest.mark.long
def test_the_operator_is_not_needed_for_restarts(cluster, release, load):
    release.scale_operator(0)
    try:
        eventually(lambda: not release.operator_pods())
        before = cluster.uids()
        worker = threading.Thread(target=cluster.namespace.delete, args=("pod", *sorted(before)))
        worker.start()
        worker.join(180)
        eventually(lambda: len(replaced(before, cluster.uids())) == 3 and len(cluster.ready_pods()) == 3, 120)
        load.more()
    finally:
        release.scale_operator(1)
    cluster.wait_settled(3)
