"""The life of a tiered topic on each kind of store. `tests/run buckets` installs them."""

import signal

import pytest

from harness import partitions as at
from harness.buckets import Minio
from harness.stores import Azurite, GoogleStandIn, SeaweedFs
from harness.tiers import MARKS, numbered
from harness.waiting import eventually

pytestmark = [*MARKS, pytest.mark.long, pytest.mark.timeout(600)]
# Each record fills an object.
SENT = numbered(0, 60, 3000)


@pytest.fixture(params=[Minio, SeaweedFs, Azurite, GoogleStandIn])
def store(request, tmp_path):
    with request.param(tmp_path) as server:
        yield server


def test_a_topic_survives_killed_leaders_a_killed_store_and_the_loss_of_all_disks(store, start_tiered):
    bucket = store.new_bucket()
    settings = bucket.settings() | {"ottla.tier.collection.interval.ms": 2000}
    cluster = start_tiered(settings, 3)
    cluster.topic("t")
    cluster.write_remote("t", SENT[:10])
    for first in (10, 20, 30):
        leader = cluster.brokers[cluster.leader("t")]
        at.write(cluster, "t", SENT[first : first + 10])
        leader.kill()
        leader.restart()
        eventually(lambda: cluster.is_whole("t"), 60)

    at.write(cluster, "t", SENT[40:50])
    # Azurite is not durable, so it only pauses.
    if isinstance(store, Azurite):
        store.process.send_signal(signal.SIGSTOP)
        at.write(cluster, "t", SENT[50:])
        store.process.send_signal(signal.SIGCONT)
    else:
        store.kill()
        at.write(cluster, "t", SENT[50:])
        store.start()
    cluster.wait_remote("t")
    assert cluster.values("t") == SENT
    assert at.delete_records(cluster, "t", 15) == "NONE"
    eventually(lambda: len(bucket.names("/objects/")) == 45, 60, pause=0.5)
    cluster.wait_healthy()

    for broker in cluster.brokers.values():
        broker.kill()
    restored = start_tiered(settings, 3)
    restored.run("cluster restore --execute --take-over")
    assert restored.values("t") == SENT[15:]
    restored.run("config delete brokers ottla.cleanup.paused")
    at.delete_topic(restored, "t")
    eventually(lambda: not bucket.names("/topics/"), 60, pause=0.5)
