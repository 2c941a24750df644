"""A coordinator at the source that is still loading its groups does not fail a command."""

import itertools

import pytest

from harness import partitions as at
from harness.source_proxy import SourceProxy
from harness.standby import SWITCH, Side

pytestmark = [pytest.mark.ottla_only("mirrors"), pytest.mark.own_security("the commands use plaintext")]

COORDINATOR_LOAD_IN_PROGRESS = 14


def test_a_listing_and_a_switch_wait_for_the_groups(start_source, tmp_path):
    listings = itertools.count(1)

    def refuse_three_of_four(exchange):
        if not exchange.is_a("ListGroups") or next(listings) % 4 == 0:
            return None
        return exchange.encode(exchange.response() | {"ErrorCode": COORDINATOR_LOAD_IN_PROGRESS, "Groups": []})

    source, target = start_source("ottla"), start_source("ottla")
    source.create("t")
    at.write(source, "t", "abc")
    at.commit(source, "billing", "t", 2)
    with SourceProxy(source) as proxy:
        west = Side(tmp_path, target, source, proxy.settings)
        proxy.fault = refuse_three_of_four
        assert "billing" in west(f"ottla group list -b {proxy.settings['bootstrap.servers']}")
        west.mirror.start("t").wait_copied("t")
        assert "not checked" not in west(SWITCH)
    assert at.committed(target, "billing", "t") == 2
