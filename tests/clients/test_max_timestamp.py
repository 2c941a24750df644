"""ListOffsets finds the newest remaining record after the newest of all was deleted."""

import pytest
from test_cluster_incidents import ottla

from conftest import wait_for_leader
from harness.batches import batch
from harness.wire import create_topic, list_offset, produce

pytestmark = pytest.mark.ottla_only("trims the log with Ottla's command")

MAX_TIMESTAMP = -3
BASE_MS = 1_700_000_000_000


def test_the_largest_timestamp_is_that_of_a_remaining_record(start_broker):
    broker = start_broker()
    with broker.wire() as wire:
        create_topic(wire, "t", 1, {"retention.ms": "-1"})
        wait_for_leader(wire, "t")
        for times in ([9], [8, 7, 1], [2], [5], [3]):
            written = produce(wire, "t", batch([b"x"] * len(times), timestamps=[BASE_MS + time for time in times]))
            assert written["ErrorCode"] == 0
        for log_start_offset, expected in ((1, 1), (2, 2), (3, 5), (6, 6), (7, -1)):
            status, text = ottla(broker, "topic", "trim", "t", "--before", str(log_start_offset))
            assert status == 0, text
            assert list_offset(wire, "t", MAX_TIMESTAMP)["Offset"] == expected
