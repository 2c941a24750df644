"""A limit for batches that the broker could not receive is refused, and one that is already stored is reported."""

import contextlib

import pytest

from harness.batches import batch
from harness.cli import Shell
from harness.waiting import eventually
from harness.wire import produce

pytestmark = [pytest.mark.ottla_only("Kafka accepts any limit"), pytest.mark.own_security("the commands use plaintext")]

FRAME = "socket.request.max.bytes"
MIB = 1 << 20


def test_a_limit_above_the_largest_request_is_refused_where_it_is_set(start_broker, tmp_path):
    shell = Shell(tmp_path, start_broker({"ottla.memory.bytes": 512 * MIB}).bootstrap)
    shell(f"ottla topic create t -c max.message.bytes={32 * MIB}")
    for change in ["topic create u -c max.message", "config set topic/t max.message", "config set brokers message.max"]:
        refusal = shell(f"ottla {change}.bytes={50 * MIB}", status=1).decode()
        assert f"above the {32 * MIB} bytes" in refusal and FRAME in refusal
    file = f"ottla.memory.bytes={512 * MIB}\nmessage.max.bytes={50 * MIB}\nlog.dirs={tmp_path}/data\n"
    (tmp_path / "new.properties").write_text(file)
    assert FRAME.encode() in shell("ottla broker new.properties", status=1)
    shell("ottla config check new.properties", status=1)


def test_a_stored_limit_stops_nothing_and_the_health_check_names_it(start_broker, tmp_path):
    broker = start_broker({})
    shell = Shell(tmp_path, broker.bootstrap)
    shell(f"ottla topic create scans -c max.message.bytes={4 * MIB}")
    broker.stop()
    broker.settings |= {FRAME: 2 * MIB, "message.max.bytes": 4 * MIB}
    broker.restart()
    shell(f"ottla config set topic/scans max.message.bytes={4 * MIB} retention.ms=-1")
    eventually(lambda: b"max.message.bytes is higher in scans" in shell("ottla cluster health 2>&1 || true"))
    shell("ottla cluster health")
    with broker.wire() as wire:
        assert produce(wire, "scans", batch([b"small"]))["ErrorCode"] == 0
        with contextlib.suppress(OSError):
            produce(wire, "scans", batch([bytes(3 * MIB)]))
    assert f"cannot receive requests above {2 * MIB} bytes".encode() in shell("ottla cluster health >&2", status=1)
