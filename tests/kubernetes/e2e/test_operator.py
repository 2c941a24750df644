"""Operator crashes, leader election and RBAC."""

import json

import pytest

from harness.cluster import Topic
from harness.waiting import eventually

pytestmark = pytest.mark.operator


def set_environment(release, **variables):
    """Sets environment variables of the operator, which restarts it. A value of None removes one."""
    words = [f"{name}={value}" if value is not None else f"{name}-" for name, value in variables.items()]
    release.namespace.run("set", "env", f"deployment/{release.deployment}", *words)


@pytest.fixture
def crashing_operator(release):
    """Crashes the operator after its first write, then after its second, and so on in cycles of 24."""
    set_environment(release, OTTLA_OPERATOR_DIE_AT_WRITE="1")
    rolled_out(release)
    try:
        if "fault injection is enabled" not in release.namespace.run("logs", f"deployment/{release.deployment}", "--tail=-1"):
            pytest.skip("the image was built without the cargo feature fault-injection")
        yield
    finally:
        set_environment(release, OTTLA_OPERATOR_DIE_AT_WRITE=None)
        rolled_out(release)


def crashes(release):
    """The last write before each crash, in order."""
    lines = release.namespace.run("logs", f"deployment/{release.deployment}", "--tail=-1").splitlines()
    entries = [json.loads(line) for line in lines if "injected crash after write" in line]
    return [line["what"] for line in entries]


def rolled_out(release):
    """Waits until only the operator pod of the current template remains."""
    release.namespace.run("rollout", "status", f"deployment/{release.deployment}", "--timeout=90s", timeout=100)
    eventually(lambda: len(release.operator_pods()) == 1)


@pytest.mark.long
@pytest.mark.timeout(900)
def test_an_operator_that_crashes_after_any_write_still_converges(release, cluster, other_cluster, make_load, crashing_operator):
    """A cluster is created, reconfigured, rolled, scaled and deleted without a failed send."""
    other = other_cluster.create(**other_cluster.spec)
    topic = Topic(other, other.name).create(partitions=2, replicationFactor=1, deletionPolicy="Delete")
    other.wait_settled(3, 280)
    topic.wait_ready(120)
    with make_load(other) as load:
        topic.change(partitions=4, replicationFactor=3, config={"retention.ms": "3600000"})
        eventually(lambda: [len(partition["replicas"]) for partition in other.describe(topic.name)["partitions"]] == [3] * 4, 120)
        topic.wait_ready(120)
        assert other.describe(topic.name)["configs"].get("retention.ms") == "3600000"
        other.change(config={"log.retention.ms": "86400000"})
        eventually(lambda: other.condition("ConfigurationApplied")[0] == "True", 120)
        before = other.uids()
        other.change(podTemplate={"annotations": {"ottla-test/roll": load.name}})
        eventually(lambda: all(uid != before[name] for name, uid in other.uids().items()), 240)
        other.wait_settled(3, 120)
        other.change(replicas=4)
        other.wait_settled(4, 240)
        other.change(replicas=3)
        other.wait_settled(3, 240)
        assert sorted(other.status()["voters"]) == [0, 1, 2]
        load.more()
        # Few of the writes so far concern the Topic, so a crash may have met none of them.
        for hours in range(2, 100):
            if "topic status" in crashes(release):
                break
            topic.change(config={"retention.ms": str(hours * 3_600_000)})
            topic.wait_ready(120)
        topic.delete()
        eventually(lambda: other.describe(topic.name) is None)
    ends = crashes(release)
    print(f"{len(ends)} crashes:", {what: ends.count(what) for what in sorted(set(ends))})
    assert len(ends) > 24 and {"StatefulSet", "cluster status", "topic status"} <= set(ends), ends
    other.namespace.delete("cluster", other.name)
    eventually(lambda: not other.pods(), 120)


@pytest.mark.long
def test_a_roll_continues_after_the_operator_is_killed(release, cluster, load):
    before = cluster.uids()
    cluster.change(podTemplate={"annotations": {"ottla-test/roll": str(load.name)}})
    for _ in range(4):
        for pod in release.operator_pods():
            release.namespace.run("delete", "pod", pod["metadata"]["name"], "--force", "--grace-period=0")
        eventually(lambda: any(pod["status"].get("phase") == "Running" for pod in release.operator_pods()))
    eventually(lambda: all(uid != before[name] for name, uid in cluster.uids().items()), 180)
    cluster.wait_settled(3)
    load.more()


@pytest.mark.long
def test_a_standby_operator_takes_over_the_lease(release, cluster, topic):
    release.scale_operator(2)
    try:
        eventually(lambda: len([pod for pod in release.operator_pods() if pod["status"].get("phase") == "Running"]) == 2)

        def holder():
            lease = release.namespace.get("lease", release.deployment)
            return lease["spec"].get("holderIdentity")

        first = eventually(holder)
        pod = next(pod["metadata"]["name"] for pod in release.operator_pods() if first.startswith(pod["metadata"]["name"]))
        release.namespace.run("delete", "pod", pod, "--force", "--grace-period=0")
        # The deleted operator keeps reconciling until the kubelet has stopped it.
        eventually(lambda: holder() not in (None, "", first), 90, what="another operator holds the Lease")
        topic.create(partitions=1)
        topic.wait_ready()
    finally:
        release.scale_operator(1)
    eventually(lambda: len(release.operator_pods()) == 1)


def test_an_operator_restart_restarts_no_broker(release, cluster, load):
    before = cluster.uids()
    release.namespace.run("rollout", "restart", f"deployment/{release.deployment}")
    release.namespace.run("rollout", "status", f"deployment/{release.deployment}", "--timeout=60s", timeout=70)
    cluster.wait_settled(3)
    load.more()
    assert cluster.uids() == before


def test_the_operator_has_only_the_permissions_of_its_role(release):
    account = f"system:serviceaccount:{release.namespace.name}:{release.deployment}"

    def may(verb, what, namespace):
        what, _, part = what.partition("/")
        asked = ["auth", "can-i", verb, what, f"--subresource={part}", f"--as={account}", "-n", namespace]
        try:
            return release.namespace.run(*asked).strip() == "yes"
        except LookupError:
            return False

    assert may("patch", "statefulsets.apps", release.namespace.name)
    for verb, what in (("delete", "secrets"), ("update", "pods"), ("create", "roles"), ("delete", "nodes"), ("get", "pods/exec")):
        assert not may(verb, what, release.namespace.name), (verb, what)
    assert not may("list", "pods", "default")
    assert not may("get", "secrets", "default")


def test_a_paused_cluster_is_left_alone(cluster):
    before = json.dumps(cluster.namespace.get("statefulset", cluster.name)["spec"], sort_keys=True)
    cluster.change(paused=True)
    try:
        cluster.change(podTemplate={"annotations": {"ottla-test/paused": "yes"}})
        cluster.wait_observed()
        assert json.dumps(cluster.namespace.get("statefulset", cluster.name)["spec"], sort_keys=True) == before
    finally:
        cluster.change(paused=False, podTemplate={"annotations": {"ottla-test/paused": None}})
    cluster.wait_settled(3)
