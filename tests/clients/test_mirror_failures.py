"""A partition whose source is no longer the one that it copied fails, and keeps its records."""

import time

import pytest

from harness import batches
from harness import partitions as at
from harness.kafka_source import Source
from harness.mirror import Refused
from harness.source_proxy import SourceProxy, framed
from harness.transactions import code
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")


@pytest.fixture(scope="module", params=["2.8", *(pytest.param(it, marks=pytest.mark.long) for it in ("4", "ottla"))])
def source(request):
    with Source(request.param) as cluster:
        yield cluster


@pytest.fixture
def proxy(source):
    with SourceProxy(source) as item:
        yield item


@pytest.fixture
def mirror(source, proxy, start_mirror, name):
    """Has copied the records a, b and c."""
    source.create(name)
    at.write(source, name, "abc")
    item = start_mirror(source, name, settings=proxy.settings)
    item.wait_copied(name)
    return item


def assert_fails(mirror, topic, cause):
    failure = mirror.wait_failure(topic, cause)
    assert at.text(mirror.target, topic) == "abc"
    assert code(at.send(mirror.target, topic, batches.batch([b"local"]))) == "POLICY_VIOLATION"
    return failure


def test_a_tail_that_was_lost_and_refilled_has_diverged(source, proxy, mirror, name):
    broker, epoch = source.brokers[1], source.partitions(name)[0]["LeaderEpoch"]
    proxy.fault = lambda _: b""
    broker.stop()
    segment = broker.segments(name)[0]
    refill = [batches.batch([bytes([value])], base_offset=n, leader_epoch=epoch) for n, value in enumerate(b"wxyz", 1)]
    segment.write_bytes(batches.parse(segment.read_bytes())[0].data + b"".join(refill))
    broker.restart()
    assert at.text(source, name) == "awxyz"
    proxy.fault = None
    proxy.disconnect()
    assert_fails(mirror, name, "diverged")
    mirror.consent("recover", topics=[name], truncate=True)
    mirror.assert_equal(name)


def test_the_copy_of_a_deleted_topic_remains_and_can_be_made_writable(source, mirror, name):
    at.delete_topic(source, name)
    assert_fails(mirror, name, "topic_deleted")
    assert name not in at.topic_names(source)
    mirror.stop(name)
    at.write(mirror.target, name, "d")
    assert at.text(mirror.target, name) == "abcd"


def test_a_recreated_topic_is_followed_only_after_the_copy_is_deleted(source, proxy, mirror, name):
    # The fetch that is held back finds the new topic at once, without an error or a new connection in between.
    with proxy.holding_fetches():
        at.delete_topic(source, name)
        eventually(lambda: source.create(name) or True, 60)
        at.write(source, name, "vwxyz")
        time.sleep(3)
    assert_fails(mirror, name, "topic_recreated")
    at.delete_topic(mirror.target, name)
    mirror.assert_equal(name)


def test_another_cluster_behind_the_address_changes_nothing(source, proxy, mirror, start_source, name):
    other = start_source()
    other.create(name, 2, configs={"retention.ms": 123_456})
    at.write(other, name, "vwxyz")
    at.commit(other, name, name, 1)
    with pytest.raises(Refused, match="cluster"):
        mirror.update({"bootstrap.servers": other.bootstrap})
    proxy.source = other
    proxy.disconnect()
    assert_fails(mirror, name, "other_cluster")
    assert "cluster" in eventually(lambda: mirror.describe()["source_error"], 60)
    assert at.settings_of(mirror.target, name)["retention.ms"] != "123456"

    mirror.update({"bootstrap.servers": source.bootstrap})
    mirror.recover(name)
    at.write(source, name, "d")
    mirror.assert_equal(name)
    assert len(mirror.partitions(name)) == 1
    assert at.committed(mirror.target, name, name) == -1


def test_a_corrupt_batch_is_not_copied(source, proxy, mirror, name):
    proxy.fault = lambda exchange: framed(exchange.response_frame.replace(b"intact", b"broken"))
    at.write(source, name, ["intact"])
    assert "offset 3" in assert_fails(mirror, name, "corrupt")["message"]
    proxy.fault = None
    mirror.recover(name)
    mirror.assert_equal(name)
