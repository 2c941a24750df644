"""A proxy in front of a source with one broker, which records its exchanges and can change its responses."""

import contextlib
import socket
import struct
import threading
import time
from dataclasses import dataclass

from . import schema
from .brokers import free_ports
from .wire import Wire


def framed(data):
    return struct.pack(">i", len(data)) + data


@dataclass
class Exchange:
    """A request and the broker's response, as frames without their lengths."""

    request_frame: bytes
    response_frame: bytes

    def __post_init__(self):
        self.key, self.version, self.correlation_id = struct.unpack_from(">hhi", self.request_frame)

    def is_a(self, api):
        return self.key == schema.key_of(api)

    def request(self):
        return schema.decode_request(self.request_frame)[1]

    def response(self):
        return schema.decode_response(self.key, self.version, self.response_frame)[1]

    def encode(self, response):
        return framed(schema.encode_response(self.key, self.version, response, self.correlation_id))


class SourceProxy:
    """`fault(exchange)` returns the bytes to send instead of a response, or None. `pause` follows each 16 bytes."""

    def __init__(self, source):
        self.source, self.fault, self.pause, self.exchanges = source, None, 0, []
        (self._port,) = free_ports(1)
        self.settings = {"bootstrap.servers": f"127.0.0.1:{self._port}"}
        self._server, self._clients = socket.create_server(("127.0.0.1", self._port)), set()
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()
        self.disconnect()

    def disconnect(self):
        for client in list(self._clients):
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    @contextlib.contextmanager
    def holding_fetches(self):
        """Waits for the response to a fetch, and delays it and all later responses until the block ends."""
        held, released = threading.Event(), threading.Event()

        def hold(exchange):
            if exchange.is_a("Fetch"):
                held.set()
            if held.is_set():
                released.wait()

        self.fault = hold
        try:
            assert held.wait(60)
            yield
        finally:
            self.fault = None
            released.set()

    def seen(self, api):
        return [exchange for exchange in list(self.exchanges) if exchange.is_a(api)]

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._server.accept()[0],), daemon=True).start()

    def _serve(self, client):
        self._clients.add(client)
        broker = self.source.brokers[1]
        advertised, own = (b"127.0.0.1" + struct.pack(">i", port) for port in (broker.ports[0], self._port))
        with contextlib.suppress(OSError), client, client.makefile("rb") as reader, Wire(broker.bootstrap, 60) as wire:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while length := reader.read(4):
                request = reader.read(int.from_bytes(length, "big"))
                wire.send_raw(length + request)
                self._respond(client, Exchange(request, wire.read_frame().replace(advertised, own)))
        self._clients.discard(client)

    def _respond(self, client, exchange):
        self.exchanges.append(exchange)
        data = fault(exchange) if (fault := self.fault) else None
        if data is None:
            data = framed(exchange.response_frame)
        while data and self.pause:
            client.sendall(data[:16])
            data = data[16:]
            time.sleep(self.pause)
        client.sendall(data)
