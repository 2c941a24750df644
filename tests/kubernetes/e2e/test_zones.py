"""Racks, zone tolerance, the placement of Topics, and restarts of a zone at a time. Each node is a zone."""

import json

import pytest

from harness.cluster import Topic
from harness.waiting import eventually

pytestmark = pytest.mark.operator
ZONE = "topology.kubernetes.io/zone"


def racks(cluster):
    """The registered rack of each broker, ordered by id."""
    return [broker.get("rack") for broker in cluster.status()["brokers"]]


def zones(cluster):
    """The zone label of each pod, ordered by id."""
    return [pod["metadata"]["labels"].get(ZONE) for _, pod in sorted(cluster.pods().items())]


def one_per_zone(cluster, **spec):
    """Creates a rack-aware Cluster whose pods have to spread evenly."""
    selector = {"matchLabels": {"ottla.dev/cluster": cluster.name}}
    spread = {"maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector}
    return cluster.create(**cluster.spec, rack={}, podTemplate={"topologySpreadConstraints": [spread]}, **spec)


def test_the_status_shows_each_brokers_zone_and_the_tolerance(cluster):
    assert racks(cluster) == zones(cluster)
    assert None not in racks(cluster)
    assert cluster.condition("ZoneTolerant")[0] in ("True", "False")


@pytest.mark.long
def test_a_label_that_nodes_lack_stalls_the_cluster_and_a_late_one_is_applied(other_cluster):
    cluster = other_cluster.create(**other_cluster.spec, replicas=1, rack={"topologyKey": "example.com/room"})
    cluster.wait_stalled("RackUnknown", "example.com/room", "spec.rack.topologyKey")
    eventually(lambda: cluster.condition("ZoneTolerant")[:2] == ("Unknown", "RackUnknown"), 120)
    eventually(cluster.ready_pods, 120)
    before = cluster.uids()
    cluster.namespace.run("label", "pod", f"{cluster.name}-0", "example.com/room=r1")
    # The new pod has no label either, so the broker starts with the rack that its predecessor saw last.
    eventually(lambda: racks(cluster) == ["r1"] and cluster.uids() != before, 120, what="the restart into the rack")


@pytest.mark.long
def test_a_scale_down_that_empties_a_zone_is_refused_or_reported(other_cluster):
    cluster = one_per_zone(other_cluster, rollout={"keepZoneTolerance": True})
    cluster.wait_settled(3)
    eventually(lambda: cluster.condition("ZoneTolerant")[:2] == ("True", "Tolerant"), 90)
    cluster.change(replicas=2)
    cluster.wait_stalled("ScaleDownRefused", "keepZoneTolerance", "too few zones")
    assert not any(broker.get("cordoned") for broker in cluster.status()["brokers"])
    # The operator publishes the Events of a status after it has written that status.
    eventually(lambda: "ToleranceAtRisk" in dict(cluster.namespace.events("Cluster", cluster.name)))
    cluster.change(rollout={"keepZoneTolerance": None})
    cluster.wait_settled(2, 240)
    assert cluster.condition("ZoneTolerant")[:2] == ("False", "TooFewZones")
    assert cluster.condition("Healthy")[0] == "True"


@pytest.mark.long
def test_a_rebalancing_and_a_scale_down_keep_the_placement_of_a_topic(other_cluster, name):
    cluster = one_per_zone(other_cluster)
    cluster.wait_settled(3)
    zone = racks(cluster)[2]
    topic = Topic(cluster, name).create(partitions=6, replicationFactor=1, placement={"racks": [zone]})
    topic.wait_ready()
    assert "ottla.placement.racks" in json.dumps(cluster.describe(name))
    cluster.change(rebalance={"id": "one"})
    eventually(lambda: cluster.status()["rebalance"]["phase"] == "Completed", 120)
    assert [partition["replicas"] for partition in cluster.describe(name)["partitions"]] == [[2]] * 6
    cluster.change(replicas=2)
    cluster.wait_stalled("ScaleDownRefused", f"topic {name}", zone)
    topic.change(placement=None)
    cluster.wait_settled(2, 240)
    assert "ottla.placement.racks" not in json.dumps(cluster.describe(name))
    topic.delete()


@pytest.mark.long
def test_six_brokers_restart_a_zone_at_a_time_under_load(other_cluster, make_load):
    cluster = one_per_zone(other_cluster, replicas=6, rollout={"restartBy": "Zone"})
    cluster.wait_settled(6, 240)
    zone_of = dict(zip(sorted(cluster.pods()), zones(cluster), strict=True))
    with make_load(cluster, rate=20) as load:
        before, outages = cluster.uids(), []

        def is_rolled():
            down = zone_of.keys() - set(cluster.ready_pods())
            outages.append(down)
            return not down and cluster.uids().items().isdisjoint(before.items())

        cluster.change(podTemplate={"annotations": {"restarted": "by-zone"}})
        eventually(is_rolled, 300, what="the rolling restart")
        load.more()
    assert max(len(down) for down in outages) == 2
    assert all(len({zone_of[pod] for pod in down}) <= 1 for down in outages), outages
