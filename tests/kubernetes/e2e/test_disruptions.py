"""Pod deletions, evictions, node failures and lost volumes under load, without a failed send or a lost
record.

Each scenario also runs without an operator, because safety must not depend on it.
"""

import json

import pytest

from harness.cluster import Plain
from harness.kubectl import Refused
from harness.waiting import eventually


@pytest.fixture(params=[pytest.param("alone", marks=pytest.mark.long), pytest.param("operated", marks=pytest.mark.operator),
                        pytest.param("operator_stopped", marks=[pytest.mark.operator, pytest.mark.long])])
def brokers(request):
    """A settled cluster of three brokers."""
    return request.getfixturevalue({"alone": "plain", "operated": "cluster"}.get(request.param, "operator_stopped"))


@pytest.fixture
def operator_stopped(cluster, release):
    """The shared cluster while its operator is scaled to zero. It must settle once the operator returns."""
    release.scale_operator(0)
    eventually(lambda: not release.operator_pods())
    yield Plain(cluster.namespace, cluster.name)
    release.scale_operator(1)
    cluster.wait_settled(3)


def node_of(brokers, broker):
    """The name of the node that runs a broker."""
    return brokers.pods()[f"{brokers.name}-{broker}"]["spec"]["nodeName"]


def replaced(before, brokers):
    """The names of the pods that were recreated."""
    after = brokers.uids()
    return {name for name in before if after.get(name) not in (None, before[name])}


def evict(brokers, pod):
    """Evicts a pod through the Eviction API, which honors the PodDisruptionBudget."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod, "namespace": brokers.namespace.name}}
    path = f"/api/v1/namespaces/{brokers.namespace.name}/pods/{pod}/eviction"
    brokers.namespace.run("create", "--raw", path, "-f", "-", stdin=json.dumps(eviction))


def test_two_pods_deleted_at_once_stop_one_after_the_other(brokers, make_load):
    with make_load(brokers) as load:
        before = brokers.uids()
        brokers.namespace.delete("pod", f"{brokers.name}-0", f"{brokers.name}-1")
        eventually(lambda: len(replaced(before, brokers)) == 2)
        brokers.wait_settled(3)
        load.more()


@pytest.mark.long
def test_an_eviction_waits_while_another_broker_is_unavailable(brokers, make_load):
    with make_load(brokers) as load:
        before = brokers.uids()
        first, second = f"{brokers.name}-0", f"{brokers.name}-2"
        evict(brokers, first)
        refusals = []

        def evicted():
            try:
                evict(brokers, second)
                return True
            except Refused as refused:
                refusals.append(str(refused))
                return False

        eventually(evicted, 60)
        assert first in replaced(before, brokers), "the second eviction must wait for the first broker"
        assert refusals and "disruption budget" in refusals[0], refusals
        eventually(lambda: replaced(before, brokers) == {first, second})
        brokers.wait_settled(3)
        load.more()


@pytest.mark.nodes
@pytest.mark.long
def test_a_broker_rejoins_after_its_node_is_drained_and_uncordoned(brokers, make_load, nodes):
    node, elsewhere = node_of(brokers, 1), node_of(brokers, 0)
    before = brokers.uids()
    with make_load(brokers, node=elsewhere) as load:
        nodes.drain(node)
        load.more()
        nodes.uncordon(node)
        eventually(lambda: f"{brokers.name}-1" in replaced(before, brokers))
        brokers.wait_settled(3)
        load.more()


@pytest.mark.nodes
def test_a_node_fails_and_recovers(brokers, make_load, nodes):
    dead, alive = node_of(brokers, 1), node_of(brokers, 0)
    with make_load(brokers, node=alive) as load:
        nodes.stop(dead)
        load.more(400)
        eventually(lambda: len(brokers.ready_pods()) == 2, 60, what="the pod on the failed node is unready")
        load.more()
        nodes.start(dead)
        brokers.wait_settled(3, 180)
        load.more()


def test_a_lost_volume_is_replicated_again(brokers, make_load):
    broker = f"{brokers.name}-2"
    claim = f"data-{broker}"
    uid = brokers.namespace.get("pvc", claim)["metadata"]["uid"]
    with make_load(brokers) as load:
        load.more(500)
        brokers.namespace.delete("pvc", claim, wait=False)
        brokers.namespace.run("delete", "pod", broker, "--force", "--grace-period=0")
        eventually(lambda: brokers.namespace.get("pvc", claim)["metadata"]["uid"] != uid, 90)
        brokers.wait_settled(3, 180)
        described = brokers.describe(load.topic)
        assert all(sorted(partition["isr"]) == [0, 1, 2] for partition in described["partitions"]), described
        load.more()


@pytest.mark.exits("after a forced deletion, a broker can start while its predecessor still holds the volume's lock")
@pytest.mark.long
def test_all_brokers_killed_at_once_recover_with_every_record(brokers, make_load):
    """Forced deletion bypasses the restart permits and changes every pod IP."""
    with make_load(brokers) as load:
        before = brokers.uids()
        brokers.namespace.run("delete", "pod", *before, "--force", "--grace-period=0")
        eventually(lambda: len(replaced(before, brokers)) == 3)
        brokers.wait_settled(3)
        load.more()
