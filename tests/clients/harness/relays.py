"""A cluster whose brokers reach each other through relays, so that a test can cut one off while clients still reach it."""

import contextlib
import select
import socket
import threading
from pathlib import Path

from .brokers import free_ports
from .cluster import Cluster


class RelayedCluster(Cluster):
    """The relays hold back all traffic from and to the brokers in `isolated`, and deliver it afterwards as TCP would."""

    def __init__(self, size=3, settings=None):
        super().__init__(size, settings)
        self.isolated, self._closed = set(), threading.Event()
        ports = dict(zip(self.brokers, free_ports(size), strict=True))
        for number, broker in self.brokers.items():
            broker.settings |= {
                "listeners": f"CLIENT://{broker.bootstrap},PEER://127.0.0.1:{broker.ports[2]}",
                "advertised.listeners": f"CLIENT://{broker.bootstrap},PEER://127.0.0.1:{ports[number]}",
                "listener.security.protocol.map": "CLIENT:PLAINTEXT,PEER:PLAINTEXT",
                "inter.broker.listener.name": "PEER",
                "controller.quorum.bootstrap.servers": ",".join(f"127.0.0.1:{port}" for port in ports.values()),
            }
            server = socket.create_server(("127.0.0.1", ports[number]))
            threading.Thread(target=self._accept, args=(server, broker), daemon=True).start()

    def destroy(self):
        self._closed.set()
        super().destroy()

    def running(self):
        """The brokers that run and are not isolated."""
        return [number for number in super().running() if number not in self.isolated]

    def anyone(self):
        return self.brokers[self.running()[0]].wire()

    def _accept(self, server, target):
        with server:
            while not self._closed.is_set():
                if select.select([server], [], [], 0.2)[0]:
                    threading.Thread(target=self._relay, args=(server.accept()[0], target), daemon=True).start()

    def _relay(self, incoming, target):
        with contextlib.suppress(OSError), incoming, socket.create_connection(("127.0.0.1", target.ports[2])) as outgoing:
            ends, peers = {self._source(incoming), target.node_id}, {incoming: outgoing, outgoing: incoming}
            for end in peers:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for ready in select.select(list(peers), [], [])[0]:
                    while ends & self.isolated and not self._closed.wait(0.02):
                        pass
                    if not (data := ready.recv(1 << 16)):
                        return
                    peers[ready].sendall(data)

    def _source(self, incoming):
        """The broker whose process has the other end of a connection."""
        ports = [f"{address[1]:04X}" for address in (incoming.getpeername(), incoming.getsockname())]
        rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
        names = {f"socket:[{row[9]}]" for row in rows if [row[1][-4:], row[2][-4:]] == ports}
        for number, broker in self.brokers.items():
            for descriptor in Path(f"/proc/{broker.pid}/fd").iterdir() if broker.is_running else ():
                with contextlib.suppress(OSError):
                    if str(descriptor.readlink()) in names:
                        return number
        raise ConnectionError("no broker has this connection")
