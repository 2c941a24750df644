"""A source that hangs, is slow or responds with nonsense harms neither local clients, other mirrors nor the copy."""

import os
import random
import struct
import time

import pytest
from test_groups_wire import join_new

from harness import batches, schema
from harness import partitions as at
from harness.mirror import Mirror, metric
from harness.source_proxy import SourceProxy, framed
from harness.transactions import code
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

SLOW = pytest.param(None, id="is_slow")


@pytest.fixture
def proxy(start_source):
    source = start_source()
    source.create("t")
    at.write(source, "t", "abc")
    at.commit(source, "mirrored", "t", 1)
    with SourceProxy(source) as item:
        yield item


@pytest.fixture
def mirror(proxy, start_mirror):
    # A local request that waited for the source would outlast the test.
    settings = proxy.settings | {"request.timeout.ms": 300_000}
    item = start_mirror(proxy.source, "t", settings=settings, authorizer=True)
    item.wait_copied("t")
    return item


def assert_serves_clients(target):
    target.create("local")
    at.write(target, "local", "xyz")
    assert at.text(target, "local") == "xyz"
    at.commit(target, "unrelated", "local", 2)
    assert at.committed(target, "unrelated", "local") == 2
    assert code(at.on_coordinator(target, "unrelated", lambda it: join_new(it, "unrelated"), retry=False)) == "NONE"
    assert at.text(target, "t").startswith("abc")


def hangs(_):
    return b""


def sends_noise(exchange):
    noise = random.Random(f"{os.environ.get('OTTLA_TEST_SEED')} {exchange.key}").randbytes(200)
    return framed(exchange.response_frame[:5] + noise)


def sends_half(exchange):
    return framed(exchange.response_frame[: len(exchange.response_frame) // 2])


def announces_two_gigabytes(_):
    return struct.pack(">i", 2**31 - 1)


def speaks_http(_):
    return b"HTTP/1.1 502 Bad Gateway\r\n\r\n"


@pytest.mark.parametrize("fault", [hangs, sends_noise, sends_half, announces_two_gigabytes, speaks_http, SLOW])
def test_clients_and_other_mirrors_continue_and_the_copy_resumes(proxy, mirror, fault):
    at.wait_committed(mirror.target, "mirrored", "t", 1)
    proxy.fault, proxy.pause, proxy.exchanges = fault, 0 if fault else 0.5, []
    at.write(proxy.source, "t", ["d" * 10_000])
    eventually(lambda: proxy.seen("Fetch"), 60)
    assert_serves_clients(mirror.target)
    proxy.source.create("other")
    at.write(proxy.source, "other", "abc")
    Mirror(mirror.target, proxy.source, name="healthy").create().start("other").assert_equal("other")
    proxy.fault, proxy.pause = None, 0
    proxy.disconnect()
    mirror.assert_equal("t")


def test_a_hung_source_is_reported_and_a_failover_does_not_wait_for_it(proxy, mirror):
    at.wait_committed(mirror.target, "mirrored", "t", 1)
    mirror.update({"request.timeout.ms": 1000})
    proxy.fault = hangs
    eventually(lambda: mirror.describe()["source_error"] and metric(mirror.target, "ottla_mirror_source_up") == 0, 60)
    assert mirror.partitions("t")[0]["state"] == "MIRRORING"
    mirror.stop("t")
    at.write(mirror.target, "t", "d")
    joined = at.on_coordinator(mirror.target, "mirrored", lambda wire: join_new(wire, "mirrored"), retry=False)
    assert code(joined) == "NONE"


def break_once(proxy, api, change):
    """Waits until `change` has replaced a response of the API."""

    def fault(exchange):
        if exchange.is_a(api) and (data := change(exchange)):
            proxy.fault = None
            return data
        return None

    proxy.fault = fault
    at.write(proxy.source, "t", "d")
    eventually(lambda: proxy.fault is None, 60)


def test_an_absurd_array_length_allocates_nothing(proxy, mirror):
    array_positions = {"Fetch": 10, "Metadata": 4, "DescribeConfigs": 4, "ListGroups": 6, "OffsetFetch": 4}

    def with_absurd_length(exchange):
        assert schema.is_flexible(schema.response_schema(exchange.key), exchange.version)
        return framed(exchange.response_frame[:5] + bytes(array_positions[api]) + b"\xff\xff\xff\xff\x07")

    for api in array_positions:
        break_once(proxy, api, with_absurd_length)
        mirror.assert_equal("t")


@pytest.mark.long
def test_empty_responses_as_from_throttled_tiered_storage_are_no_divergence(proxy, mirror):
    def without_records(exchange):
        if not exchange.is_a("Fetch"):
            return None
        response = exchange.response()
        for row in (row for topic in response["Responses"] for row in topic["Partitions"]):
            row["Records"] = b""
        return exchange.encode(response)

    proxy.fault = without_records
    proxy.disconnect()
    at.write(proxy.source, "t", "d")
    # A suspicion becomes a failure after 10 s.
    time.sleep(14)
    assert mirror.partitions("t")[0]["state"] == "MIRRORING"
    proxy.fault = None
    mirror.assert_equal("t")


NONSENSE = {
    "unknown_error": {"ErrorCode": 30_000},
    "unknown_partition": {"PartitionIndex": -5},
    "negative_watermark": {"HighWatermark": -(2**63), "LastStableOffset": -(2**63)},
    "start_beyond_the_end": {"LogStartOffset": 2**63 - 1},
    "last_offset_overflows": {"Records": batches.batch([b"x"] * 2, base_offset=2**63 - 1, leader_epoch=0)},
    "batch_beyond_the_end": {"Records": batches.batch([b"x"], base_offset=2**40, leader_epoch=0)},
    "negative_offset": {"Records": batches.batch([b"x"], base_offset=-9, leader_epoch=0)},
    "negative_delta": {"Records": batches.batch([b"x"], base_offset=3, leader_epoch=0, last_offset_delta=-2)},
    "negative_length": {"Records": batches.batch([b"x"], base_offset=3, leader_epoch=0, batch_length=-12)},
    "marker_without_key": {
        "Records": batches.batch([b"x"], base_offset=3, leader_epoch=0, attributes=0x30, producer=(1, 0, -1))
    },
}


@pytest.mark.parametrize("fields", NONSENSE.values(), ids=NONSENSE)
def test_an_impossible_fetch_response_does_not_change_the_copy(proxy, mirror, fields):
    def change(exchange):
        response = exchange.response()
        rows = [row for topic in response["Responses"] for row in topic["Partitions"] if row["Records"]]
        for row in rows:
            row.update(fields)
        return rows and exchange.encode(response)

    break_once(proxy, "Fetch", change)
    at.write(proxy.source, "t", "e")
    mirror.assert_equal("t")
