"""Node pools: a move to another pool, its cancellation, and dedicated controllers."""

import json

import pytest
from confluent_kafka import Producer

from harness.cluster import Cluster
from harness.kubectl import Refused
from harness.security import listener
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.timeout(600)]

NEW = {"name": "new", "firstId": 100, "replicas": 3}
CONTROLLERS = {"name": "controllers", "firstId": 200, "replicas": 3, "roles": ["controller"]}
LISTENERS = [
    {"name": "plaintext", "port": 9092, "tls": False},
    {"name": "nodes", "port": 9094, "tls": False, "type": "NodePort", "authentication": {"type": "none"},
     "networkPolicyPeers": []},
]


def deliver(producer):
    errors = []
    producer.produce("orders", "x", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None]


def replicas(cluster):
    return {broker["id"]: broker["replicas"] for broker in cluster.status()["brokers"]}


def test_one_change_moves_a_cluster_under_load(other_cluster, make_load):
    cluster = other_cluster
    cluster.create(**cluster.spec, listeners=LISTENERS, rollout={"clientRefreshSeconds": 5}).wait_settled(3)
    cluster.ottla("topic", "create", "orders")
    # Like older clients, this one never returns to the bootstrap address.
    settings = {"metadata.recovery.strategy": "none", "topic.metadata.refresh.interval.ms": 3000, "log_level": 0}
    idle = Producer({"bootstrap.servers": listener(cluster, "nodes")["bootstrap"], **settings})
    deliver(idle)
    with make_load(cluster, rate=100) as load:
        cluster.change(replicas=0, pools=[{**NEW, "storage": {"size": "2Gi"}}])
        cluster.wait_settled(3, 300)
        load.more()
    deliver(idle)
    assert cluster.ready_pods() == [f"{cluster.name}-new-{number}" for number in (100, 101, 102)]
    assert cluster.status()["voters"] == [100, 101, 102]
    claim = cluster.namespace.get("pvc", f"data-{cluster.name}-new-100")
    assert claim["spec"]["resources"]["requests"]["storage"] == "2Gi"
    assert cluster.ottla("consume", "orders", "--from-beginning", "--until-end", broker="new-100") == "x\nx\n"
    for change, reason in [
        ({"replicas": 3, "pools": None}, "only when it is empty"),
        ({"pools": [{**NEW, "replicas": 0}]}, "unless a pool has brokers"),
        ({"pools": [{**NEW, "firstId": 200}]}, "firstId cannot be changed"),
        ({"pools": [NEW, {**NEW, "name": "twin"}]}, "its own firstId"),
        ({"replicas": 3, "pools": [{**NEW, "roles": ["controller"]}]}, "lose the role broker"),
    ]:
        with pytest.raises(Refused, match=reason):
            cluster.change(**change)


@pytest.mark.long
def test_a_move_waits_for_its_pool_survives_hibernation_and_can_be_cancelled(other_cluster):
    cluster = other_cluster
    rollout = {"clientRefreshSeconds": 0, "moveBytesPerSecond": 1000, "maxMoves": 1}
    cluster.create(**cluster.spec, rack={}, rollout=rollout).wait_settled(3, 240)
    cluster.ottla("topic", "create", "large", "--partitions=6")
    records = [digit * 100_000 for digit in "012345"]
    for partition, record in enumerate(records):
        cluster.ottla("produce", "large", f"--partition={partition}", record)
    before = cluster.uids()
    cluster.change(replicas=0, pools=[{**NEW, "podTemplate": {"nodeSelector": {"pool": "typo"}}}])
    eventually(lambda: "once broker 100 serves: Unschedulable" in cluster.condition("Progressing")[2], 60)
    assert before.items() < cluster.uids().items() and "leaving" not in cluster.status()
    cluster.change(pools=[NEW])
    eventually(lambda: replicas(cluster)[100] > 0, 180)
    assert len({broker["rack"] for broker in cluster.status()["brokers"][3:]}) == 3
    cluster.change(hibernate=True)
    eventually(lambda: not cluster.pods(), 120)
    cluster.change(hibernate=False)
    eventually(lambda: len(cluster.pods()) == 6 and cluster.status()["step"]["waitingFor"] == "Moving", 180)
    cluster.change(replicas=3, pools=[{**NEW, "replicas": 0}], rollout={"moveBytesPerSecond": None})
    with pytest.raises(Refused, match="wait for the drain"):
        cluster.change(pools=None)
    cluster.wait_settled(3, 240)
    cluster.change(pools=None)
    eventually(lambda: f"{cluster.name}-new" not in cluster.namespace.run("get", "statefulsets"))
    assert cluster.uids().keys() == before.keys() and cluster.read("large") == records


@pytest.mark.long
def test_dedicated_controllers_come_restart_and_go_under_load(other_cluster, make_load):
    cluster = other_cluster
    cluster.create(**cluster.spec, listeners=LISTENERS, tls={}).wait_settled(3)
    before = cluster.uids()
    with make_load(cluster, rate=100) as load:
        cluster.change(pools=[CONTROLLERS])
        cluster.wait_settled(6, 180)
        eventually(lambda: cluster.status()["voters"] == [200, 201, 202], 120)
        assert [replicas(cluster)[number] for number in (200, 201, 202)] == [0, 0, 0]
        selector = f"kubernetes.io/service-name={cluster.name}-bootstrap"
        served = [item for item in cluster.namespace.get("endpointslices", selector=selector) if item["ports"]]
        assert {end["targetRef"]["name"] for item in served for end in item["endpoints"]} == before.keys()
        assert json.loads(cluster.ottla("cluster", "health", "-o", "json"))["healthy"]
        first = cluster.uids()
        cluster.change(pools=[{**CONTROLLERS, "podTemplate": {"labels": {"new": "label"}}}])
        cluster.wait_settled(6, 240)
        assert first.items() & cluster.uids().items() == before.items()
        cluster.change(pools=[{**CONTROLLERS, "replicas": 0}])
        cluster.wait_settled(3, 240)
        load.more()
    assert cluster.uids() == before and cluster.status()["voters"] == [0, 1, 2]


@pytest.mark.long
def test_a_cluster_of_pools_is_restored_without_its_status(other_cluster):
    cluster = other_cluster
    spec = {**cluster.spec, "replicas": 0, "pools": [{**NEW, "roles": ["broker"]}, CONTROLLERS]}
    cluster.create(**spec).wait_settled(6, 180)
    cluster.ottla("produce", "orders", "kept", broker="new-100")
    cluster.namespace.delete("cluster", cluster.name)
    eventually(lambda: not cluster.pods(), 120)
    cluster.create(**cluster.spec, replicas=1)
    eventually(lambda: "a pool with firstId 200" in cluster.condition("Stalled")[2], 120)
    cluster.create(**{**spec, "replicas": 1}).wait_settled(7, 300)
    assert cluster.read("orders") == ["kept"]


@pytest.mark.long
def test_a_pool_does_not_take_the_name_of_another_cluster(other_cluster):
    neighbour = Cluster(other_cluster.namespace, f"{other_cluster.name}-new")
    try:
        neighbour.create(**other_cluster.spec, replicas=1).wait_settled(1)
        before = neighbour.uids()
        other_cluster.create(**other_cluster.spec, replicas=1, pools=[NEW])
        other_cluster.wait_stalled("NameConflict", f"StatefulSet {neighbour.name}")
        assert neighbour.uids() == before
    finally:
        neighbour.namespace.delete("cluster", neighbour.name)


def names_on(cluster, node):
    return {name for name, pod in cluster.pods().items() if pod["spec"].get("nodeName") == node}


@pytest.mark.long
@pytest.mark.nodes
def test_a_node_with_a_controller_and_a_broker_is_drained_while_both_pools_change(other_cluster, make_load, nodes):
    cluster = other_cluster
    cluster.create(**cluster.spec, rack={}, pools=[CONTROLLERS]).wait_settled(6, 240)
    eventually(lambda: cluster.status()["voters"] == [200, 201, 202], 120)
    node, elsewhere = (cluster.pods()[f"{cluster.name}-{number}"]["spec"]["nodeName"] for number in (1, 0))
    assert len(names_on(cluster, node)) == 2
    before = cluster.uids()
    with make_load(cluster, rate=100, node=elsewhere) as load:
        cluster.change(podTemplate={"labels": {"new": "label"}})
        # A pod that got no permit would outlast this timeout.
        nodes.drain(node, timeout=120)
        assert not names_on(cluster, node)
        load.more()
        nodes.uncordon(node)
        cluster.wait_settled(6, 300)
        load.more()
    assert not before.items() & cluster.uids().items()
