"""The state of share groups survives the loss of leaders and coordinators."""

import time

import pytest

from harness.batches import batch
from harness.cluster import Cluster
from harness.queues import ACCEPT, REJECT, RELEASE, SETTINGS, Member, configure
from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import produce

pytestmark = pytest.mark.ottla_only("the tests include Ottla's remedies and extensions")


def kill_leader(cluster):
    """Returns the address of the new leader."""
    victim = cluster.leader("t")
    cluster.brokers[victim].kill()
    cluster.wait_unlisted(victim)
    return cluster.brokers[cluster.leader("t")].bootstrap


def test_a_new_leader_does_not_resolve_latest_again():
    with Cluster(3, SETTINGS) as cluster:
        cluster.create("t")
        member = Member(cluster.bootstrap, "g", "t").start()
        produce(member.wire, "t", batch([b"v"]))
        assert member.fetch() == {0: 1}
        assert Member(kill_leader(cluster), "g", "t").fetch() == {0: 1}


@pytest.mark.smoke
def test_a_new_leader_continues_retries_delays_and_dead_letters():
    with Cluster(3, SETTINGS) as cluster, cluster.anyone() as wire:
        cluster.create("t", configs={"ottla.delivery.max.delay.ms": "60000"})
        configure(wire, "g", {"ottla.share.retry.backoff.ms": 4000, "errors.deadletterqueue.topic.name": "dlq.t"})
        member, begin = Member(cluster.bootstrap, "g", "t"), time.time()
        produce(member.wire, "t", batch([b"a", b"b", b"c", (None, b"d", [(b"ottla-deliver-after", b"4001")])]))
        assert (len(member.fetch(3)), member.ack((0, 2, RELEASE, ACCEPT, REJECT))) == (3, 0)
        member, received = Member(address := kill_leader(cluster), "g", "t"), {}
        while len(received) < 2:
            received |= eventually(member.fetch)
            assert time.time() >= begin + 4
        assert (received, member.ack((0, 0, ACCEPT), (3, 3, ACCEPT))) == ({0: 2, 3: 1}, 0)
        cluster.create("dlq.t", 1, 2, {"errors.deadletterqueue.group.enable": "true"})
        eventually(lambda: member.progress() == (4, 0))
        with Client(address) as client:
            assert b"__dlq.errors.offset\x022" in next(client.batches("dlq.t")).data


def test_records_that_reuse_acknowledged_offsets_after_an_unclean_election_are_delivered():
    with Cluster(3, SETTINGS) as cluster:
        configs = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
        cluster.create("t", 1, 2, configs)
        first, second = (cluster.brokers[number] for number in cluster.partitions("t")[0]["ReplicaNodes"])
        member = Member(first.bootstrap, "g", "t").start()
        second.kill()
        cluster.wait_unlisted(second.node_id)
        produce(member.wire, "t", batch([b"lost"] * 2))
        assert (eventually(member.fetch), member.ack((0, 1, ACCEPT))) == ({0: 1, 1: 1}, 0)
        first.kill()
        with second.restart().wire() as wire:
            eventually(lambda: produce(wire, "t", batch([b"new"] * 3))["ErrorCode"] == 0, 60)
        first.restart()
        assert sorted(eventually(Member(second.bootstrap, "g", "t").fetch, 60)) == [0, 1, 2]
