"""A coordinator at the source that is still loading its groups does not fail a command."""

import itertools
import time

import pytest

from harness import partitions as at
from harness.source_proxy import SourceProxy
from harness.standby import SWITCH, Side

pytestmark = [pytest.mark.ottla_only("mirrors"), pytest.mark.own_security("the commands use plaintext")]

COORDINATOR_LOAD_IN_PROGRESS = 14
LONG_LOAD_SECONDS = 6


def loading(exchange):
    return exchange.encode(exchange.response() | {"ErrorCode": COORDINATOR_LOAD_IN_PROGRESS, "Groups": []})


def test_a_listing_and_a_switch_wait_for_the_groups(start_source, tmp_path):
    listings = itertools.count(1)

    def refuse_three_of_four(exchange):
        if not exchange.is_a("ListGroups") or next(listings) % 4 == 0:
            return None
        return loading(exchange)

    fence_times = []

    def load_after_fence(exchange):
        if exchange.is_a("IncrementalAlterConfigs"):
            fence_times.append(time.monotonic())
        is_loading = fence_times and time.monotonic() < fence_times[0] + LONG_LOAD_SECONDS
        return loading(exchange) if is_loading and exchange.is_a("ListGroups") else None

    source, target = start_source("ottla"), start_source("ottla")
    source.create("t")
    at.write(source, "t", "abc")
    at.commit(source, "billing", "t", 2)
    with SourceProxy(source) as proxy:
        west = Side(tmp_path, target, source, proxy.settings)
        proxy.fault = refuse_three_of_four
        assert "billing" in west(f"ottla group list -b {proxy.settings['bootstrap.servers']}")
        proxy.fault = load_after_fence
        west.mirror.start("t").wait_copied("t")
        output = west(SWITCH)
    assert "not checked" not in output
    assert "waiting: a coordinator at the source is loading" in output.partition("fenced at the source")[2]
    assert at.committed(target, "billing", "t") == 2
