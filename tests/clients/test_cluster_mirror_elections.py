"""Elections at the source, whose leader epochs mean nothing in the copy."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from test_cluster_mirror_replicas import wait_for_identical_replicas

from harness import partitions as at
from harness.kafka_source import Source
from harness.mirror import read_batches
from harness.tools import KafkaTools

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")


@pytest.fixture(scope="module", params=["2.8", *(pytest.param(it, marks=pytest.mark.long) for it in ("4", "ottla"))])
def source(request):
    with Source(request.param, 3, {"auto.leader.rebalance.enable": "false", "replica.fetch.backoff.ms": 50}) as cluster:
        yield cluster


def test_a_java_consumer_resumes_from_an_offset_with_a_high_source_epoch(source, start_mirror, name):
    source.create(name)
    while source.partitions(name)[0]["LeaderEpoch"] < 30:
        at.elect_next(source, name)
    at.write(source, name, "abc")
    epoch = read_batches(source, name)[-1].leader_epoch
    at.commit(source, name, name, 2, leader_epoch=epoch)
    mirror = start_mirror(source, name)
    mirror.wait_copied(name)
    assert mirror.target.partitions(name)[0]["LeaderEpoch"] < 30 <= epoch
    arguments = ["--topic", name, "--group", name, "--max-messages", 1, "--command-property", "auto.offset.reset=none"]
    assert KafkaTools(mirror.target.bootstrap)("console-consumer", *arguments).split()[-1] == "c"


def test_replicas_are_identical_after_elections_on_both_sides_under_load(source, start_mirror, name):
    def load():
        while not done.wait(0.01):
            at.write(source, name, "v")

    source.create(name)
    mirror, done = start_mirror(source, name, size=3), threading.Event()
    mirror.wait_copied(name)
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(load)
        try:
            for _ in range(5):
                at.elect_next(source, name)
                at.elect_next(mirror.target, name)
                end = at.stable_offset(source, name)
                mirror.wait_for(name, lambda row, end=end: (row["end_offset"] or 0) > end)
        finally:
            done.set()
        writer.result()
    mirror.assert_equal(name)
    wait_for_identical_replicas(mirror.target, name)


def test_an_unclean_election_fails_the_partition_unless_the_mirror_follows_it(source, start_mirror, name):
    assignments = [{"PartitionIndex": 0, "BrokerIds": [2, 3]}]
    source.create(name, -1, configs={"min.insync.replicas": 1}, assignments=assignments)
    at.write(source, name, "ab")
    strict = start_mirror(source, name, size=3)
    following = start_mirror(source, name, settings={"mirror.unclean.leader.election.enable": "true"})
    source.brokers[3].stop()
    at.write(source, name, "cde")
    for mirror in (strict, following):
        mirror.wait_copied(name)
        at.commit(mirror.target, "moved", name, 5)
    source.brokers[2].kill()
    source.brokers[3].restart()
    at.elect(source, name, 3, at.UNCLEAN)
    at.write(source, name, "vwxyz")

    assert strict.wait_failure(name, "diverged")["truncate_to"] == 2
    assert at.text(strict.target, name) == "abcde"
    strict.consent("recover", topics=[name], truncate=True)
    for mirror in (strict, following):
        mirror.wait_copied(name)
        assert at.text(mirror.target, name) == "abvwxyz"
        at.wait_committed(mirror.target, "moved", name, 2)
    wait_for_identical_replicas(strict.target, name)
    source.brokers[2].restart()
