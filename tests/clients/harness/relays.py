"""Brokers that reach each other through relays, so that one can be cut off while clients still reach it."""

import contextlib
import select
import socket
import struct
import threading
from pathlib import Path

from .brokers import free_ports
from .cluster import Cluster

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, ANY = 4, 20, 1, 0xFFFF_FFFF
HEADER, INODE = struct.Struct("IHH8x"), struct.Struct("68xI")


def _peer_inode(connection):
    """The inode of the other end of a local connection, by sock_diag(7). Reading /proc/net/tcp can take seconds."""
    hosts, ports = zip(connection.getpeername(), connection.getsockname(), strict=True)
    socket_id = struct.pack("!HH16s16s4xII", *ports, *map(socket.inet_aton, hosts), ANY, ANY)
    request = struct.pack("BBI", socket.AF_INET, socket.IPPROTO_TCP, ANY) + socket_id
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST) + request)
        response = kernel.recv(1024)
    return (
        INODE.unpack_from(response, HEADER.size)[0] if HEADER.unpack_from(response)[1] == SOCK_DIAG_BY_FAMILY else None
    )


class RelayedCluster(Cluster):
    """The relays hold back all traffic from and to the brokers in `isolated`, and deliver it later as TCP would.

    They do the same between two brokers whose ids are a set in `broken_links`.
    """

    def __init__(self, size=3, settings=None):
        super().__init__(size, settings)
        self.isolated, self._closed = set(), threading.Event()
        self.broken_links = []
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
        with (
            contextlib.suppress(OSError),
            incoming,
            socket.create_connection(("127.0.0.1", target.ports[2])) as outgoing,
        ):
            ends, peers = {self._source(incoming), target.node_id}, {incoming: outgoing, outgoing: incoming}
            for end in peers:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for ready in select.select(list(peers), [], [])[0]:
                    while (ends & self.isolated or ends in self.broken_links) and not self._closed.wait(0.02):
                        pass
                    if not (data := ready.recv(1 << 16)):
                        return
                    peers[ready].sendall(data)

    def _source(self, incoming):
        """The broker whose process has the other end of a connection."""
        name = f"socket:[{_peer_inode(incoming)}]"
        for number, broker in self.brokers.items():
            for descriptor in Path(f"/proc/{broker.pid}/fd").iterdir() if broker.is_running else ():
                with contextlib.suppress(OSError):
                    if str(descriptor.readlink()) == name:
                        return number
        raise ConnectionError("no broker has this connection")
