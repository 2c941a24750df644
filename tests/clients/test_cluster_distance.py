"""Slow links and broken connections between brokers: who is fenced, and how many round trips work takes."""

import json
import re
import signal
import time
import urllib.error
import urllib.request

import pytest

from harness import batches
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.distance import DistantCluster
from harness.tools import run
from harness.waiting import eventually
from harness.wire import Closed, error_name, fetch, produce

pytestmark = [
    pytest.mark.ottla_only("Kafka fences a broker only at the end of its session"),
    pytest.mark.own_security("the brokers reach each other through proxies"),
    pytest.mark.timeout(240),
]

ROUND_TRIP = 0.1
# No timeout ends within a test, so only evidence can fence a broker.
PATIENT = {"broker.session.timeout.ms": 600_000, "ottla.broker.reconnect.timeout.ms": 600_000}
LAYOUTS = pytest.mark.parametrize(
    "has_dedicated", [pytest.param(False, id="combined"), pytest.param(True, id="dedicated", marks=pytest.mark.long)]
)


def readiness(broker):
    try:
        return urllib.request.urlopen(f"{broker.http}/readyz", timeout=10).read().decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def requests(brokers, api):
    """The number of requests that these brokers have handled."""
    texts = [urllib.request.urlopen(f"{broker.http}/metrics", timeout=10).read().decode() for broker in brokers]
    counts = re.findall(rf'^ottla_requests_total{{.*api="{api}".*}} (\d+)$', "\n".join(texts), re.MULTILINE)
    return sum(map(int, counts))


def write_to_all(cluster, topic, via=None):
    for index, row in cluster.partitions(topic, via).items():
        with cluster.brokers[row["LeaderId"]].wire() as wire:
            assert error_name(produce(wire, topic, batches.batch([b"v"]), index)["ErrorCode"]) == "NONE"
    return True


def ottla(broker, *arguments):
    return run([Ottla.binary(), *arguments, "-b", broker.bootstrap])


@LAYOUTS
def test_a_reconnect_with_tls_and_scram_over_a_slow_link_fences_no_broker(tmp_path, has_dedicated):
    with DistantCluster({"broker.session.timeout.ms": 30_000}, tmp_path, has_dedicated) as cluster:
        cluster.create("t", 3)
        before = cluster.partitions("t")
        cluster.set_round_trip(ROUND_TRIP)
        for proxy in cluster.proxies.values():
            proxy.reset()
        # A fencing would happen within the default reconnect timeout, so its absence can only be awaited.
        time.sleep(5)
        cluster.create("later")
        assert write_to_all(cluster, "t")
        assert cluster.partitions("t") == before


@LAYOUTS
@pytest.mark.parametrize("fate", ["vanishes", pytest.param("refuses", marks=pytest.mark.long), "is proxied"])
def test_a_killed_leader_is_replaced_without_waiting_for_a_timeout(fate, has_dedicated):
    with DistantCluster(PATIENT, has_dedicated=has_dedicated) as cluster:
        cluster.create("t", 3)
        cluster.set_round_trip(ROUND_TRIP)
        victim = cluster.controller()
        if fate == "vanishes":
            cluster.proxies[victim].vanish()
        elif fate == "refuses":
            cluster.proxies[victim].close()
        cluster.brokers[victim].kill()
        cluster.wait_unlisted(victim)
        eventually(lambda: write_to_all(cluster, "t"), 60)


@pytest.mark.parametrize("is_open", [pytest.param(False, marks=pytest.mark.long), True], ids=["refused", "open"])
def test_a_broker_that_receives_no_metadata_leads_nothing_and_is_not_ready(is_open):
    # While the port is open, heartbeats refute the suspicion, and only the stalled log remains as evidence.
    settings = {"leader.imbalance.check.interval.seconds": 1}
    with DistantCluster(settings) as cluster:
        cluster.create("t", 3)
        via = cluster.controller()
        cut = via % 3 + 1
        led = next(index for index, row in cluster.partitions("t").items() if row["LeaderId"] == cut)
        proxy, stale = cluster.proxies[cut], cluster.brokers[cut]
        if is_open:
            proxy.is_blocked = True
        else:
            proxy.close()
        proxy.reset()

        eventually(lambda: "receives no metadata" in readiness(stale), 60)
        with stale.wire() as wire:
            refused = produce(wire, "t", batches.batch([b"lost"]), led, acks=1)
            assert error_name(refused["ErrorCode"]) == "NOT_LEADER_OR_FOLLOWER"
            assert error_name(fetch(wire, "t", 0, led)["ErrorCode"]) == "NOT_LEADER_OR_FOLLOWER"
            with pytest.raises(Closed):
                wire.call("Metadata", Topics=[])
        eventually(lambda: cut not in cluster.sees(via), 60)
        # Two more heartbeats and several rounds of leader balancing must change nothing.
        time.sleep(5)
        assert cut not in cluster.sees(via)
        assert all(cut not in row["IsrNodes"] for row in cluster.partitions("t", via).values())
        assert write_to_all(cluster, "t", via)

        if is_open:
            proxy.is_blocked = False
            proxy.reset()
            eventually(lambda: readiness(stale) == "ok", 60)
            eventually(lambda: cluster.leader("t", led) == cut and write_to_all(cluster, "t"), 60)


@pytest.mark.long
def test_distant_brokers_found_a_cluster_and_stop_together(tmp_path):
    cluster = DistantCluster({"ottla.shutdown.together": "true", "ottla.shutdown.permit.timeout.ms": 600_000}, tmp_path)
    cluster.set_round_trip(ROUND_TRIP)
    with cluster:
        cluster.create("t", 3)
        for broker in cluster.brokers.values():
            broker.signal(signal.SIGTERM)
        assert [broker.wait_exit() for broker in cluster.brokers.values()] == [0, 0, 0]


def test_followers_and_commands_look_up_the_offsets_of_all_partitions_at_once():
    partitions = 40
    with Cluster() as cluster:
        assignments = [{"PartitionIndex": index, "BrokerIds": [1, 2, 3]} for index in range(partitions)]
        cluster.create("t", -1, -1, assignments=assignments)
        leader = cluster.brokers[1]

        def count(api, action):
            before = requests([leader], api)
            result = action()
            assert 0 < requests([leader], api) - before <= partitions // 4
            return result

        cluster.brokers[3].kill()
        cluster.wait_unlisted(3)
        write_to_all(cluster, "t")
        trimmed = count("DeleteRecords", lambda: ottla(leader, "topic", "trim", "t", "--before", "end"))
        assert trimmed.splitlines() == [f"t-{index}: log start offset is now 1" for index in range(partitions)]
        write_to_all(cluster, "t")
        count("ListOffsets", lambda: cluster.brokers[3].restart() and eventually(lambda: cluster.is_whole("t"), 60))

        described = count("ListOffsets", lambda: ottla(leader, "topic", "describe", "t", "--offsets", "-o", "json"))
        rows = json.loads(described)[0]["partitions"]
        assert [(row["first_offset"], row["end_offset"]) for row in rows] == [(1, 2)] * partitions
        consumed = count("ListOffsets", lambda: ottla(leader, "consume", "t", "--from-beginning", "--until-end"))
        assert consumed.split() == ["v"] * partitions
        reset = ["group", "reset-offsets", "g", "--topic", "t", "--to-earliest", "--execute"]
        count("ListOffsets", lambda: ottla(leader, *reset))
        lags = count("ListOffsets", lambda: ottla(leader, "group", "describe", "g", "-o", "json"))
        assert lags.count('"lag": 1') == partitions
