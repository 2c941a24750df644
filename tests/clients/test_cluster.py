"""Three brokers: replication, failover without loss, restarts, and Kafka's tools for clusters."""

import json
import re
import shutil
import signal

import pytest

from harness import batches
from harness.cluster import Cluster
from harness.tools import KafkaTools
from harness.waiting import eventually
from harness.wire import error_name, fetch, list_offset, produce
from ledger import LedgerProducer, verify

pytestmark = pytest.mark.timeout(300)


def code(answer):
    return error_name(answer["ErrorCode"])


@pytest.fixture
def cluster():
    with Cluster(3) as item:
        yield item


def finish(cluster, ledger):
    """Ends the load and proves that nothing acknowledged was lost, doubled or reordered."""
    assert ledger.finish(120) == 0
    assert not ledger.failed, ledger.failed[:5]
    eventually(lambda: cluster.is_whole(ledger.topic), 90)
    verdict = verify(cluster.to_leaders(ledger.topic), ledger)
    assert verdict.is_clean, str(verdict)
    assert verdict.stored == ledger.sent
    print(f"longest gaps between acknowledgements: {ledger.longest_gap}")


def under_load(cluster, topic="t", partitions=6):
    """A topic with all replicas, and a producer that has begun."""
    cluster.create(topic, partitions)
    ledger = LedgerProducer(cluster.bootstrap, topic, partitions, size=500, acks="all", **{"linger.ms": 5}).start()
    eventually(lambda: ledger.acknowledged_count > 500, 60)
    return ledger


def more(ledger, count=500, timeout=90):
    """Waits for further acknowledgements."""
    before = ledger.acknowledged_count
    eventually(lambda: ledger.acknowledged_count > before + count, timeout)


@pytest.mark.smoke
def test_leaders_are_spread_and_replicas_in_sync(cluster):
    cluster.create("t", 6)
    rows = cluster.partitions("t")
    assert {row["LeaderId"] for row in rows.values()} == {1, 2, 3}
    assert all(sorted(row["IsrNodes"]) == [1, 2, 3] for row in rows.values())
    assert cluster.controller() in (1, 2, 3)


def test_a_follower_refuses_and_names_no_offset(cluster):
    cluster.create("t")
    follower = ({1, 2, 3} - {cluster.leader("t")}).pop()
    with cluster.brokers[follower].wire() as wire:
        assert code(produce(wire, "t", batches.batch([b"x"]))) == "NOT_LEADER_OR_FOLLOWER"


@pytest.mark.ottla_only("a follower of Kafka lets such a consumer reset its offset")
def test_a_follower_resets_no_consumer_that_may_take_it_for_the_leader(cluster):
    cluster.create("t")
    follower = ({1, 2, 3} - {cluster.leader("t")}).pop()
    with cluster.brokers[follower].wire() as wire:
        eventually(lambda: code(fetch(wire, "t", 5, leader_epoch=0)) == "OFFSET_OUT_OF_RANGE")
        assert code(fetch(wire, "t", 5)) == "NOT_LEADER_OR_FOLLOWER"


@pytest.mark.smoke
def test_kill_9_of_a_leader_under_load_loses_nothing(cluster):
    ledger = under_load(cluster)
    victim = cluster.brokers[cluster.leader("t", 0)]
    victim.kill()
    more(ledger)
    victim.restart()
    more(ledger)
    finish(cluster, ledger)


def test_kill_9_of_each_in_turn_over_and_over_loses_nothing(cluster):
    ledger = under_load(cluster)
    for _ in range(2):
        for broker in cluster.brokers.values():
            broker.kill()
            more(ledger, 200)
            broker.restart()
            eventually(lambda: cluster.is_whole("t"), 90)
    finish(cluster, ledger)


def test_kill_9_of_all_three_loses_nothing(cluster):
    ledger = under_load(cluster)
    for broker in cluster.brokers.values():
        broker.kill()
    for broker in cluster.brokers.values():
        broker.launch()
    more(ledger, timeout=120)
    finish(cluster, ledger)


@pytest.mark.smoke
def test_a_controlled_restart_of_each_in_turn_fails_no_send(cluster):
    ledger = under_load(cluster)
    for broker in cluster.brokers.values():
        broker.stop()
        broker.restart()
        eventually(lambda: cluster.is_whole("t"), 90)
    more(ledger)
    finish(cluster, ledger)


def test_acks_all_is_refused_while_two_of_three_brokers_are_down(cluster):
    cluster.create("t")
    leader = cluster.leader("t")
    others = [number for number in cluster.brokers if number != leader]
    for number in others:
        cluster.brokers[number].kill()
    with cluster.brokers[leader].wire(timeout=60) as wire:
        answer = produce(wire, "t", batches.batch([b"x"]), timeout_ms=3000)
        assert code(answer) != "NONE"
    for number in others:
        cluster.brokers[number].launch()
    eventually(lambda: cluster.is_whole("t"), 120)

    # Without a quorum the metadata could not change, so the survivor always showed a full ISR.
    def is_taken():
        with cluster.to_leaders("t")(0) as wire:
            return code(produce(wire, "t", batches.batch([b"y"]))) == "NONE"

    eventually(is_taken, 60)


def test_a_suspended_leader_is_replaced_and_rejoins(cluster):
    ledger = under_load(cluster)
    victim = cluster.brokers[cluster.leader("t", 0)]
    victim.signal(signal.SIGSTOP)
    try:
        other = next(number for number in cluster.brokers if number != victim.node_id)
        eventually(lambda: all(row["LeaderId"] not in (victim.node_id, -1) for row in cluster.partitions("t", other).values()), 60)
        epoch = cluster.partitions("t", other)[0]["LeaderEpoch"]
        more(ledger, 200)
    finally:
        victim.signal(signal.SIGCONT)
    # Until it has caught up with the metadata, the victim reports full ISRs and itself as their leader.
    eventually(lambda: cluster.partitions("t", victim.node_id)[0]["LeaderEpoch"] >= epoch, 60)
    finish(cluster, ledger)


def test_a_wiped_disk_is_replicated_again(cluster):
    ledger = under_load(cluster)
    victim = cluster.brokers[cluster.leader("t", 0)]
    victim.kill()
    more(ledger, 200)
    for folder in victim.data_dirs:
        shutil.rmtree(folder)
    if victim.flavour == "kafka":
        pytest.skip("a wiped voter of a static quorum is another story there")
    victim.restart()
    finish(cluster, ledger)
    assert victim.segments("t", 0)[-1].stat().st_size > 0


def test_a_partition_moves_by_reassignment(cluster, tmp_path):
    cluster.create("t", 2, 1)
    with cluster.to_leaders("t")(0) as wire:
        for _ in range(20):
            assert code(produce(wire, "t", batches.batch([b"x" * 1000]))) == "NONE"
    target = {1: 2, 2: 3, 3: 1}[cluster.leader("t", 0)]
    plan = {"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [target]}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    tools = KafkaTools(cluster.bootstrap)
    tools("reassign-partitions", "--reassignment-json-file", tmp_path / "plan.json", "--execute")
    eventually(lambda: cluster.partitions("t")[0]["ReplicaNodes"] == [target] and cluster.is_whole("t"), 60)
    assert "is completed" in tools("reassign-partitions", "--reassignment-json-file", tmp_path / "plan.json", "--verify")
    with cluster.to_leaders("t")(0) as wire:
        assert list_offset(wire, "t", -1)["Offset"] == 20


def test_preferred_leaders_are_elected_by_the_tool(cluster):
    cluster.create("t", 3)
    victim = cluster.leader("t", 0)
    cluster.brokers[victim].stop()
    cluster.brokers[victim].restart()
    eventually(lambda: cluster.is_whole("t"), 90)
    assert cluster.leader("t", 0) != victim
    tools = KafkaTools(cluster.bootstrap)
    tools("leader-election", "--election-type", "preferred", "--all-topic-partitions")
    eventually(lambda: all(row["LeaderId"] == row["ReplicaNodes"][0] for row in cluster.partitions("t").values()), 30)


def test_metadata_quorum_tool_shows_three(cluster):
    text = KafkaTools(cluster.bootstrap)("metadata-quorum", "describe", "--status")
    assert re.search(r"LeaderId:\s+[123]\b", text)


@pytest.mark.smoke
def test_group_offsets_survive_their_coordinator(cluster):
    from test_groups_wire import commit, committed, is_ready

    cluster.create("t")

    def coordinator():
        with cluster.anyone() as wire:
            answer = wire.call("FindCoordinator", {"CoordinatorKeys": ["g"]}, 6)["Coordinators"][0]
            assert code(answer) == "NONE"
            return answer["NodeId"]

    first = eventually(coordinator, 60)
    with cluster.brokers[first].wire() as wire:
        eventually(lambda: is_ready(wire, "g"), 60)
        assert code(commit(wire, "g", "t", 77)) == "NONE"
    eventually(lambda: cluster.is_whole("__consumer_offsets"), 60)
    cluster.brokers[first].kill()
    eventually(lambda: coordinator() != first, 60)
    with cluster.brokers[coordinator()].wire() as wire:
        eventually(lambda: committed(wire, "g", "t")["CommittedOffset"] == 77, 60)
