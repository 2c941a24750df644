"""The controller executes the moves of the CLI as throttled plans."""

import contextlib
import json
import subprocess
import time

import pytest

from harness import acls, batches
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.tools import run
from harness.waiting import eventually
from harness.wire import call_private, describe_config, produce
from ledger import LedgerProducer, verify

pytestmark = [pytest.mark.ottla_only("Kafka has no move plans"), pytest.mark.timeout(240)]

CLUSTER_ADMIN = 10_005
CLUSTER_DENIED = 31
NOT_FOUND = 91
BATCH_BYTES = 100_000
FAST = 1_000_000_000


@pytest.fixture
def cluster():
    settings = {"min.insync.replicas": 1, "replica.fetch.max.bytes": BATCH_BYTES}
    with Cluster(3, settings | {"metadata.log.max.record.bytes.between.snapshots": 1024}) as item:
        yield item


def command(cluster, words):
    running = ",".join(cluster.brokers[number].bootstrap for number in cluster.running())
    return [Ottla.binary(), *words.split(), "--bootstrap", running]


@contextlib.contextmanager
def started(cluster, words):
    with subprocess.Popen(command(cluster, words), stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def plan(cluster, flags=""):
    """The latest plan, after `flags` have changed it."""
    plans = json.loads(run(command(cluster, f"cluster plans {flags} -o json")))
    assert plans
    return plans[-1]


def create(cluster, *assignments, batch_count=5):
    rows = [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(assignments)]
    cluster.create("t", -1, -1, assignments=rows)
    records = batches.batch([bytes(BATCH_BYTES)])
    for index, ids in enumerate(assignments):
        with cluster.brokers[ids[0]].wire() as wire:
            assert not any(produce(wire, "t", records, index)["ErrorCode"] for _ in range(batch_count))


def replicas(cluster):
    return [row["ReplicaNodes"] for _, row in sorted(cluster.partitions("t").items())]


def test_a_drain_outlives_its_command_and_the_controller_and_empties_a_dead_broker(cluster):
    victim = cluster.controller()
    first, second = (number for number in cluster.brokers if number != victim)
    create(cluster, *[[first, victim]] * 3)
    with started(cluster, f"cluster drain {victim} --execute --parallel 2 --throttle 100"):
        eventually(lambda: plan(cluster)["moving"] == 2)
    paused = plan(cluster, "--pause")
    assert (paused["state"], paused["pending"]) == ("paused", 1)
    with cluster.anyone() as wire:
        assert not describe_config(wire, 2, "t")[1]["leader.replication.throttled.replicas"]["Value"]

    cluster.brokers[victim].kill()
    eventually(lambda: plan(cluster) == paused, 60)
    assert plan(cluster, f"--resume --throttle {FAST}")["limits"] == {"max_moves": 2, "bytes_per_second": FAST}
    eventually(lambda: plan(cluster)["state"] == "completed", 60)
    eventually(lambda: replicas(cluster) == [[first, second]] * 3)


def test_a_plan_waits_for_a_restart_and_can_be_cancelled_and_rerun(cluster):
    create(cluster, [3, 1], [3, 1])
    permit = json.loads(run(command(cluster, "cluster permit ask 1 -o json")))["answer"]["granted"]["epoch"]
    slow = "cluster drain 3 --execute --throttle 100"
    with started(cluster, slow) as drain:
        eventually(lambda: plan(cluster)["wait"] == {"kind": "restart", "broker": 1})
        assert plan(cluster)["moving"] == 0
        run(command(cluster, f"cluster permit release 1 {permit}"))
        eventually(lambda: plan(cluster)["moving"] == 2)
        assert "2 moves cancelled" in run(command(cluster, "cluster moves --cancel"))
        assert drain.wait(60) == 1
        assert "waiting for broker 1 to restart" in drain.stderr.read()
    eventually(lambda: replicas(cluster) == [[3, 1]] * 2)

    with started(cluster, slow):
        eventually(lambda: plan(cluster)["moving"] == 2)
    run(command(cluster, "cluster drain 3 --execute"))
    eventually(lambda: [sorted(ids) for ids in replicas(cluster)] == [[1, 2]] * 2)
    for words, message in [("nothing", "does not exist"), ("--pause", "no unfinished plan")]:
        code, text = run(command(cluster, f"cluster plans {words}"), check=False)
        assert code == 1 and message in text


def test_two_leaders_share_the_rate_of_a_follower_that_catches_up_with_faster_producers(cluster):
    create(cluster, [1], [2], batch_count=0)
    ledger = LedgerProducer(cluster.bootstrap, "t", 2, size=20_000, acks="all", pause=0.02).start()
    try:
        eventually(lambda: ledger.acknowledged_count >= 50)
        moves = [{"topic": "t", "partition": index, "replicas": [3, index + 1]} for index in range(2)]
        request = {"submit_move_plan": {"name": "p", "moves": moves, "limits": {"bytes_per_second": 300_000}}}
        begin = time.monotonic()
        with cluster.anyone() as wire:
            assert call_private(wire, CLUSTER_ADMIN, request)["move_plan"]["total"] == 2
        eventually(lambda: plan(cluster)["done"] == 2, 90)
        # A slow machine cannot break this lower bound for a backlog of 1 MB.
        assert time.monotonic() - begin > 2.5
    finally:
        unanswered = ledger.finish()
    assert (unanswered, ledger.failed) == (0, [])
    eventually(lambda: [cluster.leader("t", index) for index in range(2)] == [3, 3])
    assert verify(cluster.to_leaders("t"), ledger).is_clean

    run(command(cluster, "topic alter t --replication-factor 3"))
    assert plan(cluster)["name"].startswith("cli/topic/")


def test_the_largest_plan_reaches_the_controller_through_another_broker(cluster):
    moves = [{"topic": "t" * 249, "partition": index, "replicas": [1, 2, 3]} for index in range(20_000)]
    with cluster.brokers[cluster.controller() % 3 + 1].wire() as wire:
        answer = call_private(wire, CLUSTER_ADMIN, {"submit_move_plan": {"name": "p", "moves": moves}})
        assert answer["move_plan"]["skipped"] == len(moves)
        answer = call_private(wire, CLUSTER_ADMIN, {"disconnect": {"principal": "x" * 100_000}})
        assert "too large" in answer["failed"]["message"]


@pytest.mark.own_security("the test needs a user without permissions")
def test_reading_needs_describe_and_changes_need_alter_and_are_audited():
    broker = acls.guard(Ottla())
    broker.settings["ottla.audit.log.file"] = audit = broker.folder / "audit.log"
    moves = [{"topic": "t", "partition": index, "replicas": [1]} for index in range(2000)]
    requests = [
        {"describe_move_plans": {}},
        {"balance": {"status": {}}},
        {"submit_move_plan": {"name": "small", "moves": []}},
        {"submit_move_plan": {"name": "large", "moves": moves}},
        {"alter_move_plan": {"name": "small", "action": "cancel"}},
        {"approve_proposal": {"number": 1}},
    ]
    with broker, broker.wire() as wire:
        for granted, allowed in [([], 0), ([acls.Acl(acls.DESCRIBE)], 2), ([acls.Acl(acls.ALTER)], 6)]:
            acls.replace(wire, granted)
            with acls.connect(broker) as alice:
                answers = [call_private(alice, CLUSTER_ADMIN, request) for request in requests]
            codes = [answer.get("failed", {}).get("code") for answer in answers]
            assert codes == ([None] * 5 + [NOT_FOUND])[:allowed] + [CLUSTER_DENIED] * (6 - allowed)
        eventually(lambda: all(text in audit.read_text() for text in ("large: 2000 partitions of t", "small: Cancel")))


def test_a_replica_that_producers_wait_for_is_not_throttled(cluster):
    create(cluster, [1], batch_count=0)
    records = batches.batch([bytes(20_000)])
    moves = [{"topic": "t", "partition": 0, "replicas": [1, 2]}]
    request = {"submit_move_plan": {"name": "p", "moves": moves, "limits": {"bytes_per_second": 1}}}
    with cluster.brokers[1].wire() as wire:
        assert produce(wire, "t", records)["ErrorCode"] == 0
        call_private(wire, CLUSTER_ADMIN, request)
        for _ in range(1500):
            assert produce(wire, "t", batches.batch([b"x"]))["ErrorCode"] == 0
            time.sleep(0.001)
