"""Sources without topic ids, with old message formats, and with the API versions of Kafka 2.1."""

import pytest

from harness import partitions as at
from harness import schema
from harness.kafka_source import Source
from harness.source_proxy import SourceProxy
from harness.waiting import eventually
from harness.wire import fetch, topic_id

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

KAFKA_2_1 = {
    "Fetch": 10, "ListOffsets": 4, "Metadata": 7, "OffsetFetch": 5, "FindCoordinator": 2, "DescribeGroups": 2,
    "ListGroups": 2, "ApiVersions": 2, "OffsetForLeaderEpoch": 2, "DescribeAcls": 1, "DescribeConfigs": 2,
}  # fmt: skip


@pytest.fixture(scope="module")
def source():
    settings = {"inter.broker.protocol.version": "2.7", "log.message.format.version": "2.7"}
    with Source("2.8", settings=settings) as cluster:
        yield cluster


@pytest.mark.parametrize("version", ["0.9.0", "0.10.0"])
def test_an_old_message_format_fails_until_those_records_are_deleted(source, start_mirror, name, version):
    def writes_format_2():
        at.write(source, name, "n")
        with source.anyone() as wire:
            return fetch(wire, name, at.stable_offset(source, name) - 1)["Records"][16] == 2

    source.create(name, configs={"message.format.version": version})
    at.write(source, name, "abc")
    assert at.delete_records(source, name, 2) == "NONE"
    mirror = start_mirror(source, name)
    assert "offset 2" in mirror.wait_failure(name, "old_format")["message"]
    eventually(lambda: any("message.format.version" in warning for warning in mirror.describe()["warnings"]), 60)

    assert at.configure(source, name, {"message.format.version": None}) == "NONE"
    eventually(writes_format_2, 60)
    assert at.delete_records(source, name, at.stable_offset(source, name) - 1) == "NONE"
    mirror.recover(name)
    mirror.wait_copied(name)
    assert at.records(mirror.target, name) == at.records(source, name)


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_topic_without_an_id_that_is_recreated_and_refilled_fails(source, start_mirror, name, policy):
    def fill(values):
        source.create(name, configs={"cleanup.policy": policy})
        at.write(source, name, [(value.encode(), value.encode()) for value in values])
        return True

    fill("abc")
    with source.anyone() as wire:
        assert topic_id(wire, name).int == 0
    with SourceProxy(source) as proxy:
        mirror = start_mirror(source, name, settings=proxy.settings)
        mirror.wait_copied(name)
        with proxy.holding_fetches():
            at.delete_topic(source, name)
            eventually(lambda: fill("vwxyz"), 60)
            proxy.disconnect()
        mirror.wait_failure(name, "diverged")
    assert at.text(mirror.target, name) == "abc"


def test_the_api_versions_of_kafka_2_1_suffice(source, start_mirror, name):
    limits = {schema.key_of(api): version for api, version in KAFKA_2_1.items()}

    def offer_less(exchange):
        if exchange.is_a("ApiVersions") and exchange.version <= 3:
            offered = [{"ApiKey": key, "MaxVersion": version} for key, version in limits.items()]
            return exchange.encode({"ApiKeys": offered})
        return None

    source.create(name)
    at.write(source, name, "abc")
    at.commit(source, name, name, 2)
    with SourceProxy(source) as proxy:
        proxy.fault = offer_less
        mirror = start_mirror(source, name, settings=proxy.settings)
        at.wait_committed(mirror.target, name, name, 2)
        proxy.disconnect()
        at.write(source, name, "d")
        mirror.promote(name)
        assert at.text(mirror.target, name) == "abcd"
        assert all(it.version <= limits[it.key] for it in proxy.exchanges if not it.is_a("ApiVersions"))
