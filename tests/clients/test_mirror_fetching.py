"""A mirror copes with Kafka's quotas, and with missing or evicted fetch sessions."""

import pytest

from harness import partitions as at
from harness import quotas
from harness.kafka_source import Source
from harness.source_proxy import SourceProxy
from harness.transactions import code
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

VERSIONS = ["3.9", *(pytest.param(version, marks=pytest.mark.long) for version in ("2.8", "4", "ottla"))]


@pytest.fixture(scope="module", params=VERSIONS)
def source(request):
    with Source(request.param, settings={"quota.window.num": 2}) as cluster:
        yield cluster


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_the_empty_response_of_a_throttled_fetch_skips_nothing(source, start_mirror, name, policy):
    source.create(name, 3, configs={"cleanup.policy": policy})
    with source.anyone() as wire:
        quotas.set_quota(wire, {"client-id": name}, consumer_byte_rate=100_000)
    for partition in range(3):
        at.write(source, name, [(b"%d" % key, bytes(10_000)) for key in range(6)], partition)
    with SourceProxy(source) as proxy:
        mirror = start_mirror(source, name, settings=proxy.settings | {"client.id": name})
        mirror.wait_state(name, "MIRRORING")
        mirror.promote(name, quiet_period_ms=0)
        assert any(fetch.response()["ThrottleTimeMs"] for fetch in proxy.seen("Fetch"))
    for partition in range(3):
        assert at.records(mirror.target, name, partition) == at.records(source, name, partition)


def test_a_copy_resumes_under_a_quota_that_admits_one_batch_at_a_time(source, start_mirror, name):
    source.create(name)
    at.write(source, name, ["a" * 90_000])
    mirror = start_mirror(source, name)
    mirror.wait_copied(name)
    mirror.pause(name)
    mirror.wait_state(name, "PAUSED")
    at.write(source, name, ["b" * 90_000])
    with source.anyone() as wire:
        quotas.set_quota(wire, {"client-id": name}, consumer_byte_rate=100_000)
    mirror.update({"client.id": name})
    mirror.resume(name)
    mirror.assert_equal(name)


def test_a_copy_beside_a_producer_takes_batches_of_every_size(source, start_mirror, name):
    def is_copied_beside_a_producer():
        at.write(mirror.target, "local", "x")
        return all(row["end_offset"] == len(sizes) for row in mirror.partitions(name))

    sizes = [200_000, 900_000, 10, 300_000, 140_000] * 3
    source.create(name, 2)
    mirror = start_mirror(source, name)
    mirror.target.create("local")
    mirror.pause(name)
    mirror.wait_state(name, "PAUSED")
    for partition in range(2):
        for size in sizes:
            at.write(source, name, ["a" * size], partition)
    assert not is_copied_beside_a_producer()
    mirror.resume(name)
    eventually(is_copied_beside_a_producer, 60)
    mirror.assert_equal(name)


def test_a_lost_session_is_replaced(source, start_mirror, name):
    def idle_session():
        request = proxy.seen("Fetch")[-1].request()
        return not request["Topics"] and request["SessionId"]

    source.create(name, 3)
    with SourceProxy(source) as proxy, source.anyone() as wire:
        mirror = start_mirror(source, name, settings=proxy.settings)
        first = eventually(idle_session, 60)
        wire.call("Fetch", {"SessionId": first, "SessionEpoch": -1}, 12)
        eventually(lambda: "FETCH_SESSION_ID_NOT_FOUND" in [code(it.response()) for it in proxy.seen("Fetch")], 60)
        for partition in range(3):
            at.write(source, name, "abc", partition)
        mirror.assert_equal(name)
        assert eventually(idle_session, 60) != first


@pytest.mark.parametrize("version", VERSIONS)
def test_a_source_without_sessions_is_copied(start_source, start_mirror, version):
    source = start_source(version, settings={"max.incremental.fetch.session.cache.slots": 0})
    source.create("t", 3)
    with SourceProxy(source) as proxy:
        mirror = start_mirror(source, "t", settings=proxy.settings)
        for partition in range(3):
            at.write(source, "t", "abc", partition)
            mirror.assert_equal("t")
        assert {fetch.response()["SessionId"] for fetch in proxy.seen("Fetch")} == {0}
