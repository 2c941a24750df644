"""Brokers that reach each other through proxies with a delay. Clients reach them directly."""

import contextlib
import queue
import select
import socket
import threading
import time

from . import sasl
from .brokers import Ottla, free_ports
from .certificates import Authority
from .cluster import Cluster
from .waiting import eventually

CONTROLLER_ID = 9


class DelayingProxy:
    """Forwards a port. Like any proxy, it accepts a connection before it knows whether its target does."""

    def __init__(self, target_port):
        self.target_port, (self.port,) = target_port, free_ports(1)
        self.address = f"127.0.0.1:{self.port}"
        # The delay in seconds, half of which applies in each direction.
        self.round_trip = 0.0
        # New connections are accepted, but their bytes are discarded.
        self.is_blocked = False
        self._sockets, self._stopped = set(), threading.Event()
        self._server = socket.create_server(("127.0.0.1", self.port))
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()
        self._backlog = []

    def reset(self):
        """Closes the open connections, as a restarted firewall does."""
        for connection in list(self._sockets):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def vanish(self):
        """Ignores all further connection attempts, like the address of a deleted pod: the backlog stays full."""
        self._stop_accepting()
        self._server.listen(0)
        with contextlib.suppress(TimeoutError):
            while True:
                self._backlog.append(socket.create_connection(("127.0.0.1", self.port), 0.2))

    def close(self):
        """Refuses all further connection attempts."""
        self._stop_accepting()
        for connection in (self._server, *self._backlog):
            connection.close()

    def _stop_accepting(self):
        self._stopped.set()
        self._acceptor.join()

    def _accept(self):
        while not self._stopped.is_set():
            if select.select([self._server], [], [], 0.05)[0]:
                threading.Thread(target=self._serve, args=(self._server.accept()[0],), daemon=True).start()

    def _serve(self, incoming):
        self._sockets.add(incoming)
        with contextlib.suppress(OSError), incoming:
            if self.is_blocked:
                while incoming.recv(1 << 16):
                    pass
                return
            # This stands for the TCP handshake.
            time.sleep(self.round_trip)
            with socket.create_connection(("127.0.0.1", self.target_port)) as outgoing:
                back = threading.Thread(target=self._forward, args=(outgoing, incoming), daemon=True)
                back.start()
                self._forward(incoming, outgoing)
                back.join()
        self._sockets.discard(incoming)

    def _forward(self, source, sink):
        pending = queue.SimpleQueue()
        writer = threading.Thread(target=self._deliver, args=(pending, sink), daemon=True)
        writer.start()
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                pending.put((time.monotonic() + self.round_trip / 2, data))
        pending.put(None)
        writer.join()

    def _deliver(self, pending, sink):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for due, data in iter(pending.get, None):
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(data)
            time.sleep(self.round_trip / 2)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class DistantCluster(Cluster):
    """Three brokers, each behind one of `proxies`.

    With `secrets`, a directory for certificates, they use TLS and SCRAM among themselves. With `has_dedicated`, they
    poll one dedicated controller, which is not among `brokers`.
    """

    def __init__(self, settings=None, secrets=None, has_dedicated=False):
        super().__init__(3, settings)
        self.dedicated = [Ottla(dict(self.settings), node_id=CONTROLLER_ID)] if has_dedicated else []
        self.nodes = {node.node_id: node for node in (*self.brokers.values(), *self.dedicated)}
        self.proxies = {number: DelayingProxy(node.ports[2]) for number, node in self.nodes.items()}
        protocol = "SASL_SSL" if secrets else "PLAINTEXT"
        seeds = [self.proxies[node.node_id].address for node in self.dedicated or self.brokers.values()]
        shared = {
            "listener.security.protocol.map": f"CLIENT:PLAINTEXT,PEER:{protocol},CONTROLLER:{protocol}",
            "inter.broker.listener.name": "PEER",
            "controller.quorum.bootstrap.servers": ",".join(seeds),
            **(_security(secrets) if secrets else {}),
        }
        for number, node in self.nodes.items():
            prefix = "CONTROLLER://" if node in self.dedicated else f"CLIENT://{node.bootstrap},PEER://"
            node.settings |= shared | {
                "listeners": f"{prefix}127.0.0.1:{node.ports[2]}",
                "advertised.listeners": prefix + self.proxies[number].address,
            }
            if has_dedicated:
                role = "controller" if node in self.dedicated else "broker"
                node.settings |= {"process.roles": role, "controller.listener.names": "CONTROLLER"}

    def start(self):
        if not self.dedicated:
            return super().start()
        for node in self.nodes.values():
            node.launch()
        eventually(lambda: all(self.sees(number) == set(self.brokers) for number in self.brokers), 60)
        return self

    def destroy(self):
        for proxy in self.proxies.values():
            proxy.close()
        self.brokers = self.nodes
        super().destroy()

    def set_round_trip(self, seconds):
        for proxy in self.proxies.values():
            proxy.round_trip = seconds


def _security(directory):
    authority = Authority(directory)
    mechanism = "SCRAM-SHA-512"
    return authority.broker_settings(authority.issue("broker")) | {
        "sasl.enabled.mechanisms": mechanism,
        "sasl.mechanism.inter.broker.protocol": mechanism,
        "sasl.mechanism.controller.protocol": mechanism,
        "sasl.jaas.config": sasl.jaas(mechanism, username="broker", password="broker-cluster-secret"),
    }
