"""Accepts client connections and relays their frames, on an event loop in a background thread."""

import asyncio
import contextlib
import functools
import threading

from .ordering import Ordering
from .requests import parse
from .tampering import Action
from .upstream import BROKEN, Broker, read_frame, write_frame

HELD_RESPONSE_SECONDS = 1.5


class Proxy:
    """Relays each listening socket of `routes` to its broker address. `tampering` may be replaced at any time."""

    def __init__(self, routes, journal, tls=None, protects_tv1=True):
        self.journal, self.tampering = journal, None
        self.ordering = Ordering(protects_tv1, self.note)
        # These are the exceptions of the proxy itself, which must fail the run.
        self.errors = []
        self.loop, self.connections = asyncio.new_event_loop(), set()
        for listener, address in routes.items():
            serve = functools.partial(self._serve, Broker(address, tls))
            self.loop.run_until_complete(asyncio.start_server(serve, sock=listener))
        threading.Thread(target=self.loop.run_forever, name="proxy", daemon=True).start()

    def heal(self):
        """Stops tampering and delivers all held requests."""
        self.tampering = None
        self.loop.call_soon_threadsafe(self.ordering.release, lambda _: True)

    def note(self, action, request):
        fields = {"api": request.api, "tv1": request.is_tv1, "id": request.transactional_id, "transaction": request.transaction}
        self.journal.note("proxy", "request", action=action, **fields)

    def choose(self, request):
        tampering = self.tampering
        action = tampering.choose(request) if tampering else Action.FORWARD
        self.note(action.value, request)
        return action

    async def _serve(self, broker, reader, writer):
        # The event loop references tasks only weakly.
        self.connections.add(asyncio.current_task())
        try:
            with contextlib.suppress(*BROKEN):
                await _Connection(self, broker, await broker.connect()).relay(reader, writer)
        except Exception as error:  # noqa: BLE001, the run reports it
            self.errors.append(f"the proxy failed: {error!r}")
        finally:
            writer.close()
            self.connections.discard(asyncio.current_task())


class _Connection:
    """One client connection with its own connection to the broker. Pipelining and order are preserved."""

    def __init__(self, proxy, broker, upstream):
        self.proxy, self.ordering, self.broker, self.upstream = proxy, proxy.ordering, broker, upstream
        self.requests, self.responses = asyncio.Queue(), asyncio.Queue()

    async def relay(self, reader, writer):
        """Runs until either side closes or a frame is withheld. Requests that are still queued then are discarded."""
        tasks = [asyncio.create_task(work) for work in (self._read(reader), self._forward(), self._respond(writer))]
        done, _ = await asyncio.wait([*tasks, self.upstream.receiving], return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            task.cancel()
        writer.close()
        errors = [task.exception() for task in done]
        await self.upstream.close()
        for error in errors:
            if error and not isinstance(error, BROKEN):
                raise error

    async def _read(self, reader):
        while True:
            self.requests.put_nowait(await read_frame(reader))

    async def _forward(self):
        while True:
            frame = await self.requests.get()
            request = parse(frame)
            if request is None:
                self.responses.put_nowait((None, Action.FORWARD, self.upstream.send(frame)))
                continue
            await self.ordering.admit(request)
            action = self.proxy.choose(request)
            if action in (Action.HOLD, Action.HOLD_AND_BLOCK, Action.REPEAT_LATE):
                self.ordering.hold(request, self.broker)
            if action in (Action.HOLD, Action.HOLD_AND_BLOCK, Action.DROP_REQUEST):
                return
            if action is Action.REPEAT:
                self.ordering.send_copy(request, self.broker)
            self.responses.put_nowait((request, action, self.ordering.track(request, self.upstream.send(frame))))

    async def _respond(self, writer):
        while True:
            request, action, response = await self.responses.get()
            frame = await asyncio.shield(response)
            if frame is None or action is Action.DROP_RESPONSE:
                return
            if action is Action.HOLD_RESPONSE:
                await asyncio.sleep(HELD_RESPONSE_SECONDS)
            if request:
                await self.ordering.answered(request)
            write_frame(writer, frame)
