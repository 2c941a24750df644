"""What a dry run announces is what the change then does."""

import pytest

from harness import brokers
from harness.batches import batch
from harness.cli import Shell
from harness.waiting import eventually
from harness.wire import create_topic, list_offset, produce

pytestmark = [pytest.mark.ottla_only("Ottla's own commands"), pytest.mark.own_security("its broker is open")]

EARLIEST = -2
OLD_MS = 1_700_000_000_000


@pytest.fixture(scope="module")
def server():
    with brokers.Ottla({"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0}) as item:
        yield item


@pytest.mark.parametrize(
    ("counts_arrival", "change", "deleted"),
    [
        ("true", "retention.bytes=2MB", 4),
        ("true", "retention.bytes=1KB", 8),
        ("false", "retention.ms=3d", 4),
        ("true", "retention.ms=3d", 0),
    ],
)
def test_a_retention_deletes_what_its_dry_run_has_counted(server, tmp_path, name, counts_arrival, change, deleted):
    shell = Shell(tmp_path, server.bootstrap)
    settings = {"segment.bytes": 1 << 20, "retention.ms": -1, "ottla.retention.arrival.enable": counts_arrival}
    settings["segment.ms"] = OLD_MS
    with server.wire() as wire:
        assert create_topic(wire, name, configs=settings)["ErrorCode"] == 0
        # A segment takes two of these records, and the third segment has an old and a new one.
        for offset in range(10):
            record = batch([b"x" * 400_000], timestamps=[OLD_MS] if offset < 5 else None)
            eventually(lambda record=record: produce(wire, name, record)["ErrorCode"] == 0)
        preview = shell(f"ottla config set topic/{name} {change} --dry-run").decode()
        assert f"this deletes {deleted or 'none'} of the topic's 10 records" in preview and "will follow" in preview
        shell(f"ottla config set topic/{name} {change}")
        eventually(lambda: list_offset(wire, name, EARLIEST)["Offset"] == deleted)
