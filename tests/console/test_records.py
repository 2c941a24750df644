"""Reading and searching the records of a topic."""

import http.client
import json
import re

import pytest
from confluent_kafka import Producer
from playwright.sync_api import expect

from harness.quotas import set_quota
from harness.transactions import ABORT, COMMIT
from harness.waiting import eventually
from support.actions import follow, found, shows, submit
from support.data import Data
from support.nodes import PATIENCE, Node
from support.visitor import Visitor

NEW_YEAR_2024_MS = 1_704_067_200_000


def numbers(page):
    return [int(value) for value in found(page)]


@pytest.fixture
def minutes(data, name):
    """The numbers up to 119, a minute apart, in three partitions in turn."""
    data.create(name, 3, {"retention.ms": -1})
    for index in range(3):
        own = range(index, 120, 3)
        data.write(name, [b"%d" % it for it in own], index, timestamps=[NEW_YEAR_2024_MS + it * 60_000 for it in own])
    return name


@pytest.mark.parametrize("start,order", [("newest", -1), ("oldest", 1)])
def test_pages_merge_the_partitions_without_gaps_or_repeats(page, minutes, start, order):
    page.goto(f"/topics/{minutes}?from={start}")
    expected = list(range(120))[::order]
    for first in (0, 50):
        assert numbers(page) == expected[first : first + 50]
        follow(page, "Next page")
    assert numbers(page) == expected[100:]
    expect(page.locator("#next")).to_be_hidden()


def test_reading_starts_at_a_utc_time_or_an_offset_and_joins_no_group(open_page, node, data, minutes):
    groups = data.wire.call("ListGroups")["Groups"]
    page = open_page(node, timezone_id="Asia/Tokyo")
    page.goto(f"/topics/{minutes}")
    submit(page, "Search", **{"from": "Time"}, time="2024-01-01 01:56")
    assert numbers(page) == [116, 117, 118, 119]
    assert "01:56:00" in found(page, "time")[0]
    submit(page, "Search", **{"from": "Offset"}, offset=38, partition=1)
    assert numbers(page) == [115, 118]
    assert page.url.endswith("?from=offset&offset=38&partition=1")
    submit(page, "Search", offset=40)
    shows(page, "No records from there on")
    assert len(data.wire.call("ListGroups")["Groups"]) <= len(groups)


def test_a_live_tail_keeps_the_newest_matches(page, data, topic):
    data.write(topic, [b"hit before"])
    page.goto(f"/topics/{topic}?from=live&q=hit&limit=3")
    shows(page, "No new records yet")
    data.write(topic, [b"hit 1", b"miss", b"hit 2"])
    expect(page.locator("#rows .value")).to_have_text(["hit 2", "hit 1"])
    data.write(topic, [b"hit 3", b"hit 4"])
    expect(page.locator("#rows .value")).to_have_text(["hit 4", "hit 3", "hit 2"])


def test_a_live_tail_keeps_the_record_that_is_open(page, data, topic):
    page.goto(f"/topics/{topic}?from=live&limit=2")
    shows(page, "No new records yet")
    data.write(topic, [b"open"])
    page.locator("#rows summary").click()
    data.write(topic, [b"1", b"2", b"3"])
    expect(page.locator("#rows .value")).to_have_text(["3", "2", "open"])


def test_unix_seconds_are_understood_and_shown_as_a_date(open_page, node, data, minutes):
    seconds = NEW_YEAR_2024_MS // 1000 + 117 * 60
    page = open_page(node, timezone_id="Asia/Tokyo")
    page.goto(f"/topics/{minutes}?from=time&time={seconds}")
    assert numbers(page) == [117, 118, 119]
    shows(page, "Records from 2024-01-01T01:57:00.000Z")
    page.get_by_label("Local time").check()
    page.reload()
    assert found(page, "time")[0] == "2024-01-01 10:57:00.000"
    data.commit(minutes, minutes, [0])
    preview = Visitor(node).get("/groups/reset", id=minutes, to="time", time=seconds, preview="on")
    assert "2024-01-01 01:57:00.000 UTC" in preview.text and "skip 39 records" in preview.text
    assert sorted(node.ottla("consume", minutes, "--from", f"@{seconds}", "-e").split()) == ["117", "118", "119"]


def test_a_period_goes_by_the_times_of_the_records(page, node, data, name):
    hours = [7, 9, 6, 12, 8, 10]
    data.create(name, configs={"retention.ms": -1})
    data.write(name, [b"%d" % it for it in hours], timestamps=[NEW_YEAR_2024_MS + it * 3_600_000 for it in hours])
    page.goto(f"/topics/{name}")
    submit(page, "Search", until="2024-01-01 11:00 AM +0100")
    assert numbers(page) == [8, 6, 9, 7]
    submit(page, "Search", **{"from": "Time"}, time="2024-01-01 8:00")
    assert numbers(page) == [9, 8]
    shows(page, "Records from 2024-01-01T08:00:00.000Z until 2024-01-01T10:00:00.000Z")
    with page.expect_download() as download:
        page.get_by_role("link", name="Export all as JSON").click()
    assert [json.loads(line)["value"] for line in download.value.path().read_text().splitlines()] == ["9", "8"]
    for until, reason in [("30", "an age such as 30m"), ("2024-01-01 7:00", "must be after the start")]:
        submit(page, "Search", until=until)
        expect(page.locator("#failure")).to_contain_text(reason)


def test_the_size_of_a_page_is_not_called_the_number_found(page, node, minutes):
    page.goto(f"/topics/{minutes}?q=value<70")
    shows(page, "50 records on this page, and more may match")
    follow(page, "Next page")
    shows(page, "20 records on this page, which is the last")
    assert Visitor(node).search(minutes, q="value<7")["status"].startswith("7 records found")


def test_a_record_that_cannot_be_decoded_is_reported_and_fails_an_export(page, node, data, topic):
    data.write(topic, [(b"a", b'{"status":"PAID"}'), (b"b", b"\0\0\0\0\x07\x06NEW")])
    page.goto(f"/topics/{topic}?q=value.status!=NEW")
    assert found(page, "key") == ["a"]
    shows(page, "1 record may match, but could not be searched: the value at offset 1 of partition 0")
    expect(page.get_by_role("link", name="Export all")).to_have_count(0)
    with pytest.raises((http.client.IncompleteRead, http.client.RemoteDisconnected)):
        Visitor(node).get(f"/topics/{topic}/export", format="jsonl", q="value.status!=NEW")
    narrowed = Visitor(node).get(f"/topics/{topic}/export", format="jsonl", q="key=a value.status!=NEW")
    assert json.loads(narrowed.body)["offset"] == 0


def test_each_kind_of_search(page, data, topic):
    nested = {"user": {"id": 7}, "items": [{"sku": "B2"}, {"sku": "A1"}], "big": 2**53 + 1}
    other = {"user": {"id": "7"}, "items": [{"sku": "A1"}], "big": 2**53}
    records = [
        (b"order-17", json.dumps(nested).encode(), [(b"source", b"web")]),
        (b"order-170", json.dumps(other).encode(), [(b"source", b"webhook")]),
        (None, b"2024-01 Card declined: TIMEOUT of an order"),
        (b"declined card", None, [(b"cause", b"timeout")]),
    ]
    data.write(topic, records)
    searches = {
        "timeout": "23",
        '"card declined"': "2",
        "card declined": "23",
        "key:order": "01",
        "value:order": "2",
        "key=order-17": "0",
        "header.source=web": "0",
        "header.source:": "01",
        "value.user.id=7": "01",
        "value.items.sku=A1": "01",
        "value.items.0.sku=A1": "1",
        f"value.big={2**53 + 1}": "0",
        r"/^\d{4}-/": "2",
        "key:/7$/": "0",
        "header.source=web OR timeout -key:card": "02",
        f"big > {2**53}": "0",
        "key:order timeout": "",
    }
    page.goto(f"/topics/{topic}?from=oldest")
    for search, offsets in searches.items():
        submit(page, "Search", q=search)
        assert found(page, "offset") == list(offsets), search
    shows(page, "No record matches")
    submit(page, "Search", q="/(/")
    expect(page.locator("#failure")).to_contain_text("regular expression")


def test_a_long_search_shows_results_and_progress_until_it_is_stopped(open_page):
    with Node({"quota.window.num": 2}) as node, Data(node.bootstrap) as data, open_page(node) as page:
        data.write(data.create("long"), [b"needle"])
        for _ in range(500):
            data.write("long", [b"hay " * 2500] * 10)
        # At this rate the whole search takes minutes.
        set_quota(data.wire, {"client-id": "ottla-console"}, consumer_byte_rate=400_000)
        page.goto("/topics/long?from=oldest&q=needle&limit=5")
        shows(page, re.compile(r"Searched [\d,]+ of 5,001 offsets, and found 1\."))
        assert 0 < page.get_by_label("Progress").evaluate("it => it.position") < 1
        with page.expect_event("requestfailed"):
            page.get_by_role("button", name="Stop").click()
        shows(page, "Stopped. Searched")
        assert found(page) == ["needle"]


def test_every_codec_is_searched(page, node, data, topic):
    codecs = ["gzip", "snappy", "lz4", "zstd"]
    for codec in codecs:
        producer = Producer({"bootstrap.servers": node.bootstrap, "compression.type": codec})
        producer.produce(topic, "hay " * 500 + "needle", codec)
        assert producer.flush(PATIENCE) == 0
    assert [batch.codec for batch in data.batches(topic)] == [1, 2, 3, 4]
    page.goto(f"/topics/{topic}?from=oldest&q=needle")
    assert found(page, "key") == codecs
    page.locator("#rows summary").last.click()
    shows(page, "Compression: zstd")


def test_reading_crosses_the_gaps_of_compaction(page, node, data, name):
    data.create(name, configs={"cleanup.policy": "compact", "segment.bytes": 1 << 20, "min.cleanable.dirty.ratio": 0})
    data.write(name, [(b"first", b"kept")] + [(b"counter", b"%d" % it) for it in range(1000)])
    for key in (b"large", b"rolled"):
        data.write(name, [(key, b"x" * 600_000)])
    eventually(lambda: len(data.records(name)) == 4, PATIENCE)
    page.goto(f"/topics/{name}")
    assert found(page, "offset") == ["1002", "1001", "1000", "0"]
    page.goto(f"/topics/{name}?from=offset&offset=5&limit=1")
    assert found(page) == ["999"]
    gone = Visitor(node).get(f"/topics/{name}/record", partition=0, offset=5)
    assert gone.status == 404 and "compacted" in gone.text


def test_uncommitted_records_appear_only_on_request_and_with_a_label(page, data, topic):
    producer = data.producer(topic)
    for value, result in (("kept", COMMIT), ("dropped", ABORT)):
        producer.write(topic, value)
        producer.finish(result)
    producer.write(topic, "open")
    page.goto(f"/topics/{topic}?from=oldest")
    assert found(page) == data.read(topic) == ["kept"]
    shows(page, "An open transaction holds back 1 offset")
    page.get_by_label("Uncommitted").check()
    submit(page, "Search")
    labelled = ["kept", "Commit marker", "Aborted dropped", "Abort marker", "Not stable open"]
    assert [value.strip() for value in found(page)] == labelled


def test_tombstones_are_found(page, data, topic):
    data.write(topic, [(b"kept", b"nullable"), (b"gone", None), (b"empty", b"")])
    page.goto(f"/topics/{topic}?q=value=null")
    assert found(page, "key") == ["gone"]
