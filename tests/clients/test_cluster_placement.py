"""Six brokers in three racks with two disks each: placement through an outage, and what the health check reports."""

import collections
import json

import pytest
from test_cluster_control import ottla
from test_groups_metrics import scrape

from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import alter_config, create_topic

pytestmark = [pytest.mark.ottla_only("Ottla's own placement and health check"), pytest.mark.timeout(240)]

RACKS = dict(enumerate("abcabc", 1))
BROKER = 4


@pytest.fixture
def cluster():
    item = Cluster(6)
    for number, broker in item.brokers.items():
        disks = f"{broker.folder}/first,{broker.folder}/second"
        broker.settings.update({"broker.rack": RACKS[number], "log.dirs": disks})
    with item:
        eventually(lambda: (report := health(item))["healthy"] and not report["tolerance"]["risks"], 60)
        yield item


def health(cluster):
    code, text = ottla(cluster, "health", "-o", "json", check=False)
    report = json.loads(next(line for line in text.splitlines() if line.startswith("{")))
    assert code == (0 if report["healthy"] else 1), text
    return report


def remedies(cluster, kind):
    return {finding["summary"]: finding["next"] for finding in health(cluster)[kind]}


def replicas(cluster, topic):
    return [row["ReplicaNodes"] for row in cluster.partitions(topic).values()]


def racks_of(cluster, topic):
    """The distinct sets of racks that the partitions of a topic have, as sorted strings."""
    return {"".join(sorted(RACKS[number] for number in row)) for row in replicas(cluster, topic)}


def create(cluster, topic, partitions, configs):
    with cluster.anyone() as wire:
        assert create_topic(wire, topic, partitions, configs, 3)["ErrorCode"] == 0


def assign(cluster, topic, brokers):
    """Creates a topic of 30 partitions that all have these replicas."""
    cluster.create(topic, -1, -1, assignments=[{"PartitionIndex": index, "BrokerIds": brokers} for index in range(30)])


def enable_repair(cluster, value):
    with cluster.anyone() as wire:
        assert alter_config(wire, BROKER, "", {"ottla.placement.repair.enable": value})["ErrorCode"] == 0


def test_topics_that_are_created_while_a_rack_is_down_end_up_in_every_rack(cluster):
    enable_repair(cluster, "false")
    for number in (3, 6):
        cluster.brokers[number].kill()
    eventually(lambda: cluster.sees(1) == {1, 2, 4, 5}, 60)
    create(cluster, "spread", 12, {})
    # This topic could not be written with a replica in the missing rack, so the outage forces it into the other two.
    with cluster.anyone() as wire:
        assert create_topic(wire, "forced", 6, {"min.insync.replicas": 3}, 3)["ErrorCode"] == 0
        assert alter_config(wire, 2, "forced", {"min.insync.replicas": "2"})["ErrorCode"] == 0
    assert eventually(lambda: racks_of(cluster, "spread")) == {"abc"}
    assert eventually(lambda: racks_of(cluster, "forced")) <= {"aab", "abb"}
    for number in (3, 6):
        cluster.brokers[number].restart()

    cause = "an outage forced replicas into too few zones"
    eventually(lambda: [summary.split("because ")[-1] for summary in remedies(cluster, "problems")] == [cause], 60)
    series = [name for broker in cluster.brokers.values() for name in scrape(broker)]
    at_risk = [name for name in series if name.startswith("ottla_failure_domain_at_risk")]
    assert any('kind="zone"' in name and 'cause="displaced"' in name for name in at_risk), at_risk

    enable_repair(cluster, None)
    eventually(lambda: racks_of(cluster, "forced") == {"abc"}, 60)
    eventually(lambda: (report := health(cluster))["healthy"] and not report["notices"], 60)
    leaders = collections.Counter(row[0] for topic in ("spread", "forced") for row in replicas(cluster, topic))
    assert leaders == dict.fromkeys(RACKS, 3)
    assert "auto/repair" in ottla(cluster, "plans")


def test_a_chosen_assignment_is_only_reported_and_the_remedies_repair_it(cluster):
    assign(cluster, "chosen", [1, 4, 2])
    cluster.create("pinned", 4, 1, {"ottla.placement.racks": "c"})
    report = health(cluster)
    assert report["healthy"]
    narrow = [risk for risk in report["tolerance"]["risks"] if risk["cause"] == "assignment"]
    assert [(risk["domain"], risk["partitions"]) for risk in narrow] == [({"kind": "zone", "rack": "a"}, 30)]
    summary = "the cluster would not survive the loss of zone a, because replicas are assigned to too few zones"
    assert remedies(cluster, "notices")[summary] == "`ottla cluster rebalance --execute`"

    cluster.create("late", 6, 1)
    with cluster.anyone() as wire:
        assert alter_config(wire, 2, "late", {"ottla.placement.racks": "a,typo"})["ErrorCode"] == 0
    eventually(lambda: "topics have replicas outside their allowed racks" in remedies(cluster, "notices"))
    assert "allowed racks have no broker" in remedies(cluster, "notices")

    ottla(cluster, "rebalance", "--execute")
    eventually(lambda: racks_of(cluster, "late") == {"a"})
    eventually(lambda: (racks_of(cluster, "chosen"), racks_of(cluster, "pinned")) == ({"abc"}, {"c"}))
    code, text = ottla(cluster, "drain", "3", "6", "--execute", check=False)
    assert (code, "to which a topic is restricted" in text) == (1, True), text
    assert {risk["cause"] for risk in health(cluster)["tolerance"]["risks"]} == {"replication_factor"}


def test_uneven_leaders_and_an_added_disk_are_noted_with_commands_that_even_them_out():
    with Cluster() as cluster:
        assign(cluster, "t", [1, 2, 3])
        grown = cluster.brokers[3]
        grown.stop()
        grown.settings["log.dirs"] = f"{grown.data_dirs[0]},{grown.folder}/added"
        grown.restart()
        expected = {
            "the preferred leaders are uneven": "`ottla cluster rebalance --execute`",
            "the log directories of broker 3 are uneven": "`ottla cluster balance-dirs --broker 3 --execute`",
        }
        eventually(lambda: remedies(cluster, "notices") == expected, 60)
        for command in expected.values():
            ottla(cluster, *command.strip("`").split()[2:])
        eventually(lambda: not remedies(cluster, "notices"))
        directories = json.loads(ottla(cluster, "dirs", "--broker", "3", "-o", "json"))
        assert [len(directory["replicas"]) for directory in directories] == [15, 15]
