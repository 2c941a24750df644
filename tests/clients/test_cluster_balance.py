"""Real brokers measure their load, and the controller evens it out."""

import contextlib
import json
import subprocess
import threading
import time

import pytest
from confluent_kafka import Producer

from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.mirror import Mirror, metrics_text
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Kafka has no balancer"), pytest.mark.timeout(300)]

# The result must not depend on how full the disk of the tests is.
SETTINGS = {
    "ottla.balance.max.volume.percent": 100,
    "ottla.balance.interval.ms": 1000,
    "leader.imbalance.check.interval.seconds": 1,
}
TRAFFIC = [f"ottla_topic_{kind}bytes_{side}_total" for kind in ("", "replication_") for side in ("in", "out")]


def ottla(cluster, words, code=0):
    running = ",".join(cluster.brokers[number].bootstrap for number in cluster.running())
    done = subprocess.run([Ottla.binary(), *words.split(), "-b", running], capture_output=True, text=True, timeout=120)
    assert done.returncode == code, done.stderr
    return done.stderr if code else done.stdout


def proposal(cluster, goal):
    return json.loads(ottla(cluster, f"cluster rebalance --by {goal} -o json"))


def totals(cluster, *names):
    """The sum of these metrics on each broker."""
    texts = [metrics_text(cluster.brokers[number]).splitlines() for number in cluster.running()]
    return [sum(float(line.split()[-1]) for line in lines if line.startswith(names)) for lines in texts]


def create(cluster, assignments):
    rows = [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(assignments)]
    cluster.create("t", -1, -1, assignments=rows)


@contextlib.contextmanager
def producing(cluster, sizes, is_transactional=False):
    """Sends a record of its size to each partition, up to five times a second. No send may fail."""
    producer = Producer(
        {"bootstrap.servers": cluster.bootstrap, **({"transactional.id": "a"} if is_transactional else {})}
    )
    results = []
    stopped = threading.Event()

    def send():
        while not stopped.wait(0.2):
            if is_transactional:
                producer.begin_transaction()
            for partition, size in enumerate(sizes):
                producer.produce(
                    "t", bytes(size), partition=partition, on_delivery=lambda error, _: results.append(error)
                )
            producer.flush(60)
            if is_transactional:
                producer.commit_transaction(60)
        results.append("ended")

    if is_transactional:
        producer.init_transactions(60)
    thread = threading.Thread(target=send)
    thread.start()
    try:
        eventually(lambda: len(results) > 10 * len(sizes))
        yield
    finally:
        stopped.set()
        thread.join()
    assert set(results) == {None, "ended"}


def busiest(cluster):
    """The highest traffic as a multiple of the mean, from counters that the balancer does not use."""
    before = totals(cluster, *TRAFFIC)
    time.sleep(10)
    traffic = [now - earlier for now, earlier in zip(totals(cluster, *TRAFFIC), before, strict=True)]
    return max(traffic) * len(traffic) / sum(traffic)


def test_an_approved_proposal_evens_out_six_brokers_under_transactions():
    cluster = Cluster(6, SETTINGS)
    for number, broker in cluster.brokers.items():
        broker.settings["broker.rack"] = f"r{number % 3}"
    with cluster:
        create(cluster, [[1, 2, 3]] * 6 + [[(index + step) % 6 + 1 for step in range(3)] for index in range(54)])
        with producing(cluster, [40_500] * 6 + [430] * 54, is_transactional=True):
            # A report can fall between two sends of a transaction. After 50 of them, that is an error of 2%.
            eventually(lambda: proposal(cluster, "load")["brokers"][0]["bytes"]["before"] > 50 * 6 * 40_500, 120)
            shown = proposal(cluster, "load")
            assert shown["summary"]["imbalance_percent"]["before"] > 150
            print(ottla(cluster, f"cluster rebalance --proposal {shown['summary']['number']} --execute"))
            result = busiest(cluster)
        print(shown["summary"], result)
        assert result <= 1.1
        partitions = cluster.partitions("t")
        for move in shown["moves"]:
            if move["topic"] == "t":
                actual = partitions[move["partition"]]
                assert (actual["LeaderId"], actual["ReplicaNodes"]) == (
                    move["replicas"]["after"][0],
                    move["replicas"]["after"],
                )
        assert "has no proposal 1" in ottla(cluster, "cluster rebalance --proposal 1 --execute", 1)
        assert not any(totals(cluster, "ottla_isr_shrinks_total"))


def test_sizes_are_proposed_and_tracked_and_a_backfill_is_no_load():
    with Cluster(3, SETTINGS | {"min.insync.replicas": 1, "replica.fetch.max.bytes": 100_000}) as cluster:
        create(cluster, [[1]] * 3)
        with producing(cluster, [100_000] * 3):
            pass
        # A restart of all brokers forgets the traffic.
        for broker in cluster.brokers.values():
            broker.kill()
        cluster.start()
        eventually(lambda: proposal(cluster, "size")["summary"]["partitions"] == 2)
        assert len(ottla(cluster, "consume t --from-beginning -e")) > 3_000_000
        time.sleep(3)
        shown = proposal(cluster, "size")
        assert [broker["bytes_per_second"]["before"] for broker in shown["brokers"]] == [0, 0, 0]
        approve = f"cluster rebalance --proposal {shown['summary']['number']} --execute --throttle 100"
        waiting = threading.Thread(target=ottla, args=(cluster, approve))
        waiting.start()
        total = shown["summary"]["effort"]["bytes"]
        eventually(lambda: total / 2 < sum(totals(cluster, "ottla_move_plan_remaining_bytes")) < total)
        left = json.loads(ottla(cluster, "cluster plans -o json"))[0]["remaining"]
        assert left["seconds"] == pytest.approx(left["bytes"] / 100, abs=1)
        ottla(cluster, "cluster plans --throttle 100000000")
        waiting.join()
        assert sorted(row["LeaderId"] for row in cluster.partitions("t").values()) == [1, 2, 3]


@pytest.mark.own_security("the mirror connects in plaintext")
def test_the_first_copy_of_a_mirror_is_no_load_and_a_follower_is_no_consumer():
    with Cluster(1) as source, Cluster(3, SETTINGS) as target:
        source.create("t", 1, 1, {"min.insync.replicas": "1"})
        producer = Producer({"bootstrap.servers": source.bootstrap})
        for _ in range(10):
            producer.produce("t", bytes(500_000))
        assert producer.flush(60) == 0

        def traffic():
            return sorted(broker["bytes_per_second"]["before"] for broker in proposal(target, "load")["brokers"])

        Mirror(target, source).create().start("t").wait_copied("t")
        eventually(lambda: all(broker["bytes"]["before"] > 5e6 for broker in proposal(target, "size")["brokers"]))
        assert traffic() == [0, 0, 0]
        with producing(source, [10_000]):
            eventually(lambda: all(traffic()))
        follower, _, leader = traffic()
        assert leader == 3 * follower


@pytest.mark.long
def test_a_new_controller_moves_leaders_by_itself_once_that_is_chosen():
    with Cluster(3, {"ottla.balance.interval.ms": 500, "ottla.balance": "leaders"}) as cluster:
        create(cluster, [[1, 2, 3]] * 3)
        with producing(cluster, [500_000] * 3):
            controller = cluster.brokers[cluster.controller()]
            controller.kill()
            controller.restart()
            eventually(
                lambda: sorted(row["ReplicaNodes"][0] for row in cluster.partitions("t").values()) == [1, 2, 3], 150
            )
        assert json.loads(ottla(cluster, "cluster plans -o json"))[0]["name"] == "auto/balance"
