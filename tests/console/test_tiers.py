"""A topic whose older records are only in a bucket."""

import json
import re
import urllib.request
from pathlib import Path

from playwright.sync_api import expect

from harness.waiting import eventually
from harness.wire import alter_config
from support.actions import follow, found, shows
from support.data import Data
from support.nodes import PATIENCE, Node

ROOT = Path(__file__).resolve().parents[2]
TOPIC_RESOURCE = 2
OLD = [f"old-{number}" for number in range(10)]


def tiered_node(bucket):
    return Node({"ottla.tier.url": bucket.as_uri(), "remote.log.manager.task.interval.ms": 100})


def fill_both_tiers(node, data):
    """Both partitions of `events` have ten records that are only in the bucket. Partition 1 also has a local one."""

    def described(field):
        return [row[field] for row in json.loads(node.ottla("cluster", "tiers", "-o", "json"))]

    data.create("events", 2, {"remote.storage.enable": "true", "local.retention.ms": 1})
    for partition in (0, 1):
        data.write("events", [value.encode() for value in OLD], partition)
    eventually(lambda: described("local_start_offset") == [10, 10], PATIENCE)
    assert alter_config(data.wire, TOPIC_RESOURCE, "events", {"local.retention.ms": "-2"})["ErrorCode"] == 0
    data.write("events", [b"new"], 1)
    eventually(lambda: described("high_watermark") == [10, 11], PATIENCE)


def test_a_topic_shows_both_tiers_and_an_absent_bucket_is_not_the_end_of_its_log(open_page, tmp_path):
    bucket = tmp_path / "bucket"
    bucket.mkdir()
    with tiered_node(bucket) as node, Data(node.bootstrap) as data:
        fill_both_tiers(node, data)
        page = open_page(node)
        page.goto("/topics/events/partitions")
        cells = page.locator("section tbody tr").last.locator("td")
        expect(cells).to_contain_text(["Partition 1", re.compile(r"^0\D9$"), " B", re.compile(r"^10\D10$"), " B"])
        follow(page, "Delete")
        shows(page, re.compile(r"up to 21 records \([1-9]\d* B on disk, [1-9]\d* B in the bucket\)"))

        objects = {path: path.read_bytes() for path in bucket.rglob("objects/*")}
        for path in objects:
            path.unlink()
        page.goto("/topics/events?from=time&time=1h")
        assert found(page) == []
        shows(page, "cannot read its disk or the bucket")
        expect(page.locator("#none")).to_be_hidden()

        page.goto("/topics/events")
        shows(page, re.compile(r"about [1-9]\d* B \(20 offsets\) is only in the bucket"))
        expect(page.locator("#rows summary .value")).to_have_text(["new"])
        expect(page.locator("#stop")).to_be_visible()
        for path, content in objects.items():
            path.write_bytes(content)
        assert sorted(found(page)) == sorted(["new", *OLD, *OLD])
        expect(page.locator("#warnings")).to_be_hidden()
        page.close()


def test_the_dashboard_and_the_manual_have_exactly_the_metrics_of_a_broker_with_a_bucket(tmp_path):
    names = re.compile(r"ottla_tier_\w+")
    with tiered_node(tmp_path) as node, urllib.request.urlopen(f"{node.http}/metrics", timeout=PATIENCE) as response:
        exported = set(names.findall(response.read().decode()))
    for path in ("charts/ottla/files/dashboards/tiers.json", "docs/reference/metrics.md"):
        assert set(names.findall((ROOT / path).read_text())) == exported, path
