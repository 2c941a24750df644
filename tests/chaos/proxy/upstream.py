"""Connections from the proxy to brokers."""

import asyncio
import collections
import contextlib
import struct

CONNECT_TIMEOUT = 3
BROKEN = (OSError, EOFError, asyncio.TimeoutError)


async def read_frame(reader):
    """Reads one frame without its length."""
    (size,) = struct.unpack(">i", await reader.readexactly(4))
    return await reader.readexactly(size)


def write_frame(writer, frame):
    writer.write(struct.pack(">i", len(frame)) + frame)


class Upstream:
    """A pipelined connection. `receiving` is done when the connection has ended."""

    def __init__(self, reader, writer):
        self.writer, self.pending = writer, collections.deque()
        self.receiving = asyncio.create_task(self._receive(reader))

    def send(self, frame):
        """Returns a future of the response, or of None if the connection ends first."""
        response = asyncio.get_running_loop().create_future()
        if self.receiving.done():
            response.set_result(None)
        else:
            self.pending.append(response)
            write_frame(self.writer, frame)
        return response

    async def close(self):
        """Closes after the last response, which is the only proof that a request can no longer take effect."""
        if self.pending:
            await asyncio.wait(self.pending)
        self.receiving.cancel()
        self.writer.close()

    async def _receive(self, reader):
        with contextlib.suppress(*BROKEN):
            while True:
                frame = await read_frame(reader)
                self.pending.popleft().set_result(frame)
        while self.pending:
            self.pending.popleft().set_result(None)


class Broker:
    """The address of a broker, and the SSL context if it requires TLS."""

    def __init__(self, address, tls):
        self.address, self.tls = address, tls

    async def connect(self):
        return Upstream(*await asyncio.wait_for(asyncio.open_connection(*self.address, ssl=self.tls), CONNECT_TIMEOUT))

    async def call(self, frame):
        """Sends one request on a new connection and returns the response, or None."""
        try:
            upstream = await self.connect()
        except BROKEN:
            return None
        response = await upstream.send(frame)
        await upstream.close()
        return response
