"""The rules of a declared queue that span brokers."""

import functools

import pytest

from harness.cli import Shell
from harness.cluster import Cluster
from harness.queues import ACCEPT, SETTINGS, Queue
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("job queues"), pytest.mark.own_security("the commands use plaintext")]


@pytest.fixture(scope="module")
def cluster():
    with Cluster(3, SETTINGS) as item:
        yield item


@pytest.fixture
def queue(cluster, tmp_path, name):
    cluster.create(name, 3)
    assert cluster.leader(name, 0) != cluster.leader(name, 1)
    return Queue(Shell(tmp_path, cluster.bootstrap), cluster.bootstrap, name)


def test_the_last_attempt_after_a_crash_is_the_only_job_of_its_worker_on_all_brokers(queue):
    queue.create("--max-deliveries 2 --backoff 0s").write([b"poison"]).write([b"a", b"b"], partition=1)
    crashing = queue.member()
    assert crashing.fetch() == {0: 1}
    crashing.wire.close()
    queue.wait_for(in_flight=0)
    here = queue.member()
    there = here.at_leader_of(1)
    assert there.fetch() == {0: 1}
    assert here.fetch(wait_ms=500) == {}
    assert there.ack((0, 0, ACCEPT)) == 0
    assert eventually(here.fetch, pause=0) == {0: 2}
    assert there.fetch(wait_ms=300) == {}
    here.wire.close()
    assert eventually(there.fetch) == {1: 1}
    queue.wait_for(dead=1)


def test_a_worker_that_fetches_from_all_brokers_gets_one_job_at_a_time_and_from_each_in_turn(queue):
    holding = queue.create().write([b"a"] * 3).write([b"b"] * 3, partition=1).member()
    other = holding.at_leader_of(1)
    assert holding.fetch(ShareAcquireMode=0) == {0: 1}
    for done, following in (0, 0), (0, 1), (1, 1):
        assert other.fetch(wait_ms=500, ShareAcquireMode=0) == {}
        assert holding.fetch(wait_ms=0, ShareAcquireMode=0, acks=[(done, done, ACCEPT)]) == {}
        assert eventually(functools.partial(other.fetch, ShareAcquireMode=0), pause=0) == {following: 1}
        holding, other = other, holding


def test_a_limit_of_one_job_holds_across_brokers(queue):
    queue.create("--max-in-flight 1").write([b"a"]).write([b"b"], partition=1)
    first, second = queue.member(), queue.member().at_leader_of(1)
    assert eventually(first.fetch) == {0: 1}
    assert second.fetch(wait_ms=1500) == {}
    assert queue.counts("due", "in_flight") == [0, 1]
    assert first.ack((0, 0, ACCEPT)) == 0
    assert eventually(second.fetch) == {0: 1}


def test_a_worker_does_not_wait_at_an_empty_broker_while_another_has_a_job(queue):
    here = queue.create().member().start()
    there = here.at_leader_of(1)
    waiting = there.begin_fetch(wait_ms=3_600_000)
    queue.write([b"a"])
    assert there.wire.receive(waiting)["ErrorCode"] == 0
    assert here.fetch() == {0: 1}


def test_returned_jobs_outlast_the_death_of_every_broker(tmp_path):
    with Cluster(3, SETTINGS) as cluster:
        queue = Queue(Shell(tmp_path, cluster.bootstrap), cluster.bootstrap, "q").create("--partitions 3")
        queue.shell("for p in 0 1 2; do seq -f $p-%g 4 | ottla produce q -p $p; done")
        queue.shell("ottla consume q --queue q -n 12 --exec 'exit 65'")
        queue.wait_for(dead=12, lag=0)
        queue.shell("ottla topic trim q --before end && ottla queue discard q q/0/0 && ottla queue redrive q")
        for broker in cluster.brokers.values():
            broker.kill()
        cluster.start()
        queue.wait_for(dead=0, lag=11)
        expected = [f"{partition}-{number}".encode() for partition in range(3) for number in range(1, 5)]
        assert sorted(queue.shell("ottla consume q --queue q -n 11").split()) == expected[1:]
        assert b"0 records redriven" in queue.shell("ottla queue redrive q")
