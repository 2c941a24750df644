"""A search of a bucket shares the broker's cache with consumers."""

import json
import re
import urllib.request

import pytest

from harness.waiting import eventually
from harness.wire import fetch
from support.actions import found
from support.data import Data
from support.nodes import PATIENCE, Node

RECORD_BYTES = 100_000
RECORDS_OF_OBJECT = 4
OBJECT_BYTES = RECORDS_OF_OBJECT * (RECORD_BYTES + 100)
CACHED_OBJECTS = 24
# The object that a consumer is reading, and those that the broker reads ahead.
BACKFILLED_OBJECTS = 9
SEARCHED_OBJECTS = 4 * CACHED_OBJECTS


def downloads(node):
    with urllib.request.urlopen(f"{node.http}/metrics", timeout=PATIENCE) as response:
        return int(re.search(rb"\nottla_tier_cache_downloads_total (\d+)", response.read())[1])


def write_remote(node, data, topic, objects):
    records = objects * RECORDS_OF_OBJECT
    data.create(topic)
    for _ in range(records):
        data.write(topic, [b"." * RECORD_BYTES])
    node.ottla("config", "set", f"topic/{topic}", "remote.storage.enable=true", "local.retention.ms=1")

    def local_start():
        return json.loads(node.ottla("cluster", "tiers", "-t", topic, "-o", "json"))[0]["local_start_offset"]

    eventually(lambda: local_start() == records, PATIENCE)


def consume(data, offset):
    eventually(lambda: fetch(data.wire, "backfilled", offset, partition_max_bytes=1)["Records"], PATIENCE)


@pytest.mark.parametrize("start", ["oldest", "newest"])
def test_a_search_beside_a_backfill_makes_the_consumer_download_nothing_twice(open_page, tmp_path, start):
    settings = {
        "ottla.tier.url": tmp_path.as_uri(),
        "ottla.tier.object.bytes": OBJECT_BYTES,
        "ottla.tier.cache.bytes": CACHED_OBJECTS * OBJECT_BYTES,
        "remote.log.manager.task.interval.ms": 100,
    }
    with Node(settings) as node, Data(node.bootstrap) as data:
        write_remote(node, data, "backfilled", BACKFILLED_OBJECTS)
        write_remote(node, data, "searched", SEARCHED_OBJECTS)
        page = open_page(node)
        consume(data, 0)
        eventually(lambda: downloads(node) == BACKFILLED_OBJECTS, PATIENCE)

        page.goto(f"/topics/searched?from={start}&q=absent")
        assert found(page) == []
        page.close()
        after_search = downloads(node)
        assert after_search >= BACKFILLED_OBJECTS + SEARCHED_OBJECTS

        for offset in range(1, BACKFILLED_OBJECTS * RECORDS_OF_OBJECT):
            consume(data, offset)
        assert downloads(node) == after_search
