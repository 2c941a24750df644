"""Idle groups cost the source few requests, and still move with their last offsets."""

import pytest

from harness import partitions as at
from harness import schema
from harness.source_proxy import SourceProxy
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("mirrors")

GROUPS = [f"g{index:03}" for index in range(1000)]


def reads_in_last_round(proxy):
    """A round begins with ListGroups, and takes at least 2 s."""
    counts = [0]
    for exchange in list(proxy.exchanges):
        if exchange.is_a("ListGroups"):
            counts.append(0)
        counts[-1] += exchange.is_a("OffsetFetch")
    return counts[-2] if len(counts) > 2 else None


@pytest.mark.parametrize(("max_version", "requests"), [(7, 18), (8, 4)])
def test_a_thousand_idle_groups(start_source, start_mirror, max_version, requests):
    def limit_version(exchange):
        if not exchange.is_a("ApiVersions"):
            return None
        response = exchange.response()
        [offset_fetch] = [api for api in response["ApiKeys"] if api["ApiKey"] == schema.key_of("OffsetFetch")]
        offset_fetch["MaxVersion"] = max_version
        return exchange.encode(response)

    source = start_source()
    source.create("t")
    at.write(source, "t", "abc")
    for group in GROUPS:
        at.commit(source, group, "t", 1)
    with SourceProxy(source) as proxy:
        proxy.fault = limit_version
        mirror = start_mirror(source, "t", settings=proxy.settings)
        at.wait_committed(mirror.target, GROUPS[-1], "t", 1)
        eventually(lambda: reads_in_last_round(proxy) == requests, 60)
        at.commit(source, GROUPS[-1], "t", 2)
        if max_version == 7:
            assert at.committed(mirror.target, GROUPS[-1], "t") == 2
        at.commit(source, GROUPS[-2], "t", 3)
        mirror.promote("t")
    for group, offset in zip(GROUPS[-3:], [1, 3, 2], strict=True):
        at.wait_committed(mirror.target, group, "t", offset)
