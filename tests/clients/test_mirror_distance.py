"""The commands that read a distant source do not wait for a round trip for each partition."""

import contextlib
import json
import select
import socket
import struct

import pytest

from harness.batches import batch
from harness.cli import Shell
from harness.mirror import Mirror
from harness.source_proxy import SourceProxy, framed
from harness.wire import Wire, produce

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("reads through a proxy")]

PARTITIONS = 256
QUIET_SECONDS = 0.05


class RoundTripCounter(SourceProxy):
    """Holds the responses until the client has nothing more to send, which counts as one round trip."""

    round_trips = 0

    def _serve(self, client):
        broker = self.source.brokers[1]
        advertised, own = (b"127.0.0.1" + struct.pack(">i", port) for port in (broker.ports[0], self._port))
        with contextlib.suppress(OSError), client, Wire(broker.bootstrap, 60) as wire:
            responses = b""
            while length := client.recv(4, socket.MSG_WAITALL):
                wire.send_raw(length + client.recv(int.from_bytes(length, "big"), socket.MSG_WAITALL))
                responses += framed(wire.read_frame().replace(advertised, own))
                if not select.select([client], [], [], QUIET_SECONDS)[0]:
                    self.round_trips += 1
                    client.sendall(responses)
                    responses = b""


def write_to_all(cluster, value):
    with cluster.anyone() as wire:
        for index in range(PARTITIONS):
            assert produce(wire, "t", batch([value] * (1 + index % 3)), index)["ErrorCode"] == 0


def test_verify_and_copy_back_share_their_round_trips_among_partitions(start_source, tmp_path):
    source, target = start_source(), start_source()
    source.create("t", PARTITIONS)
    write_to_all(source, b"old")
    mirror = Mirror(target, source).create().start()
    mirror.wait_copied("t")
    shell = Shell(tmp_path, target.bootstrap)
    counts = [1 + index % 3 for index in range(PARTITIONS)]
    with RoundTripCounter(source) as proxy:
        (tmp_path / "far.properties").write_text(f"bootstrap.servers={proxy.settings['bootstrap.servers']}\n")

        def run(command):
            proxy.round_trips = 0
            report = json.loads(shell(f"ottla mirror {command} old --mirror-config far.properties -o json"))
            assert 0 < proxy.round_trips < PARTITIONS // 2
            return report["partitions"]

        assert [(row["records"], row["difference"]) for row in run("verify")] == [(count, None) for count in counts]
        mirror.promote("t")
        write_to_all(target, b"new")
        copied = [(row["copied"], row["source_end_offset"]) for row in run("copy-back")]
        assert copied == [(count, 2 * count) for count in counts]
