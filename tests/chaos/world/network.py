"""A network namespace for each broker, and the switch between them. Both end with their processes."""

import contextlib
import json
import socket
import subprocess
import sys
from pathlib import Path

from . import links
from .switch import PREFIX, entered

CLIENTS = 100
PROXIED = 101
# These hosts run Prometheus, and the probe that its alerts are compared with.
MONITOR, PROBE = 102, 103
_PLACE = Path("/run/netns")


def address(host):
    """The address of a host."""
    return f"{PREFIX}{host}"


class Network:
    """Brokers are hosts 1 and up. All other processes are the host `CLIENTS`, in the run's own namespace."""

    def __init__(self, hosts, seed):
        subprocess.run(["mount", "-t", "tmpfs", "none", str(_PLACE.parent)], check=True)
        _PLACE.mkdir(parents=True)
        places = [f"{CLIENTS}=/proc/self/ns/net"]
        for host in hosts:
            subprocess.run(["ip", "netns", "add", f"host{host}"], check=True)
            places.append(f"{host}={_PLACE}/host{host}")
        self.rules = {}
        self.switch = subprocess.Popen(
            [sys.executable, "-m", "world.switch", str(seed), *places],
            cwd=Path(__file__).parent.parent,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.switch.stdout.readline() == "ready\n", "the switch did not start"

    address = staticmethod(address)

    @staticmethod
    def inside(host):
        """The command prefix that runs a program on a host."""
        return ["nsenter", f"--net={_PLACE}/host{host}"]

    @staticmethod
    def entered(host):
        """Moves the calling thread to a host for the duration of a block."""
        return entered(f"{_PLACE}/host{host}")

    @staticmethod
    def intercept(addresses):
        """Creates the host `PROXIED`, on which the given addresses are local, and maps a listener to each of them.

        Clients on that host reach the listeners by the brokers' advertised addresses, so a proxy rewrites no response."""
        subprocess.run(["ip", "netns", "add", f"host{PROXIED}"], check=True)
        with Network.entered(PROXIED):
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            subprocess.run(["ip", "route", "add", "local", f"{PREFIX}0/24", "dev", "lo"], check=True)
            return {socket.create_server(item): item for item in addresses}

    def impose(self, rules):
        """Sets the rules of directed pairs of hosts, beside those that are there."""
        self.rules.update(rules)
        self._tell()

    def heal(self, pairs=None):
        """Takes rules away: these, or all."""
        for pair in list(self.rules) if pairs is None else pairs:
            self.rules.pop(pair, None)
        self._tell()

    def _tell(self):
        self.switch.stdin.write(json.dumps(links.encode(self.rules)) + "\n")
        self.switch.stdin.flush()
        assert self.switch.stdout.readline() == "ok\n", "the switch has exited"

    def close(self):
        with contextlib.suppress(OSError):
            self.switch.stdin.close()
        self.switch.wait(10)
