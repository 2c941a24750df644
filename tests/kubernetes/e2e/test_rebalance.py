"""A rebalancing on request, which the controller's executor carries out."""

import json

import pytest

from harness.kubectl import Refused
from harness.waiting import eventually

pytestmark = pytest.mark.operator


@pytest.mark.long
def test_a_rebalancing_is_throttled_paused_cancelled_and_completed_under_load(other_cluster, make_load):
    cluster = other_cluster.create(**other_cluster.spec, rollout={"spread": False})
    cluster.wait_settled(3)
    cluster.ottla("topic", "create", "backlog", "--partitions", "4", "--replication-factor", "3")
    records = "".join(f"{index:010000}\n" for index in range(600))
    for partition in "0123":
        produce = ["/ottla", "produce", "backlog", "--partition", partition]
        cluster.namespace.run("exec", "-i", f"{cluster.name}-0", "--", *produce, stdin=records)

    def request(phase, **fields):
        cluster.change(rebalance=fields)
        cluster.wait_observed()
        eventually(lambda: cluster.status()["rebalance"]["phase"] == phase, 120, what=phase)
        return cluster.status()["rebalance"]

    with make_load(cluster, rate=50, partitions=4) as load:
        cluster.change(replicas=4)
        cluster.wait_settled(4)
        assert request("Running", id="first", bytesPerSecond=1000)["bytesPerSecond"] == 1000
        load.more()
        assert request("Paused", state="Paused")["moving"] > 0
        before = set(cluster.uids().values())
        cluster.change(podTemplate={"annotations": {"restarted": "while-paused"}})
        cluster.wait_settled(4, 240)
        assert not before & set(cluster.uids().values()), "a paused plan holds up no rolling restart"
        assert request("Cancelled", state="Cancelled")["skipped"] > 0
        request("Running", id="second", state="Running")
        status = request("Completed", bytesPerSecond=50_000_000)
        assert status["done"] == status["total"] > 0
        cluster.wait_settled(4)
        held = [broker["replicas"] for broker in cluster.status()["brokers"]]
        assert max(held) - min(held) <= 1, held
        load.more()


@pytest.mark.long
def test_the_cluster_approves_exactly_one_proposal(other_cluster):
    settings = {"ottla.balance.interval.ms": "1000", "ottla.balance.max.volume.percent": "100"}
    cluster = other_cluster.create(**other_cluster.spec, replicas=1, config=settings, rollout={"spread": False})
    cluster.wait_settled(1)
    cluster.ottla("topic", "create", "t", "--partitions=2")
    for partition in "01":
        cluster.ottla("produce", "t", "--partition", partition, "x" * 50_000)
    cluster.change(replicas=2)
    cluster.wait_settled(2)
    cluster.change(rebalance={"id": "typo", "proposal": 1})
    cluster.wait_stalled("MovesRefused", "no proposal 1")
    shown = eventually(lambda: json.loads(cluster.ottla("cluster", "rebalance", "--by=size", "-o", "json")))
    number = shown["summary"]["number"]
    with pytest.raises(Refused, match="change id together"):
        cluster.change(rebalance={"proposal": number})
    cluster.change(rebalance={"id": "sizes", "proposal": number})
    eventually(lambda: cluster.status()["rebalance"]["phase"] == "Completed")
    assert cluster.status()["rebalance"]["done"] == len(shown["moves"]) == 1
    assert cluster.status()["balance"]["message"]
